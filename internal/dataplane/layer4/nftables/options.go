package nftables

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/netfilter"
)

const (
	// DefaultTable is the default for Options.Table.
	DefaultTable = netfilter.MainTable
	// DefaultOrphanTimeout is the default for Options.OrphanTimeout.
	DefaultOrphanTimeout = 5 * time.Minute
	// DefaultFirstNodePort and DefaultLastNodePort are the default range of Kubernetes.
	DefaultFirstNodePort, DefaultLastNodePort = 30000, 32767
)

// Options configures the data plane.
type Options struct {
	Logger *slog.Logger
	// Registerer registers the metrics. If it is nil, no metrics are exported.
	Registerer prometheus.Registerer
	// Namespace is the network namespace to use, as a path or a name in /run/netns. It defaults to
	// the namespace of the thread that calls New. Any other than that of the process needs CAP_SYS_ADMIN.
	Namespace string
	// Ports adds addresses to the host. If it is nil, the frontends that need that are rejected.
	Ports *hostports.Table
	// Table is the name of the inet table to manage. During a SYN flood, the data plane adds a
	// table with the suffix "_synproxy", and for direct forwarding one with "_direct". It modifies no others.
	Table string
	// OrphanTimeout is the drain timeout for connections whose load balancer was removed before this
	// process started. The timeout that was configured for such a load balancer is no longer known.
	OrphanTimeout time.Duration
	// ConntrackMax is the number of conntrack entries that tenants share. It defaults to
	// net.netfilter.nf_conntrack_max.
	ConntrackMax int
	// FirstNodePort and LastNodePort are the inclusive range that masquerading avoids. Zero selects the default.
	FirstNodePort, LastNodePort uint16
	// DisableLimits turns off the per-tenant connection limits and the defense against SYN floods, so
	// that benchmarks can measure their cost.
	DisableLimits bool
	// DisableCounters omits the rules that count translated traffic, so that benchmarks can measure their cost.
	DisableCounters bool
	// DisableHandshakes does the same for the rules that sample translated handshakes.
	DisableHandshakes bool
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Table == "" {
		o.Table = DefaultTable
	}
	if o.OrphanTimeout <= 0 {
		o.OrphanTimeout = DefaultOrphanTimeout
	}
	if o.FirstNodePort == 0 {
		o.FirstNodePort, o.LastNodePort = DefaultFirstNodePort, DefaultLastNodePort
	}
	return o
}
