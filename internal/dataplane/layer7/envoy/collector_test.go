package envoy

import (
	"testing"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	tracev3 "github.com/envoyproxy/go-control-plane/envoy/config/trace/v3"
	otlplogv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/open_telemetry/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
)

func TestInvalidCollectorOptionsAreRefused(t *testing.T) {
	for _, o := range []CollectorOptions{
		{Endpoint: "collector"},
		{Endpoint: "http://collector:4317"},
		{Endpoint: ":4317"},
		{Endpoint: "collector:4317", TracePercent: 101},
		{Endpoint: "collector:4317", CAFile: "ca.crt"},
		{TracePercent: 1},
	} {
		if _, err := newCollector(o, "proxy"); err == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
}

func TestCollectorsCertificateMustNameItsEndpoint(t *testing.T) {
	for _, c := range []struct{ host, caFile, wantType, wantSNI, wantCAFile string }{
		{"collector.test", "", "DNS", "collector.test", systemCAFile},
		{"192.0.2.1", "ca.crt", "IP_ADDRESS", "", "ca.crt"},
	} {
		exporter, err := newCollector(CollectorOptions{Endpoint: c.host + ":4317", TLS: true, CAFile: c.caFile}, "proxy")
		must(t, err)
		cluster := unpack(exporter.cluster.Resource).(*clusterv3.Cluster)
		must(t, validate(cluster))

		name := findAll[*tlsv3.SubjectAltNameMatcher](cluster)[0]
		expectEqual(t, "name", name.GetMatcher().GetExact(), c.host)
		expectEqual(t, "type of the name", name.GetSanType(), c.wantType)
		expectEqual(t, "server name", findAll[*tlsv3.UpstreamTlsContext](cluster)[0].GetSni(), c.wantSNI)
		expectEqual(t, "CA file", findAll[*tlsv3.CertificateValidationContext](cluster)[0].GetTrustedCa().GetFilename(), c.wantCAFile)
	}
}

func TestCollectorGetsOnlyTheSelectedSignals(t *testing.T) {
	for _, o := range []CollectorOptions{{Logs: true}, {TracePercent: 1}} {
		o.Endpoint = "collector.test:4317"
		exporter, err := newCollector(o, "proxy")
		must(t, err)

		hcm := &hcmv3.HttpConnectionManager{}
		exporter.apply(hcm)
		expectEqual(t, "logs", len(findAll[*otlplogv3.OpenTelemetryAccessLogConfig](hcm)) > 0, o.Logs)
		expectEqual(t, "traces", len(findAll[*tracev3.OpenTelemetryConfig](hcm)) > 0, o.TracePercent > 0)
	}
}
