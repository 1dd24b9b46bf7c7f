package traffic

import (
	"slices"
	"strconv"

	"fairlead.dev/fairlead/internal/telemetry"
	"github.com/prometheus/client_golang/prometheus"
)

// descriptions holds the metrics that docs/reference/traffic.md lists.
type descriptions struct {
	up, missingProxies, overflowObjects            *prometheus.Desc
	requests, duration, backendErrors, httpBytes   *prometheus.Desc
	ejected                                        *prometheus.Desc
	connections, rejections, networkBytes, packets *prometheus.Desc
}

func newDescriptions() descriptions {
	ofTenant := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, nil, nil) }
	ofObject := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"kind", "namespace", "name"}, labels...), nil)
	}
	return descriptions{
		up:              ofTenant("fairlead_traffic_up", "1 while the agent receives traffic counters from the hub."),
		missingProxies:  ofTenant("fairlead_traffic_missing_proxies", "Proxies that had traffic for this cluster and have stopped reporting."),
		overflowObjects: ofTenant("fairlead_traffic_overflow_objects", "Objects beyond the limit on series, which are summed with the kind Other."),
		requests:        ofObject("fairlead_http_requests_total", "HTTP requests, by class of status code.", "code"),
		duration:        ofObject("fairlead_http_request_duration_seconds", "Time from the start of a request to the end of its response."),
		backendErrors:   ofObject("fairlead_http_backend_errors_total", "HTTP requests that failed because no backend answered."),
		ejected:         ofObject("fairlead_http_ejected_seconds_total", "Time for which Pods were ejected, summed over Pods and proxies."),
		httpBytes:       ofObject("fairlead_http_bytes_total", "Bytes received from and sent to HTTP clients.", "direction"),
		connections:     ofObject("fairlead_connections_total", "New connections and UDP flows, including rejected ones."),
		rejections:      ofObject("fairlead_connections_rejected_total", "Connections and UDP flows that a proxy refused or could not forward."),
		networkBytes:    ofObject("fairlead_network_bytes_total", "Bytes received from and sent to clients at layer 4.", "direction"),
		packets:         ofObject("fairlead_network_packets_total", "Packets received from and sent to clients.", "direction"),
	}
}

// collect exports the traffic counters of one object, such as a Service or an Ingress. Its kind selects the
// HTTP or the layer 4 metrics. Requests and connections are also exported for other kinds once they have some.
func (d descriptions) collect(out chan<- prometheus.Metric, object telemetry.Object, c telemetry.Counters) {
	labels := []string{object.Kind, object.Namespace, object.Name}
	counter := func(desc *prometheus.Desc, value uint64, more ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(value), slices.Concat(labels, more)...)
	}
	kind, _ := telemetry.LookupKind(object.Kind)

	if kind.HTTP || slices.Max(c.Requests[:]) > 0 {
		for i, requests := range c.Requests {
			counter(d.requests, requests, strconv.Itoa(i+1)+"xx")
		}
		counter(d.backendErrors, c.BackendErrors)
		out <- prometheus.MustNewConstMetric(d.ejected, prometheus.CounterValue, float64(c.EjectedMilliseconds)/1000, labels...)
		out <- d.histogram(c, labels)
	}
	if !kind.HTTP || c.Connections > 0 { // An Ingress has connections with TLS passthrough.
		counter(d.connections, c.Connections)
		counter(d.rejections, c.Rejections)
	}

	if kind.HTTP {
		counter(d.httpBytes, c.ReceivedBytes, "received")
		counter(d.httpBytes, c.SentBytes, "sent")
		return
	}
	counter(d.networkBytes, c.ReceivedBytes, "received")
	counter(d.networkBytes, c.SentBytes, "sent")
	counter(d.packets, c.ReceivedPackets, "received")
	counter(d.packets, c.SentPackets, "sent")
}

// histogram converts the HTTP request durations that the proxies have counted to a Prometheus histogram, whose
// buckets are cumulative. The last element of c.Latency has no upper bound, so it adds only to the total count.
func (d descriptions) histogram(c telemetry.Counters, labels []string) prometheus.Metric {
	var count uint64
	buckets := map[float64]uint64{}
	for i, bound := range telemetry.LatencyBounds() {
		count += c.Latency[i]
		buckets[bound.Seconds()] = count
	}
	count += c.Latency[telemetry.LatencyBuckets-1]
	return prometheus.MustNewConstHistogram(d.duration, count, float64(c.LatencyMicroseconds)/1e6, buckets, labels...)
}
