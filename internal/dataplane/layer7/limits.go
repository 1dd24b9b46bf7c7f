package layer7

import (
	"context"
	"maps"
	"math"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// These limits apply to every Server.
const (
	// MaxConnections is the most client connections that a proxy serves, whatever its resources.
	MaxConnections = 100_000
	// MaxStreams limits the concurrent requests on an HTTP/2 connection.
	MaxStreams = 128
	// HandshakeTimeout limits each wait that precedes a request: for the first bytes, for the TLS
	// handshake, and for the headers.
	HandshakeTimeout = 10 * time.Second
)

// DefaultConnectionsPerClient is the default of Options.ConnectionsPerClient. An office behind NAT or
// one server of a CDN stays far below it.
const DefaultConnectionsPerClient = 10_000

const (
	// The pause after a count is a multiple of the time that it took, within these bounds.
	minLimitPause, maxLimitPause = 250 * time.Millisecond, 2 * time.Second
	limitPauseFactor             = 10
	// limitTimeout bounds each call of a TenantLimiter, so that a busy Server does not stop the counts.
	limitTimeout = time.Second
	// filesPerConnection covers the client, the backend, and an idle connection to a backend.
	filesPerConnection = 3
)

// TenantLimiter is a Server that helps to enforce the tenants' limits, with what the kernel's socket
// table does not show. One goroutine calls these methods, concurrently with Apply.
type TenantLimiter interface {
	// Load returns what the tenants currently use.
	Load(ctx context.Context) (Load, error)
	// Refuse replaces all refusals. It does not affect open connections and running requests.
	Refuse(ctx context.Context, refusals map[lb.TenantID]Refusal) error
}

// Load is a Server's view of its work.
type Load struct {
	// Capacity is the number of client connections that fit in the Server's memory, or 0 if unknown.
	Capacity int
	// MemoryPercent is the part of its memory limit that the Server uses, or 0 if unknown.
	MemoryPercent int
	Tenants       map[lb.TenantID]TenantLoad
}

// TenantLoad is one tenant's part of a Load.
type TenantLoad struct {
	// SharedConnections counts the TLS connections to the tenant's hosts on listeners that it does not own.
	SharedConnections int
	// Requests and BackendConnections are sums over all backends and mirrors.
	Requests, BackendConnections int
	// Refused counts refused connections and requests. It starts again at 0 when the Server restarts.
	Refused uint64
}

// Refusal says what a tenant gets no more of. A Server may ignore what it limits by other means.
type Refusal struct {
	// Connections are closed as soon as their tenant is known. Requests get status 503. Without new
	// BackendConnections, requests wait for an existing one.
	Connections, Requests, BackendConnections bool
}

// limitSettings is the part of a Config that the limits depend on. It is immutable.
type limitSettings struct {
	// quotas has an entry for each tenant with a listener or a Route.
	quotas map[lb.TenantID]lb.Limits
	// owners maps the local address of each listener to its tenant, or to sharedListener.
	owners map[netip.AddrPort]lb.TenantID
	// sharing holds the tenants that have a shared listener.
	sharing map[lb.TenantID]bool
	// trusted holds the peers that carry many clients, by the local address of each listener.
	trusted map[netip.AddrPort]*lb.TrustedProxies
}

// sharedListener is the owner of a listener that serves the hosts of other tenants.
const sharedListener lb.TenantID = ""

func newLimitSettings(in *lb.Config, c *Config) *limitSettings {
	s := &limitSettings{
		quotas:  map[lb.TenantID]lb.Limits{},
		owners:  map[netip.AddrPort]lb.TenantID{},
		sharing: map[lb.TenantID]bool{},
		trusted: map[netip.AddrPort]*lb.TrustedProxies{},
	}
	for id, tenant := range in.Tenants {
		if len(tenant.HTTPFrontends)+len(tenant.Routes) > 0 {
			s.quotas[id] = tenant.Limits
		}
	}
	for _, l := range c.Listeners {
		s.owners[l.Bind] = l.ID.Tenant
		s.trusted[l.Bind] = l.TrustedProxies
		if l.ClientUnknown && l.TrustedProxies == nil {
			s.trusted[l.Bind] = &lb.TrustedProxies{Ranges: lb.AllClients()}
		}
		if slices.ContainsFunc(l.Hosts, l.IsGuest) {
			s.owners[l.Bind] = sharedListener
			s.sharing[l.ID.Tenant] = true
		}
	}
	return s
}

// keepSharedListenersOpen removes the refusals that would also close the connections of guests, which a
// listener without TLS cannot tell apart. Resets still limit the other listeners of those tenants.
func (s *limitSettings) keepSharedListenersOpen(refusals map[lb.TenantID]Refusal) {
	for id, refusal := range refusals {
		if s.sharing[id] {
			refusal.Connections = false
			refusals[id] = refusal
		}
	}
}

// IsGuest reports whether h belongs to another tenant than the listener.
func (l *Listener) IsGuest(h *lb.Host) bool { return h.Tenant != "" && h.Tenant != l.ID.Tenant }

var _ dataplane.Limiter = (*Dataplane)(nil)

// Usage implements dataplane.Limiter. It returns the result of the last count.
func (d *Dataplane) Usage() map[lb.TenantID]dataplane.Usage {
	if usage := d.usage.Load(); usage != nil {
		return *usage
	}
	return nil
}

// enforceLimits counts connections periodically until ctx is done. It resets those above a limit, and
// has the Server refuse further ones. Neither changes the Server's configuration, so nothing is drained.
func (d *Dataplane) enforceLimits(ctx context.Context) {
	a := &admission{perClient: d.o.ConnectionsPerClient}
	errorLog := rate.Sometimes{Interval: time.Minute}
	pause := time.NewTimer(minLimitPause)
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-pause.C:
		}

		began := time.Now()
		if err := d.limitOnce(ctx, a); err != nil && ctx.Err() == nil {
			errorLog.Do(func() { d.o.Logger.Warn("failed to enforce the limits on HTTP connections", "err", err) })
		}
		pause.Reset(min(max(limitPauseFactor*time.Since(began), minLimitPause), maxLimitPause))
	}
}

func (d *Dataplane) limitOnce(ctx context.Context, a *admission) error {
	settings := d.limitSettings.Load()
	if settings == nil || len(settings.owners)+len(a.firstSeen)+len(a.usage) == 0 {
		return nil
	}

	// Apply reports a Server that does not answer. Its last Load stays in use.
	load, answered := d.serverLoad(ctx)
	if !answered {
		load = a.load
	}
	open, err := listConnections(d.withDrainingListeners(settings.owners))
	if err != nil {
		return err
	}

	a.trusted = settings.trusted
	verdict := a.decide(settings.quotas, open, load, capacityOf(load))
	d.usage.Store(&verdict.usage)
	if len(verdict.resets) > 0 {
		err = eachConnection(func(local, remote netip.AddrPort) bool { return verdict.resets[connection{local, remote}] })
	}
	if err != nil || !answered {
		return err
	}
	settings.keepSharedListenersOpen(verdict.refusals)
	return d.refuse(ctx, verdict.refusals)
}

func (d *Dataplane) serverLoad(ctx context.Context) (load Load, answered bool) {
	limiter, ok := d.o.Server.(TenantLimiter)
	if !ok {
		return Load{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, limitTimeout)
	defer cancel()
	load, err := limiter.Load(ctx)
	return load, err == nil
}

func (d *Dataplane) refuse(ctx context.Context, refusals map[lb.TenantID]Refusal) error {
	limiter, ok := d.o.Server.(TenantLimiter)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limitTimeout)
	defer cancel()
	return limiter.Refuse(ctx, refusals)
}

// withDrainingListeners adds the removed listeners that still have connections to owners. Otherwise, a
// tenant could exceed its quota by replacing its ports.
func (d *Dataplane) withDrainingListeners(owners map[netip.AddrPort]lb.TenantID) map[netip.AddrPort]lb.TenantID {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := maps.Clone(owners)
	for x := range d.drains {
		if _, current := all[x.at]; !current && !x.isTarget {
			all[x.at] = x.frontend.Tenant
		}
	}
	return all
}

// listConnections returns the client connections of the listeners, by owner.
func listConnections(owners map[netip.AddrPort]lb.TenantID) (map[lb.TenantID][]connection, error) {
	open := map[lb.TenantID][]connection{}
	err := eachConnection(func(local, remote netip.AddrPort) bool {
		if owner, ok := owners[local]; ok {
			open[owner] = append(open[owner], connection{local, remote})
		}
		return false
	})
	return open, err
}

// capacityOf returns how many client connections the Server can carry. It assumes that an external
// process has the same open file limit as the proxy.
func capacityOf(load Load) int {
	files := unix.Rlimit{Cur: math.MaxInt32}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files) // This fails only for invalid arguments.
	capacity := int(min(files.Cur/filesPerConnection, MaxConnections))
	if load.Capacity > 0 {
		capacity = min(capacity, load.Capacity)
	}
	return capacity
}
