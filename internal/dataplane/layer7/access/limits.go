package access

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

const (
	// maxClients bounds a tenant's table to about 3 MiB.
	maxClients = 16384
	// evictionSample is the number of entries among which a full table chooses one to forget.
	evictionSample = 32
)

// Limits is the part of a rule that Admit needs.
type Limits struct {
	Tenant lb.TenantID
	Route  string
	lb.ClientLimits
}

// LimitsOf returns the limits of a rule that has some.
func LimitsOf(rule *lb.Rule) Limits {
	return Limits{Tenant: rule.Tenant, Route: rule.Route, ClientLimits: *rule.ClientLimits}
}

// Admit applies a rule's rate and concurrency limits to the client of a request. If the path is another spelling of a
// limited path, such as /LOGIN for /login, the request counts toward that path's limits too. r needs no headers. ok
// is false if a limit is exceeded. Otherwise, call done once when the request ends.
func (c *Checker) Admit(ctx context.Context, limits Limits, r Request, now time.Time) (done func(), ok bool) {
	if contains(limits.Exempt, r.Client) {
		return func() {}, true
	}
	t := c.tenant(limits.Tenant)
	release, ok := t.clients.admit(limits.keyOf(r.Client), limits.ClientLimits, now)
	if !ok {
		return nil, false
	}
	releases := []func(){release}
	releaseAll := func() {
		for _, release := range releases {
			release()
		}
	}

	others, ok := t.otherLimits(ctx, c.config.Load().limitedPathsFor(limits.Tenant, r), limits, r)
	if !ok {
		releaseAll()
		return nil, false
	}
	for _, other := range others {
		release, ok := t.clients.admit(other.keyOf(r.Client), other.ClientLimits, now)
		if !ok {
			releaseAll()
			return nil, false
		}
		releases = append(releases, release)
	}
	return releaseAll, true
}

type clientKey struct {
	route  string
	client netip.Prefix
	// limits keeps the requests of a generous rule from using up the limits of a strict one.
	limits [3]int32
}

func (l Limits) keyOf(client netip.Addr) clientKey {
	return clientKey{
		route:  l.Route,
		client: fairshare.Client(client),
		limits: [...]int32{int32(l.RequestsPerSecond), int32(l.RequestsPerMinute), int32(l.ConcurrentRequests)},
	}
}

type clientState struct {
	active int
	// These are the times at which the client has its whole burst again.
	perSecond, perMinute time.Time
}

func (s *clientState) refilled() time.Time { return later(s.perSecond, s.perMinute) }

// clientTable holds the recent clients of one tenant.
type clientTable struct {
	mu      sync.Mutex
	clients map[clientKey]*clientState
}

// admit counts a request toward a client's rate and concurrency limits. It returns false, and counts nothing, if that
// would exceed one or if the table has no room for the client. Otherwise, call done when the request ends.
func (t *clientTable) admit(key clientKey, limits lb.ClientLimits, now time.Time) (done func(), ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	state := t.find(key)
	if state == nil {
		return nil, false
	}

	perSecond, secondOK := charge(state.perSecond, now, time.Second, limits.RequestsPerSecond, limits.BurstMultiplier)
	perMinute, minuteOK := charge(state.perMinute, now, time.Minute, limits.RequestsPerMinute, limits.BurstMultiplier)
	busy := limits.ConcurrentRequests > 0 && state.active >= limits.ConcurrentRequests
	if !secondOK || !minuteOK || busy {
		return nil, false
	}

	state.perSecond, state.perMinute = perSecond, perMinute
	state.active++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		state.active--
	}, true
}

// charge adds one request to a token bucket that is full at the time refilled.
func charge(refilled, now time.Time, period time.Duration, requests, burstMultiplier int) (next time.Time, ok bool) {
	if requests <= 0 {
		return refilled, true
	}
	next = later(refilled, now).Add(period / time.Duration(requests))
	return next, next.Sub(now) <= period*time.Duration(burstMultiplier)
}

// find returns the entry of a client, and adds it if necessary. It returns nil if there is no room.
func (t *clientTable) find(key clientKey) *clientState {
	if state := t.clients[key]; state != nil {
		return state
	}
	if t.clients == nil {
		t.clients = map[clientKey]*clientState{}
	}
	if len(t.clients) >= maxClients && !t.evict() {
		return nil
	}
	t.clients[key] = &clientState{}
	return t.clients[key]
}

// evict makes room in a tenant's full table of rate-limited clients. From a sample, it forgets the client
// without requests in progress that is furthest from its limits, because a forgotten client gets a fresh
// allowance. It returns false if all sampled clients have requests in progress.
func (t *clientTable) evict() bool {
	var victim *clientState
	var victimKey clientKey
	sampled := 0
	for key, state := range t.clients {
		if state.active == 0 && (victim == nil || state.refilled().Before(victim.refilled())) {
			victim, victimKey = state, key
		}
		sampled++
		if sampled == evictionSample {
			break
		}
	}
	if victim == nil {
		return false
	}
	delete(t.clients, victimKey)
	return true
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
