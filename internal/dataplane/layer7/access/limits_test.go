package access

import (
	"net/netip"
	"strconv"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// admitted sends 100 requests at once, and returns how many pass. They stay in progress.
func (f *fixture) admitted(limits Limits, client netip.Addr, now time.Time) (count int) {
	for range 100 {
		if _, ok := f.checker.Admit(f.Context(), limits, Request{Client: client}, now); ok {
			count++
		}
	}
	return count
}

func TestClientLimits(t *testing.T) {
	for _, c := range []struct {
		name                 string
		limits               lb.ClientLimits
		atOnce, aSecondLater int
	}{
		{"per second", lb.ClientLimits{RequestsPerSecond: 2, BurstMultiplier: 5}, 10, 2},
		{"per minute", lb.ClientLimits{RequestsPerMinute: 60, BurstMultiplier: 1}, 60, 1},
		{"both rates", lb.ClientLimits{RequestsPerSecond: 4, RequestsPerMinute: 6, BurstMultiplier: 1}, 4, 2},
		{"concurrent", lb.ClientLimits{ConcurrentRequests: 3, BurstMultiplier: 5}, 3, 0},
		{"exempt", lb.ClientLimits{ConcurrentRequests: 3, BurstMultiplier: 5, Exempt: nearby}, 100, 100},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			now := time.Now()
			limits := Limits{Tenant: blue, Route: "shop", ClientLimits: c.limits}
			f.equal("at once", f.admitted(limits, clientAddress, now), c.atOnce)
			f.equal("a second later", f.admitted(limits, clientAddress, now.Add(time.Second)), c.aSecondLater)

			f.equal("other client", f.admitted(limits, clientAddress.Next(), now), c.atOnce)
			limits.Route = "blog"
			f.equal("other Route", f.admitted(limits, clientAddress, now), c.atOnce)
			limits.Tenant = green
			f.equal("other tenant", f.admitted(limits, clientAddress, now), c.atOnce)
		})
	}
}

func TestClientTableIsBoundedAndKeepsActiveClients(t *testing.T) {
	f := newFixture(t)
	now := time.Now()
	limits := Limits{Tenant: blue, ClientLimits: lb.ClientLimits{ConcurrentRequests: 1, BurstMultiplier: 1}}
	finish, _ := f.checker.Admit(f.Context(), limits, Request{Client: clientAddress}, now)

	other := netip.MustParseAddr("198.18.0.0")
	for range 2 * maxClients {
		other = other.Next()
		done, ok := f.checker.Admit(f.Context(), limits, Request{Client: other}, now)
		if !ok {
			t.Fatalf("the new client %s was refused", other)
		}
		done()
	}
	f.equal("clients", len(f.checker.tenant(blue).clients.clients), maxClients)
	f.equal("during the first request", f.admitted(limits, clientAddress, now), 0)
	finish()
	f.equal("after it", f.admitted(limits, clientAddress, now), 1)
}

// busyClients returns a table in which each client has a request in progress.
func busyClients(count int) *clientTable {
	table := &clientTable{clients: map[clientKey]*clientState{}}
	for i := range count {
		table.clients[clientKey{route: strconv.Itoa(i)}] = &clientState{active: 1}
	}
	return table
}

func TestTableFullOfBusyClientsRefusesOnlyNewOnes(t *testing.T) {
	table := busyClients(maxClients - 1)
	for _, step := range []struct {
		client string
		want   bool
	}{{"last", true}, {"one too many", false}, {"last", true}} {
		if _, ok := table.admit(clientKey{route: step.client}, lb.ClientLimits{}, time.Now()); ok != step.want {
			t.Errorf("%s: got admitted: %t, want %t", step.client, ok, step.want)
		}
	}
}

func TestEvictionForgetsTheIdleClientFarthestFromItsLimits(t *testing.T) {
	const idle = evictionSample / 2
	table := busyClients(evictionSample)
	now := time.Now()
	for i := range idle {
		table.clients[clientKey{route: strconv.Itoa(i)}] = &clientState{perMinute: now.Add(time.Duration(i) * time.Second)}
	}

	for i := range idle {
		if !table.evict() || table.clients[clientKey{route: strconv.Itoa(i)}] != nil {
			t.Fatalf("client %d was not the next to be forgotten", i)
		}
	}
	if table.evict() {
		t.Error("a client with a request in progress was forgotten")
	}
}

func TestEvictionDoesNotSearchTheWholeTable(t *testing.T) {
	table := busyClients(100 * evictionSample)
	for i := range 100 { // One in 100 samples has the idle client.
		table.clients[clientKey{route: "idle" + strconv.Itoa(i)}] = &clientState{}
		if !table.evict() {
			return
		}
	}
	t.Error("every search found the only idle client")
}

func TestLimitsCountIPv6ClientsByNetwork(t *testing.T) {
	keyOf := func(address string) clientKey { return Limits{}.keyOf(netip.MustParseAddr(address)) }
	if keyOf("2001:db8::1") != keyOf("2001:db8::2") || keyOf("2001:db8::1") == keyOf("2001:db8:0:1::1") {
		t.Error("exactly the addresses of one /64 must share their limits")
	}
}
