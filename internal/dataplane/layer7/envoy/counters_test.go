package envoy

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/encoding/protodelim"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// fixedMetrics is an admin interface that answers each request with the same metrics.
type fixedMetrics []*dto.MetricFamily

func (m fixedMetrics) RoundTrip(*http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	for _, family := range m {
		if _, err := protodelim.MarshalTo(response, family); err != nil {
			return nil, err
		}
	}
	return response.Result(), nil
}

func counterFamily(name, label, key string, value float64) *dto.MetricFamily {
	return &dto.MetricFamily{Name: &name, Metric: []*dto.Metric{{
		Label:   []*dto.LabelPair{{Name: &label, Value: &key}},
		Counter: &dto.Counter{Value: &value},
	}}}
}

// dirOfRunningEnvoy returns a directory with a file in place of the admin socket.
func dirOfRunningEnvoy(t *testing.T) string {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, adminSocket), nil, 0o600))
	return dir
}

// readTraffic starts a proxy with one Route of the tenant blue, and adds up its samples.
func readTraffic(t *testing.T, dir, route string, metrics fixedMetrics) (total telemetry.Counters) {
	t.Helper()
	config := &layer7.Config{Listeners: []*layer7.Listener{{Hosts: []*lb.Host{{Tenant: "blue", PrimaryRoute: route}}}}}
	samples, err := serverWithAdmin(t, dir, metrics, config).ReadCounters(t.Context())
	must(t, err)

	for _, sample := range samples {
		expectEqual(t, "Route", sample.Object, layer7.RouteRef("blue", route))
		total = total.Add(sample.Counters)
	}
	return total
}

func TestRouteGetsOnlyItsOwnTraffic(t *testing.T) {
	passthrough := passthroughStats("blue/shop.web")
	got := readTraffic(t, dirOfRunningEnvoy(t), "shop.web", fixedMetrics{
		counterFamily("envoy_route_requests", keyTag, "blue/shop.web/2/-", 7),
		counterFamily("envoy_route_received", keyTag, "blue/shop.web", 100),
		counterFamily("envoy_route_sent", keyTag, "blue/shop.web", 200),
		counterFamily("envoy_route_rejections", keyTag, "blue/shop.web/", 1),
		counterFamily("envoy_tcp_downstream_cx_total", "envoy_tcp_prefix", passthrough, 3),
		counterFamily("envoy_tcp_downstream_cx_rx_bytes_total", "envoy_tcp_prefix", passthrough, 10),
		counterFamily("envoy_tcp_downstream_cx_tx_bytes_total", "envoy_tcp_prefix", passthrough, 20),

		counterFamily("envoy_tcp_unknown_total", "envoy_tcp_prefix", passthrough, 1000),
		counterFamily("envoy_route_requests", keyTag, "green/shop.web/2/-", 1000),
		counterFamily("envoy_route_requests", keyTag, "/4/NR", 1000),
	})
	want := telemetry.Counters{Requests: [5]uint64{0, 7}, Connections: 3, Rejections: 1, ReceivedBytes: 110, SentBytes: 220}
	expectEqual(t, "traffic", got, want)
}

func TestReturningRouteDoesNotCountItsEarlierTrafficAcrossRestarts(t *testing.T) {
	dir := dirOfRunningEnvoy(t)
	for _, step := range []struct {
		name, route string
		inEnvoy     float64
		want        uint64
	}{
		{"served", "shop", 100, 100},
		{"removed", "other", 100, 0},
		{"returned", "shop", 100, 0},
		{"new traffic", "shop", 130, 30},
		{"evicted by Envoy", "shop", 5, 5},
		{"beyond the earlier traffic", "shop", 150, 150},
	} {
		metrics := fixedMetrics{counterFamily("envoy_route_sent", keyTag, "blue/shop", step.inEnvoy)}
		expectEqual(t, step.name, readTraffic(t, dir, step.route, metrics).SentBytes, step.want)
	}
}

func TestCountersWithoutEnvoyFailUnlessItIsNotNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		config *layer7.Config
		fails  bool
	}{
		"not configured yet": {nil, true},
		"with a listener":    {configWithOneListener(), true},
		"without listeners":  {&layer7.Config{}, false},
	} {
		_, err := serverWithAdmin(t, t.TempDir(), fixedMetrics{}, c.config).ReadCounters(t.Context())
		expectEqual(t, name, err != nil, c.fails)
	}
}

func TestOnlyUnansweredRequestsAreBackendErrors(t *testing.T) {
	for _, c := range []struct {
		name, outcome string
		class         int
		backendErrors uint64
	}{
		{"the backend's own error", "5/-", 5, 0},
		{"unreachable after retries", "5/URX,UF", 5, 1},
		{"gRPC without endpoints", "2/UH", 5, 1},
		{"closed before the response", "5/UC", 5, 1},
		{"closed during the response", "2/UC", 2, 0},
		{"the client left", "-/DC", 4, 0},
	} {
		want := telemetry.Counters{BackendErrors: c.backendErrors}
		want.Requests[c.class-1] = 1
		expectEqual(t, c.name, requestsOf(c.outcome, 1), want)
	}
	expectEqual(t, "invalid status", requestsOf("9/-", 1), telemetry.Counters{})
}

func TestEachRequestIsInOneLatencyBucket(t *testing.T) {
	// Two requests are faster than all bounds, and one is slower.
	histogram := &dto.Histogram{SampleCount: new(uint64(3)), SampleSum: new(20_000.0)}
	expectEqual(t, "without buckets", latencyOf(histogram), telemetry.Counters{})
	for range telemetry.LatencyBuckets - 1 {
		histogram.Bucket = append(histogram.Bucket, &dto.Bucket{CumulativeCount: new(uint64(2))})
	}

	_, got := countersOf("envoy_route_latency", "", &dto.Metric{Histogram: histogram})
	expectEqual(t, "buckets", got.Latency, [telemetry.LatencyBuckets]uint64{0: 2, telemetry.LatencyBuckets - 1: 1})
	expectEqual(t, "sum, with what Envoy has rounded off", got.LatencyMicroseconds, 20_001_000)
}
