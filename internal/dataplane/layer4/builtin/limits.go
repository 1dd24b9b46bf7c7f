package builtin

import (
	"math"
	"net/netip"
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
	"golang.org/x/sys/unix"
)

// fileLimitRefresh is the number of admissions after which the open file limit is read again,
// because prlimit can change it at any time.
const fileLimitRefresh = 32

// fileBudget splits the open file limit into the part that tenants share and a reserve for health
// checks, state files, the hub and pipes.
func fileBudget() (shared, reserved int) {
	limit := unix.Rlimit{Cur: math.MaxInt32}
	unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // This fails only for invalid arguments.
	n := int(min(limit.Cur, math.MaxInt32))
	reserved = max(n/8, min(n/2, 256))
	return n - reserved, reserved
}

// cost is what an object counts toward its tenant's limits.
type cost struct{ files, connections int }

func listenerCost() cost { return cost{files: 1} }
func connCost() cost     { return cost{files: 2, connections: 1} }
func flowCost() cost     { return cost{files: 1, connections: 1} }

type tenantUsage struct {
	cost
	limits   lb.Limits
	rejected uint64
}

// holder is one level of a path in a fairshare.Tracker: a tenant, a load balancer or a client. Each protocol counts
// separately, because anyone can forge the source of a datagram, which must not cost that client its TCP connections.
type holder struct {
	name   string
	client netip.Prefix
	isUDP  bool
}

// The lengths of the prefixes of ticket.path.
const tenantLevels, loadBalancerLevels = 1, 2

// ticket is what a connection or flow holds of its tenant's limits.
type ticket struct {
	session session
	port    lb.FrontendID
	cost    cost
	// entry and clientEntry are nil unless the cost is charged. limiter.mu guards them.
	entry, clientEntry *fairshare.Entry[holder, *ticket]
}

func (t *ticket) tenant() holder { return holder{name: string(t.port.Tenant)} }

func (t *ticket) client() holder {
	return holder{client: fairshare.Client(t.session.clientAddr()), isUDP: t.port.Protocol == lb.UDP}
}

func (t *ticket) path() []holder {
	return []holder{t.tenant(), {name: t.port.LoadBalancer, isUDP: t.port.Protocol == lb.UDP}, t.client()}
}

func (t *ticket) loadBalancer() lb.ObjectRef {
	return lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(t.port.Tenant), Name: t.port.LoadBalancer}
}

// limiter shares file descriptors among tenants and enforces their connection quotas.
type limiter struct {
	disabled  bool
	shortages dataplane.Shortages

	mu                          sync.Mutex
	capacity, files, admissions int
	tenants                     map[lb.TenantID]tenantUsage
	// sessions has the paths of ticket.path. byClient has the same tickets without the level of load balancers.
	sessions, byClient fairshare.Tracker[holder, *ticket]
}

func (l *limiter) apply(changes []lb.LimitsChange) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range changes {
		t := l.tenants[c.Tenant]
		t.limits = c.New
		l.storeLocked(c.Tenant, t, cost{})
	}
}

// acquire charges c to a tenant, or returns false if that would exceed the tenant's limits.
func (l *limiter) acquire(id lb.TenantID, c cost) bool {
	if l.disabled {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.fitsLocked(id, c) {
		return false
	}
	l.storeLocked(id, l.tenants[id], c)
	return true
}

func (l *limiter) fitsLocked(id lb.TenantID, c cost) bool {
	if l.admissions%fileLimitRefresh == 0 {
		l.capacity, _ = fileBudget()
	}
	l.admissions++
	t := l.tenants[id]
	return c.files <= l.freeLocked(t) && (c.connections == 0 || t.connections < dataplane.ConnectionLimit(t.limits, math.MaxInt))
}

// admit charges a connection or flow to its tenant until releaseSession is called. If the tenant is at its limit, admit
// aborts the sessions of a heavier load balancer or client to make room, or else returns false.
func (l *limiter) admit(t *ticket) bool {
	if l.disabled {
		return true
	}
	losers, admitted := l.exchange(t)
	for _, loser := range losers {
		loser.session.abort()
	}
	return admitted
}

// exchange charges a new connection or UDP flow t to its tenant's limits, and is the part of admit that holds
// l.mu. If the tenant is at its limit, it makes room by taking the allowance of sessions of a heavier load
// balancer or client. The caller must abort those losers, even if t is not admitted.
func (l *limiter) exchange(t *ticket) (losers []*ticket, admitted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := t.port.Tenant

	var missingFiles int
	if !l.fitsLocked(id, t.cost) {
		missingFiles = t.cost.files
	}
	for missingFiles > 0 {
		loser := l.victimLocked(t)
		if loser == nil {
			l.recordLossLocked(t)
			return losers, false
		}
		l.recordLossLocked(loser)
		l.releaseSessionLocked(loser)
		losers = append(losers, loser)
		missingFiles -= loser.cost.files
	}

	l.storeLocked(id, l.tenants[id], t.cost)
	t.entry = l.sessions.Add(t, 1, t.path()...)
	t.clientEntry = l.byClient.Add(t, 1, t.tenant(), t.client())
	return losers, true
}

// victimLocked chooses the session to abort when a tenant is at its limit and newcomer needs room. It
// returns nil if newcomer must be refused instead. Normally, a heavier load balancer or client loses
// its newest session. A client could avoid that by spreading its sessions over several load
// balancers, so a client that holds more than any one load balancer (a dominant client) loses first.
func (l *limiter) victimLocked(newcomer *ticket) *ticket {
	victim := l.victimByLoadBalancerLocked(newcomer.path())
	dominant := l.dominantClientLocked(newcomer.tenant())
	switch {
	case dominant == nil, victim != nil && victim.client() == dominant.client():
		return victim
	case newcomer.client() == dominant.client():
		return nil
	}
	return dominant
}

// dominantClientLocked finds a client that spreads its sessions over several load balancers of a tenant, and
// holds more than any one of those. Comparing load balancers would overlook it when a session must be aborted
// at the tenant's limit. It returns that client's newest session, or nil if there is no such client.
func (l *limiter) dominantClientLocked(tenant holder) *ticket {
	newest := l.byClient.Heaviest(tenant).Newest()
	if newest == nil {
		return nil
	}

	largest := l.sessions.Heaviest(tenant).Newest().Item.path()[:loadBalancerLevels]
	if l.byClient.Held(tenant, newest.Item.client()) <= max(l.sessions.Held(largest...), fairshare.LightClient) {
		return nil
	}
	return newest.Item
}

// victimByLoadBalancerLocked chooses the session to abort for a newcomer at the tenant's limit: the newest one of the
// heaviest client of the heaviest load balancer. newcomer is a ticket.path. It returns nil if no client holds clearly
// more than the newcomer, or if a light client of the newcomer's own load balancer would lose.
func (l *limiter) victimByLoadBalancerLocked(newcomer []holder) *ticket {
	victim := l.sessions.Victim(tenantLevels, newcomer...).Newest()
	if victim == nil {
		return nil
	}

	path := victim.Item.path()
	if slices.Equal(path[:loadBalancerLevels], newcomer[:loadBalancerLevels]) && l.sessions.Held(path...) <= fairshare.LightClient {
		return nil
	}
	return victim.Item
}

func (l *limiter) countSessions() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sessions.Held()
}

func (l *limiter) tickets() []*ticket {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sessions.Items()
}

func (l *limiter) recordLoss(t *ticket) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recordLossLocked(t)
}

func (l *limiter) recordLossLocked(t *ticket) {
	usage := l.tenants[t.port.Tenant]
	usage.rejected++
	l.storeLocked(t.port.Tenant, usage, cost{})
	l.shortages.Record(t.loadBalancer())
}

// releaseSession undoes admit when a connection or flow ends. It does nothing if the limiter has already evicted the
// session to make room for another.
func (l *limiter) releaseSession(t *ticket) {
	if l.disabled {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.releaseSessionLocked(t)
}

// releaseSessionLocked implements releaseSession. The caller must hold l.mu.
func (l *limiter) releaseSessionLocked(t *ticket) {
	if t.entry == nil {
		return
	}
	t.entry.Remove()
	t.clientEntry.Remove()
	t.entry, t.clientEntry = nil, nil

	refund := cost{files: -t.cost.files, connections: -t.cost.connections}
	l.storeLocked(t.port.Tenant, l.tenants[t.port.Tenant], refund)
}

// charge charges c to a tenant regardless of its limits.
func (l *limiter) charge(id lb.TenantID, c cost) {
	if l.disabled {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.storeLocked(id, l.tenants[id], c)
}

func (l *limiter) release(id lb.TenantID, c cost) { l.charge(id, cost{-c.files, -c.connections}) }

// freeLocked returns how many more files t may open. It is negative if t exceeds its share.
func (l *limiter) freeLocked(t tenantUsage) int {
	return dataplane.TenantShare(l.capacity, l.files-t.files) - t.files
}

// storeLocked records t plus c as the tenant's usage.
func (l *limiter) storeLocked(id lb.TenantID, t tenantUsage, c cost) {
	l.files += c.files
	t.files += c.files
	t.connections += c.connections
	if t.files == 0 && t.limits == (lb.Limits{}) {
		delete(l.tenants, id)
	} else {
		l.tenants[id] = t
	}
}

var _ dataplane.Limiter = (*Dataplane)(nil)

// Usage implements dataplane.Limiter.
func (d *Dataplane) Usage() map[lb.TenantID]dataplane.Usage {
	l := d.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	l.capacity, _ = fileBudget()
	out := make(map[lb.TenantID]dataplane.Usage, len(l.tenants))
	for id, t := range l.tenants {
		share := max(t.connections+l.freeLocked(t)/connCost().files, 0)
		out[id] = dataplane.Usage{
			Open:      t.connections,
			Limit:     dataplane.ConnectionLimit(t.limits, share),
			Rejected:  t.rejected,
			Selective: t.rejected,
		}
	}
	return out
}

var _ dataplane.ShortageReporter = (*Dataplane)(nil)

// Shortages implements dataplane.ShortageReporter.
func (d *Dataplane) Shortages() map[lb.ObjectRef]bool { return d.limiter.shortages.Recent() }

// CountConnections implements dataplane.ConnectionCounter. It includes UDP flows until they expire, except
// those of tunnels, which never do and which continue on another proxy.
func (d *Dataplane) CountConnections() (n int64, err error) {
	for _, u := range d.Usage() {
		n += int64(u.Open)
	}
	return max(n-d.tunnelFlows.Load(), 0), nil
}

// openWithinLimit opens a listener and charges it to a tenant until it is closed.
func (d *Dataplane) openWithinLimit(l *listener, id lb.TenantID) error {
	if !d.limiter.acquire(id, listenerCost()) {
		return unix.EMFILE
	}
	if err := d.open(l, id); err != nil {
		d.limiter.release(id, listenerCost())
		return err
	}
	l.release = func() { d.limiter.release(id, listenerCost()) }
	return nil
}

// serveWithinLimit starts serving an accepted connection, or resets it if its tenant is at its limit.
// It runs in the accept loop, so that refused connections cannot pile up.
func (d *Dataplane) serveWithinLimit(l *listener, fd int, from unix.Sockaddr) {
	client, err := newSock(fd)
	if err != nil {
		return
	}
	f := l.front.Load()
	if f == nil {
		client.reset()
		return
	}

	c := &conn{client: client, from: unmapClient(addrPortOf(from))}
	t := &ticket{session: c, port: f.ID, cost: connCost()}
	// A client outside the source ranges must not displace another.
	if !f.AllowsClient(c.from.Addr()) {
		d.metrics.reject(f.ID.Tenant, notAllowed)
		d.countersOf(f).refuse()
		client.reset()
		return
	}
	if !d.limiter.admit(t) {
		d.countersOf(f).refuse()
		client.reset()
		return
	}

	d.running.Add(1)
	go func() {
		d.serve(l, c)
		d.limiter.releaseSession(t)
	}()
}
