package layer7

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/fairshare"
	"fairlead.dev/fairlead/internal/util/socketmem"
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
	// shortMemoryPause applies instead while buffers hold much memory, because they can grow by 1 GB per second.
	shortMemoryPause = 100 * time.Millisecond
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
	// MemoryLimit is in bytes, and MemoryPercent is the part of it that the heap uses. They are 0 if unknown.
	MemoryLimit   int64
	MemoryPercent int
	// ResidentHeap is in bytes, or 0 if unknown. It includes freed memory that the Server still holds.
	ResidentHeap int64
	// SocketBytes is the socket memory that counts toward the limit, rounded down, or 0 if unknown.
	SocketBytes int64
	// Connections counts the client connections of all listeners. It is known if MemoryLimit is.
	Connections int
	Tenants     map[lb.TenantID]TenantLoad
}

func (l Load) heapBytes() int64 { return l.MemoryLimit * int64(l.MemoryPercent) / 100 }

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
	// Endpoints refuses requests like Requests, but only those to the backends that have one of these endpoints.
	Endpoints map[netip.AddrPort]bool
}

// RefusesRequestsTo takes a backend of the refused tenant.
func (r Refusal) RefusesRequestsTo(b *Backend) bool {
	if r.Requests || len(r.Endpoints) == 0 {
		return r.Requests
	}
	return slices.ContainsFunc(b.Endpoints, func(endpoint netip.AddrPort) bool { return r.Endpoints[endpoint] })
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
	// backends is that of the Config.
	backends map[lb.BackendID]*Backend
	// endpoints returns the tenant of each endpoint. It builds the map on the first call, so that a change
	// need not wait for that.
	endpoints func() map[netip.AddrPort]lb.TenantID
}

// sharedListener is the owner of a listener that serves the hosts of other tenants.
const sharedListener lb.TenantID = ""

// newLimitSettings extracts what the enforceLimits goroutine needs from a configuration: each tenant's quota, and for
// each listener its owner and the peers that are exempt from the limit per client.
func newLimitSettings(in *lb.Config, c *Config) *limitSettings {
	s := &limitSettings{
		quotas:  map[lb.TenantID]lb.Limits{},
		owners:  map[netip.AddrPort]lb.TenantID{},
		sharing: map[lb.TenantID]bool{},
		trusted: map[netip.AddrPort]*lb.TrustedProxies{},
	}
	s.backends = c.Backends
	s.endpoints = sync.OnceValue(func() map[netip.AddrPort]lb.TenantID { return tenantsByEndpoint(c) })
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

func tenantsByEndpoint(c *Config) map[netip.AddrPort]lb.TenantID {
	tenants := map[netip.AddrPort]lb.TenantID{}
	for id, b := range c.Backends {
		for _, endpoint := range b.Endpoints {
			tenants[endpoint] = id.Tenant
		}
	}
	return tenants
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

var _ dataplane.BufferLimiter = (*Dataplane)(nil)

// BufferUsage implements dataplane.BufferLimiter. It returns the result of the last count.
func (d *Dataplane) BufferUsage() map[lb.TenantID]dataplane.BufferUsage {
	if usage := d.bufferUsage.Load(); usage != nil {
		return *usage
	}
	return nil
}

// limiters holds what enforceLimits keeps between its rounds.
type limiters struct {
	connections admission
	buffers     *bufferLimiter
	requests    *requestLimiter
	// load is the Server's last answer.
	load     Load
	listings listingPacer
	former   formerEndpoints
	resetLog rate.Sometimes
}

// enforceLimits counts connections and their memory periodically until ctx is done. It resets those above a
// limit, and has the Server refuse further ones. Neither changes the Server's configuration, so nothing is drained.
func (d *Dataplane) enforceLimits(ctx context.Context) {
	l := &limiters{
		connections: admission{perClient: d.o.ConnectionsPerClient},
		buffers:     newBufferLimiter(int64(socketmem.HostLimit())),
		requests:    newRequestLimiter(),
		resetLog:    rate.Sometimes{Interval: 10 * time.Second},
	}
	errorLog := rate.Sometimes{Interval: time.Minute}
	pause := minLimitPause
	for awaitRound(ctx, pause, l.load.MemoryLimit, socketmem.HostUsage) {
		began := time.Now()
		if err := d.limitOnce(ctx, l); err != nil && ctx.Err() == nil {
			errorLog.Do(func() { d.o.Logger.Warn("failed to enforce the limits on HTTP connections", "err", err) })
		}

		pause = min(max(limitPauseFactor*time.Since(began), minLimitPause), maxLimitPause)
		if began.Before(l.buffers.reportUntil) {
			pause = shortMemoryPause
		}
	}
}

// awaitRound waits for pause, and returns false if ctx is done first. One slow answer of the Server makes the pause
// long enough for buffers to fill its memory. So the wait ends early if the host's sockets, which are cheap to
// measure, grow by reportSocketPercent of memoryLimit. That limit is in bytes, or 0 if unknown.
func awaitRound(ctx context.Context, pause time.Duration, memoryLimit int64, hostUsage func() (bytes int, known bool)) bool {
	if pause <= minLimitPause || memoryLimit == 0 {
		return backoff.Sleep(ctx, pause)
	}

	before, _ := hostUsage() // An unknown usage is 0, and never grows.
	for remaining := pause; remaining > 0; remaining -= minLimitPause {
		if !backoff.Sleep(ctx, min(remaining, minLimitPause)) {
			return false
		}
		if now, _ := hostUsage(); int64(now-before) > memoryLimit*reportSocketPercent/100 {
			break
		}
	}
	return true
}

// limitOnce is one round of enforceLimits. It lists the Server's sockets, and applies the limits on buffer memory,
// concurrent requests and connections. It then resets the connections above a limit and those of dead peers, and tells
// the Server what to refuse for each tenant. Listing sockets is expensive, so it skips most rounds while the Server's
// own counts are far below all limits.
func (d *Dataplane) limitOnce(ctx context.Context, l *limiters) error {
	settings := d.limitSettings.Load()
	if settings == nil || len(settings.owners)+len(l.connections.firstSeen)+len(l.connections.usage) == 0 {
		return nil
	}

	l.former.follow(settings)

	// Apply reports a Server that does not answer. Its last Load stays in use.
	load, answered := d.serverLoad(ctx)
	if answered {
		l.load = load
	}
	load = l.load
	if answered && l.canSkipRound(settings, time.Now()) {
		l.connections.skippedRounds = true
		l.buffers.skipRound(load, time.Now())
		return nil
	}

	// A request that is reported before the sockets are listed cannot have sockets that are newer than the list.
	reporter, limitsBuffers := d.o.Server.(RequestReporter)
	var requests []LongRequest
	if limitsBuffers {
		requests = reporter.LongRequests()
	}
	owners := d.withDrainingListeners(settings.owners)
	known := knownSockets{listeners: owners, reported: backendSides(requests)}
	if limitsBuffers {
		known.endpoints = settings.endpoints()
		known.formerEndpoints = l.former.tenants
	}
	began := time.Now()
	sockets, err := listSockets(bufferingStates|listenState, known.includes)
	if err != nil {
		return err
	}
	l.listings = listingPacer{last: began, next: began.Add(min(quietPauseFactor*time.Since(began), maxQuietPause))}
	own := known.ofServer(sockets)
	l.former.prune(sockets)

	var buffers bufferDecision
	var reports bool
	if limitsBuffers && load.MemoryLimit > 0 {
		buffers = l.buffers.decide(load, own, requests, time.Now())
		load.MemoryPercent = buffers.memoryPercent
		d.publishBufferUsage(l, settings, buffers)

		inspects := l.requests.update(load, l.connections.usage, time.Now())
		for _, r := range d.heavyRequests(l, settings, own, requests) {
			buffers.resets[r.clientSide()] = true
		}
		reports = buffers.report || inspects
		reporter.ReportLongRequests(reports)
	}

	l.connections.trusted = settings.trusted
	decision := l.connections.decide(settings.quotas, openConnections(sockets, owners), load, capacityOf(load))
	d.usage.Store(&decision.usage)

	err = resetSockets(slices.DeleteFunc(sockets, func(s socket) bool {
		return !decision.resets[s.connection] && !buffers.resets[s.connection] && !own[s.connection].isSilent
	}))
	if err != nil || !answered {
		return err
	}

	for id := range buffers.refused {
		refusal := decision.refusals[id]
		// Envoy keeps the headers of up to MaxStreams requests on a new connection, even if it then refuses them.
		refusal.Requests, refusal.Connections = true, true
		decision.refusals[id] = refusal
	}
	for id, endpoints := range buffers.refusedEndpoints {
		refusal := decision.refusals[id]
		refusal.Endpoints = endpoints
		decision.refusals[id] = refusal
	}
	settings.keepSharedListenersOpen(decision.refusals)
	err = d.refuse(ctx, decision.refusals)
	l.listings.wasQuiet = err == nil && len(decision.refusals)+len(decision.resets) == 0 && !reports
	return err
}

// heavyRequests returns the requests to reset when a few clients use up a tenant's limit on concurrent requests. It
// logs that, and records their Routes for Shortages. It spares requests whose client address is that of a trusted
// proxy, which stands for many clients.
func (d *Dataplane) heavyRequests(l *limiters, settings *limitSettings, open map[connection]serverSocket, requests []LongRequest) []LongRequest {
	candidates := slices.DeleteFunc(slices.Clone(requests), func(r LongRequest) bool {
		_, isOpen := open[r.clientSide()]
		hidesClients := settings.trusted[r.ClientLocal].Contains(r.Client)
		return !isOpen || hidesClients
	})

	ended := l.requests.decide(candidates, time.Now())
	for _, r := range ended {
		d.shortages.Record(r.Route)
	}
	if len(ended) > 0 {
		first := ended[0]
		l.resetLog.Do(func() {
			d.o.Logger.Warn("resetting HTTP connections of a client that has too many concurrent requests", "requests", len(ended),
				"tenant", first.Route.Namespace, "route", first.Route.Name, "client", fairshare.Client(first.Client))
		})
	}
	return ended
}

// publishBufferUsage publishes the result of a round of the memory limit. It stores each tenant's usage for
// BufferUsage, records the Routes that lost connections for Shortages, and logs a rate-limited warning.
func (d *Dataplane) publishBufferUsage(l *limiters, settings *limitSettings, v bufferDecision) {
	usage := l.buffers.usage
	maps.DeleteFunc(usage, func(id lb.TenantID, u dataplane.BufferUsage) bool {
		_, exists := settings.quotas[id]
		return !exists && u.Bytes == 0 && id != sharedListener
	})
	d.bufferUsage.Store(&usage)

	for _, route := range v.broken {
		d.shortages.Record(route)
	}
	for _, t := range v.ended {
		d.shortages.Record(RouteRef(t.tenant, t.route))
	}
	if len(v.ended) > 0 {
		first := v.ended[0]
		l.resetLog.Do(func() {
			d.o.Logger.Warn("resetting HTTP connections that hold too much memory", "connections", len(v.ended),
				"tenant", first.tenant, "route", first.route, "client", first.client)
		})
	}
}

var _ dataplane.ShortageReporter = (*Dataplane)(nil)

// Shortages implements dataplane.ShortageReporter. It returns the Routes that have lost connections at a limit.
func (d *Dataplane) Shortages() map[lb.ObjectRef]bool { return d.shortages.Recent() }

// serverLoad asks the Server what each tenant uses. answered is false if the Server cannot report that, fails, or is
// too slow.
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

// openConnections returns the client connections of the listeners, by owner.
func openConnections(sockets []socket, owners map[netip.AddrPort]lb.TenantID) map[lb.TenantID][]connection {
	open := map[lb.TenantID][]connection{}
	for _, s := range sockets {
		if owner, ok := owners[s.local]; ok && s.state&openStates != 0 {
			open[owner] = append(open[owner], s.connection)
		}
	}
	return open
}

// knownSockets holds the addresses by which the Server's sockets are found, each with its tenant.
type knownSockets struct {
	listeners, endpoints, formerEndpoints map[netip.AddrPort]lb.TenantID
	// reported holds the backend connections of long requests, also to endpoints that have been removed.
	reported map[connection]lb.TenantID
}

func backendSides(requests []LongRequest) map[connection]lb.TenantID {
	tenants := make(map[connection]lb.TenantID, len(requests))
	for _, r := range requests {
		tenants[r.backendSide()] = lb.TenantID(r.Route.Namespace)
	}
	return tenants
}

func (k knownSockets) includes(c connection) bool {
	_, isClient := k.listeners[c.local]
	_, isReported := k.reported[c]
	_, reachesEndpoint := k.endpoints[c.remote]
	_, reachesFormerEndpoint := k.formerEndpoints[c.remote]
	return isClient || isReported || reachesEndpoint || reachesFormerEndpoint
}

// ofServer selects the Server's own client and backend connections from the sockets that k includes, each with
// its tenant, so that the memory limit counts and resets only those. Other programs on the host can connect to
// the same endpoints. It recognizes the Server by the Unix user that owns the listeners.
func (k knownSockets) ofServer(sockets []socket) map[connection]serverSocket {
	users := map[uint32]bool{}
	for _, s := range sockets {
		if s.state == listenState {
			users[s.user] = true
		}
	}

	selected := make(map[connection]serverSocket, len(sockets))
	for _, s := range sockets {
		owner, isClient := k.listeners[s.local]
		tenant, isReported := k.reported[s.connection]
		switch {
		case s.state == listenState:
		case isClient:
			selected[s.connection] = serverSocket{socket: s, tenant: owner, isClient: true}
		case isReported:
			selected[s.connection] = serverSocket{socket: s, tenant: tenant}
		case users[s.user]:
			selected[s.connection] = serverSocket{socket: s, tenant: cmp.Or(k.endpoints[s.remote], k.formerEndpoints[s.remote])}
		}
	}
	return selected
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
