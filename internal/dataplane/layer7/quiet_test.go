package layer7

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRoundIsSkippedOnlyFarFromAllLimits(t *testing.T) {
	now := time.Now()
	listedLongAgo := func(blue TenantLoad) func(*limiters, *limitSettings) {
		return func(l *limiters, _ *limitSettings) {
			l.listings.last = now.Add(-time.Minute)
			l.load.Tenants["blue"] = blue
		}
	}
	for name, c := range map[string]struct {
		change func(*limiters, *limitSettings)
		want   bool
	}{
		"few connections":      {func(*limiters, *limitSettings) {}, true},
		"half of a quota":      {func(l *limiters, _ *limitSettings) { l.load.Connections = 10 }, false},
		"requests":             {func(l *limiters, _ *limitSettings) { l.load.Tenants["blue"] = TenantLoad{Requests: 10} }, false},
		"limit for a client":   {func(l *limiters, _ *limitSettings) { l.connections.perClient = 2 }, false},
		"growing heap":         {func(l *limiters, _ *limitSettings) { l.load.MemoryPercent = growthPercent }, false},
		"full sockets":         {func(l *limiters, _ *limitSettings) { l.load.SocketBytes = 1 << 29 }, false},
		"refusals in force":    {func(l *limiters, _ *limitSettings) { l.listings.wasQuiet = false }, false},
		"outdated metrics":     {func(l *limiters, _ *limitSettings) { l.listings.next = now.Add(-1) }, false},
		"idle client":          {listedLongAgo(TenantLoad{}), true},
		"open request":         {listedLongAgo(TenantLoad{Requests: 1}), false},
		"TLS passthrough":      {listedLongAgo(TenantLoad{BackendConnections: 1}), false},
		"Server without count": {func(l *limiters, _ *limitSettings) { l.load.MemoryLimit = 0 }, false},
		"new quota":            {func(_ *limiters, s *limitSettings) { s.quotas = map[lb.TenantID]lb.Limits{"blue": {Connections: 30}} }, false},
	} {
		settings := &limitSettings{quotas: map[lb.TenantID]lb.Limits{"blue": {Connections: 20}}}
		l := &limiters{
			buffers:  newBufferLimiter(1 << 40),
			load:     Load{MemoryLimit: 2 << 30, Connections: 1, Tenants: map[lb.TenantID]TenantLoad{}},
			listings: listingPacer{last: now, next: now.Add(time.Second), wasQuiet: true},
		}
		l.connections.decide(settings.quotas, nil, Load{}, 10_000)

		c.change(l, settings)
		if got := l.canSkipRound(settings, now); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestLowerQuotaKeepsConnectionsFromSkippedRounds(t *testing.T) {
	open := map[lb.TenantID][]connection{}
	for port := range uint16(5) {
		open["blue"] = append(open["blue"], connection{remote: netip.AddrPortFrom(netip.IPv6Loopback(), port)})
	}

	var a admission
	a.decide(map[lb.TenantID]lb.Limits{"blue": {Connections: 100}}, nil, Load{}, 10_000)
	a.skippedRounds = true
	v := a.decide(map[lb.TenantID]lb.Limits{"blue": {Connections: 2}}, open, Load{}, 10_000)
	if len(v.resets) > 0 || !v.refusals["blue"].Connections {
		t.Errorf("got %d resets and the refusal %+v, want only new connections refused", len(v.resets), v.refusals["blue"])
	}
}

func TestBurstAfterSkippedRoundsSparesOtherClients(t *testing.T) {
	quotas := map[lb.TenantID]lb.Limits{"blue": {Connections: 10}}
	established := connectionsFrom("192.0.2.1", 0, 3)
	open := map[lb.TenantID][]connection{"blue": slices.Concat(established, connectionsFrom("192.0.2.2", 0, 20))}

	var a admission
	a.decide(quotas, nil, Load{}, 10_000)
	a.skippedRounds = true
	v := a.decide(quotas, open, Load{}, 10_000)
	if len(v.resets) != 13 || slices.ContainsFunc(established, func(c connection) bool { return v.resets[c] }) {
		t.Errorf("got the resets %v, want 13 of the second client", v.resets)
	}
}

func TestNewTenantCannotExceedQuotaAfterSkippedRounds(t *testing.T) {
	var a admission
	a.decide(nil, nil, Load{}, 10_000)
	a.skippedRounds = true
	open := map[lb.TenantID][]connection{"blue": connectionsFrom("192.0.2.1", 0, 5)}
	if v := a.decide(map[lb.TenantID]lb.Limits{"blue": {Connections: 2}}, open, Load{}, 10_000); len(v.resets) != 3 {
		t.Errorf("got %d resets, want 3", len(v.resets))
	}
}
