package builtin

import (
	"log/slog"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"
)

// Defaults for Options.
const (
	DefaultConnectAttempts = 3
	DefaultConnectTimeout  = time.Second
	// DefaultTableSize gives each of 40 targets about 100 slots in the consistent-hashing table.
	DefaultTableSize = 4093
)

// Options configures the data plane.
type Options struct {
	Logger *slog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
	// BindAs maps frontend addresses to local addresses for hosts behind NAT. The first match wins.
	BindAs []Translation
	// Ports gives the listeners private ports, and closes the other ports of the addresses that the data
	// plane adds. If it is nil, listeners bind their public ports.
	Ports *hostports.Table
	// ConnectAttempts is the maximum number of targets tried per connection.
	ConnectAttempts int
	// ConnectTimeout is the timeout of each connection attempt.
	ConnectTimeout time.Duration
	// TableSize is the number of slots in each consistent-hashing table. Proxies that serve the same
	// addresses need the same size to choose the same target for a client.
	TableSize int
	// MaxFlows limits the total number of UDP flows. One frontend may use a quarter of the limit and
	// one tenant half. It defaults to DefaultMaxFlows or a quarter of the open file limit, whichever
	// is lower. Flows never take more than three quarters of the host's ephemeral ports.
	MaxFlows int
	// MaxSocketBytes replaces the limit on the kernel memory of all TCP connections in tests.
	MaxSocketBytes int
	// DisableLimits turns off the per-tenant connection limits, so that benchmarks can measure their cost.
	DisableLimits bool
	// DisableCounters turns off the traffic counters, so that benchmarks can measure their cost.
	DisableCounters bool
	// Suspect is called with the address of a target when a connection to it fails. It must not
	// block.
	Suspect func(netip.Addr)
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ConnectAttempts <= 0 {
		o.ConnectAttempts = DefaultConnectAttempts
	}
	if o.ConnectTimeout <= 0 {
		o.ConnectTimeout = DefaultConnectTimeout
	}
	if o.TableSize <= 0 {
		o.TableSize = DefaultTableSize
	}
	if o.MaxFlows <= 0 {
		o.MaxFlows = DefaultMaxFlows
		var files unix.Rlimit
		if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil && files.Cur/4 < DefaultMaxFlows {
			o.MaxFlows = max(int(files.Cur/4), 1)
		}
	}
	if o.Suspect == nil {
		o.Suspect = func(netip.Addr) {}
	}
	return o
}

// BindAddress returns the local address to bind for a frontend address.
func BindAddress(translations []Translation, address netip.Addr) netip.Addr {
	for _, t := range translations {
		if to, ok := t.translate(address); ok {
			return to
		}
	}
	return address
}
