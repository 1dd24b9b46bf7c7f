package proxy

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/control"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/proxy/monitor"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/backoff"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Builder translates objects into a Config incrementally. It is not safe for concurrent use.
// *translate.Builder implements it.
type Builder interface {
	// Set adds or updates an object, which must not be modified afterwards.
	Set(metav1.Object)
	// Delete removes the object with the same type, namespace and name.
	Delete(metav1.Object)
	// SetLastGood records the configuration that the data plane currently serves.
	SetLastGood(*lb.Config)
	// Config returns the data plane configuration, without health check results. It returns the same
	// pointer as the previous call if nothing has changed.
	Config() *lb.Config
	// Fallbacks returns the fallbacks for the health checks in a tenant's part of a Config.
	Fallbacks(lb.TenantID, *lb.Snapshot) lb.Fallbacks
	// Names returns the DNS names of targets, by tenant. The result is immutable.
	Names() map[lb.TenantID][]string
	// SetNames sets the resolved addresses of the targets' DNS names. A name that is not in the map
	// is treated as unresolved.
	SetNames(map[string][]netip.Addr)
	// SetLocalAddresses sets the addresses that the host delivers to itself.
	SetLocalAddresses(lb.LocalAddresses)
}

// Resolver resolves the DNS names of targets in the background. *resolve.Resolver implements it.
type Resolver interface {
	// SetNames replaces the names to resolve, by tenant.
	SetNames(map[lb.TenantID][]string)
	// Addresses returns an immutable snapshot of the resolved addresses.
	Addresses() map[string][]netip.Addr
	// Changed is signaled when the result of Addresses or Err changes.
	Changed() <-chan struct{}
	// Err returns the reason that the last lookup of name failed or was skipped, or nil.
	Err(name string) error
}

// Checker runs health checks against targets.
type Checker interface {
	// SetProbes replaces the probes to run, by tenant. The maps must not be modified afterwards.
	SetProbes(map[lb.TenantID]map[lb.Probe]struct{})
	// SetRateLimits sets each tenant's checks per second for the following calls to SetProbes.
	SetRateLimits(map[lb.TenantID]int)
	// SetFallbacks replaces the fallbacks of a tenant's checks. They must not be modified afterwards.
	SetFallbacks(lb.TenantID, lb.Fallbacks)
	// Slowed returns an immutable snapshot of the checks that a rate limit slows down.
	Slowed() map[lb.TenantID]map[lb.Check]bool
	// Hint announces that check is about to pass on the ready addresses and fail on the others.
	Hint(check lb.Check, ready, others []netip.Addr)
	// Statuses returns an immutable snapshot of the health check results.
	Statuses() lb.Health
	// Detail returns the state of a probe, or false if the probe does not run.
	Detail(lb.Probe) (health.Detail, bool)
	// Changed is signaled when the result of Statuses changes, or the error of an unhealthy API server.
	Changed() <-chan struct{}
}

// Options configures a Proxy. Zone, Addresses, Monitor, Names, Announcer, StateDir and Explain are
// optional.
type Options struct {
	// Name of the Proxy object, unique among all proxies of the hub.
	Name string
	// Pool is the proxy pool. All proxies in a pool serve the same addresses.
	Pool string
	Zone string
	// InHub is true if the proxy runs as a Pod on the hub's Node of the same name.
	InHub bool
	// Addresses are the addresses at which clients reach this host.
	Addresses []netip.Addr
	// LocalAddresses returns all addresses that the host delivers to itself. It may be nil.
	LocalAddresses func() (lb.LocalAddresses, error)
	// Version is the build version that is shown in the Proxy status.
	Version string
	// MissingKernelFeatures is published in the Proxy status.
	MissingKernelFeatures []v1alpha1.KernelFeature

	Hub    watch.Hub
	Source watch.Source
	// NewBuilder returns an empty Builder for Pool and Dataplane.
	NewBuilder func() Builder
	Dataplane  dataplane.Dataplane
	// NewDataplane creates the data plane with the given name, so that the proxy can remove the rules
	// of its previous one. If it is nil, they stay on the host.
	NewDataplane func(name string) (dataplane.Dataplane, error)
	// HTTP is the layer 7 data plane. If it is nil, HTTP frontends are ignored.
	HTTP    dataplane.HTTP
	Checker Checker
	// Monitor determines whether the proxy can serve its addresses. The Announcer must use the same one.
	Monitor *monitor.Monitor
	// Names resolves DNS names. If it is nil, targets without an IP address receive no traffic.
	Names Resolver
	// Announcer is nil if the network routes the addresses to this host.
	Announcer Announcer
	// Tunnels may be nil.
	Tunnels Tunnels
	// Repairers are the components whose failed repairs make the proxy not ready.
	Repairers []dataplane.Repairer
	// ReplyRoutingError returns why the host's rules for replies cannot be installed. It may be nil.
	ReplyRoutingError func() error
	// Applied is called with each Config that the layer 4 data plane has applied. It must not block, and may be nil.
	Applied func(*lb.Config)
	// Explain returns a readable reason for a probe's failure, or "" if it is unknown.
	Explain func(lb.Probe) string

	// StateDir is the directory for the saved configuration (checkpoint), the lock and the
	// control socket. If it is empty, the proxy saves no configuration.
	StateDir string
	// ShutdownTimeout is how long connections may drain when the process stops.
	ShutdownTimeout time.Duration

	Logger  *slog.Logger
	Metrics *Metrics

	env Environment
	// local is the result of LocalAddresses at startup.
	local lb.LocalAddresses
}

// Environment holds a proxy's sources of nondeterminism, other than the clock.
type Environment struct {
	// InstanceID identifies this process. It must differ on every start.
	InstanceID string
	Disk       checkpoint.FS
	// Jitter returns d multiplied by a random factor between low and high.
	Jitter func(d time.Duration, low, high float64) time.Duration
	// Go runs a ProxyReport write or an HTTP update, normally in a new goroutine.
	Go func(func())
	// Listen opens the control socket. If it is nil, the proxy accepts no decommission requests.
	Listen func(dir, proxy string) (*control.Listener, error)
}

// Proxy is one proxy process.
type Proxy struct {
	o          Options
	instanceID string
	inbox      *watch.Inbox
	self       *watch.Self
	verifier   *recovery.Verifier
	ready      atomic.Bool
}

// New returns a Proxy with a random instance ID.
func New(o Options) *Proxy {
	return newProxy(o, Environment{
		InstanceID: newInstanceID(),
		Disk:       checkpoint.OS{},
		Jitter:     backoff.Jitter,
		Go:         func(f func()) { go f() },
		Listen:     control.Listen,
	})
}

func newProxy(o Options, env Environment) *Proxy {
	o.env = env
	in := watch.NewInbox(o.Metrics.event)
	self := watch.NewSelf(in)
	return &Proxy{
		o: o, instanceID: env.InstanceID, inbox: in, self: self,
		verifier: &recovery.Verifier{Name: o.Name, Hub: o.Hub, Inbox: in, Self: self, Logger: o.Logger, Jitter: env.Jitter},
	}
}

// load reads the state directory and returns the proxy's reconcile loop, including its status
// reporter.
func (p *Proxy) load() *loop {
	o := p.o
	var writer *checkpoint.Writer
	if o.StateDir != "" {
		writer = checkpoint.NewWriter(o.env.Disk, o.StateDir, checkpoint.Header{Proxy: o.Name, Pool: o.Pool, InstanceID: p.instanceID})
	}
	saved := p.readCheckpoint()
	if saved != nil {
		p.inbox.RestoreIdentity(saved.Identity())
		writer.Resume(saved)
	}
	var monitor report.Monitor
	if o.Monitor != nil {
		monitor = o.Monitor
	}
	r := report.New(report.Options{
		Name:      o.Name,
		Pool:      o.Pool,
		Zone:      o.Zone,
		Version:   o.Version,
		Dataplane: o.Dataplane.Name(),
		Addresses: o.Addresses,
		InHub:     o.InHub,
		Hub:       o.Hub,
		Explain:   o.Explain,
		Names:     o.Names,
		Announcer: o.Announcer,
		Tunnels:   o.Tunnels,
		Monitor:   monitor,
		Logger:    o.Logger,
		Metrics:   o.Metrics.reporter,
		Jitter:    o.env.Jitter,
		Go:        o.env.Go,

		MissingKernelFeatures: o.MissingKernelFeatures,
	}, p.instanceID, p.inbox, p.self, writer)
	l := p.newLoop(r, saved)
	l.health.inherit(p.readSavedHealth())
	return l
}

func newInstanceID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails: see its documentation
	return hex.EncodeToString(b[:])
}

// InstanceID returns the ID of this process, which differs on every start.
func (p *Proxy) InstanceID() string { return p.instanceID }

// HubTrusted reports false while the hub may have been restored or replaced.
func (p *Proxy) HubTrusted() bool { return p.inbox.Verified() && p.inbox.Frozen() == nil }

// Ready reports whether the data plane has applied its first configuration.
func (p *Proxy) Ready() bool { return p.ready.Load() }

// readSavedHealth returns the health checks that were failing before the proxy restarted, or nil if
// none were saved.
func (p *Proxy) readSavedHealth() []lb.Probe {
	if p.o.StateDir == "" {
		return nil
	}
	found, err := checkpoint.ReadHealth(p.o.env.Disk, p.o.StateDir, p.o.Name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.o.Logger.Warn("ignoring unreadable saved health check results", "err", err)
	}
	return found
}

// readCheckpoint returns the configuration saved on disk, or nil if it is missing, invalid, or
// belongs to another proxy or pool.
func (p *Proxy) readCheckpoint() *checkpoint.Checkpoint {
	if p.o.StateDir == "" {
		return nil
	}
	g, err := checkpoint.Read(p.o.env.Disk, p.o.StateDir, p.o.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		p.o.Logger.Error("ignoring unreadable checkpoint", "err", err)
		return nil
	case g.Proxy != p.o.Name || g.Pool != p.o.Pool:
		p.o.Logger.Warn("ignoring saved configuration (checkpoint) that belongs to another proxy or pool", "proxy", g.Proxy, "pool", g.Pool)
		return nil
	}
	return g
}
