package announce

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/announce/flowsync"
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the metrics of a Coordinator.
type Metrics struct {
	announced  *prometheus.GaugeVec
	sessions   *prometheus.GaugeVec
	announcers *prometheus.GaugeVec
	problem    prometheus.Gauge
	dropped    *prometheus.CounterVec
	flows      *flowsync.Metrics
}

// NewMetrics registers the metrics with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{
		announced: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_announced",
			Help: "1 for each address that this proxy announces.",
		}, []string{"address", "mode"}),
		sessions: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_bgp_session_established",
			Help: "1 if the BGP session with a router is established, and 0 otherwise.",
		}, []string{"peer"}),
		announcers: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_announcers",
			Help: "Proxies that share the addresses of a subnet, as this proxy sees them.",
		}, []string{"subnet"}),
		problem: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_proxy_announcement_problem",
			Help: "1 if a problem prevents announcement or failover. The Proxy's Announcing condition describes it.",
		}),
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_heartbeats_dropped_total",
			Help: "Heartbeats that were dropped. A few are unconfirmed or have an unknown sender whenever a proxy starts.",
		}, []string{"reason"}),
		flows: flowsync.NewMetrics(r),
	}
	r.MustRegister(m.announced, m.sessions, m.announcers, m.problem, m.dropped)
	return m
}

// observe sets the metrics that derive from the status.
func (m *Metrics) observe(status *Status) {
	m.sessions.Reset()
	for _, session := range status.BGPSessions {
		m.sessions.WithLabelValues(session.Peer).Set(gaugeValue(session.Established))
	}

	m.announcers.Reset()
	for _, s := range status.Subnets {
		address, _ := netip.ParsePrefix(s.Address) // subnetSet.describe formatted it.
		m.announcers.WithLabelValues(address.Masked().String()).Set(float64(len(s.Announcers)))
	}

	m.problem.Set(gaugeValue(status.Problem.exists()))
}

func gaugeValue(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
