package connector

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	connected                               *prometheus.GaugeVec
	connections, flows                      prometheus.Gauge
	uploaded, downloaded                    prometheus.Counter
	unpublished, dialFailed, unacknowledged prometheus.Counter
	limited                                 *prometheus.CounterVec
}

func newMetrics(registerer prometheus.Registerer) *metrics {
	factory := promauto.With(registerer)
	open := factory.NewGaugeVec(prometheus.GaugeOpts{
		Name: "fairlead_connector_connections",
		Help: "Open TCP connections and UDP flows.",
	}, []string{"protocol"})
	bytes := factory.NewCounterVec(prometheus.CounterOpts{
		Name: "fairlead_connector_bytes_total",
		Help: "Payload bytes sent to targets and received from them.",
	}, []string{"direction"})
	failures := factory.NewCounterVec(prometheus.CounterOpts{
		Name: "fairlead_connector_failures_total",
		Help: "Connections and flows that failed because of their target or client.",
	}, []string{"reason"})
	return &metrics{
		connected: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_connector_proxy_connected",
			Help: "Whether a proxy's pings arrive.",
		}, []string{"proxy"}),
		limited: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_connector_limited_total",
			Help: "Connections and flows that a full connector refused or closed, because their Service held the most of a resource.",
		}, []string{"resource", "namespace"}),
		connections:    open.WithLabelValues("TCP"),
		flows:          open.WithLabelValues("UDP"),
		uploaded:       bytes.WithLabelValues("sent"),
		downloaded:     bytes.WithLabelValues("received"),
		unpublished:    failures.WithLabelValues("unpublished"),
		dialFailed:     failures.WithLabelValues("dial"),
		unacknowledged: failures.WithLabelValues("handshake"),
	}
}
