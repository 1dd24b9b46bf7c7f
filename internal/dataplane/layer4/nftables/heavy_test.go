package nftables

import (
	"maps"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

func userNumber(loadBalancer string, n int) user {
	address := netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)})
	return user{loadBalancer: lb.ObjectRef{Name: loadBalancer}, client: netip.PrefixFrom(address, 32)}
}

// withCrowd adds clients that have the same number of entries.
func (h holdings) withCrowd(loadBalancer string, clients, each int) holdings {
	for n := range clients {
		h[userNumber(loadBalancer, 1000+n)] = each
	}
	return h
}

func TestOnlyHeaviestUsersAreRefused(t *testing.T) {
	first, second := userNumber("web", 1), userNumber("web", 2)
	web := map[party]bool{first.loadBalancerParty(): true}
	atDNS, atMail := userNumber("dns", 1), userNumber("mail", 1)
	for name, c := range map[string]struct {
		held    holdings
		clients map[user]bool
		crowded map[party]bool
	}{
		"one client beside a crowd": {held: holdings{first: 900}.withCrowd("web", 50, 2), clients: map[user]bool{first: true}},
		"two similar clients":       {held: holdings{first: 500, second: 300}, clients: map[user]bool{first: true, second: true}},
		"a lighter client":          {held: holdings{first: 500, second: 200}, clients: map[user]bool{first: true}},
		"a lighter load balancer":   {held: holdings{userNumber("dns", 1): 400}.withCrowd("web", 900, 1), crowded: web},
		"a crowd beside one client": {held: holdings{first: 100}.withCrowd("web", 900, 1), crowded: web},
		"a crowd of busy clients":   {held: holdings{}.withCrowd("web", 1000, 50), crowded: web},
		"a tiny quota":              {held: holdings{first: 10}, crowded: web},
		"one client of several load balancers": {
			held:    holdings{first: 5, atDNS: 100, atMail: 100}.withCrowd("web", 100, 1),
			clients: map[user]bool{atDNS: true, atMail: true},
		},
	} {
		clients, crowded := c.held.heaviest()
		if !maps.Equal(clients, c.clients) || !maps.Equal(crowded, c.crowded) {
			t.Errorf("%s: got the clients %v and the load balancers %v", name, clients, crowded)
		}
	}
}

func TestHeaviestClientsOfHeaviestLoadBalancerPay(t *testing.T) {
	first, second := userNumber("web", 1), userNumber("web", 2)
	held := holdings{first: 60, second: 50, userNumber("web", 3): 5, userNumber("dns", 4): 70}
	if got := held.evictions(30); !maps.Equal(got, holdings{first: 20, second: 10}) {
		t.Errorf("got %v", got)
	}
}

func TestUnansweredFlowsOfCrowdPayBeforeRealClient(t *testing.T) {
	genuine := userNumber("vpn", 1)
	held := holdings{genuine: 4}
	for n := range 100 {
		forged := userNumber("vpn", n)
		forged.unanswered = true
		held[forged] = 1
	}
	if got := held.evictions(50); len(got) != 50 || got[genuine] > 0 {
		t.Errorf("got %v", got)
	}
}

func TestTenantKeepsConnectionsFromBeforeItsLimit(t *testing.T) {
	a := &arbiter{}
	for _, step := range []struct {
		name                        string
		open, limit, overflow, want int
	}{
		{name: "the quota is lowered", open: 150, limit: 100},
		{name: "light clients connect", open: 160, limit: 100, want: 10},
		{name: "connections end", open: 120, limit: 100},
		{name: "light clients connect again", open: 125, limit: 100, want: 5},
		{name: "the table overflows", open: 120, limit: 100, overflow: 50, want: 20},
		{name: "there is room", open: 90, limit: 100},
		{name: "a burst passes the limit", open: 130, limit: 100},
	} {
		usage := map[lb.TenantID]dataplane.Usage{"acme": {Open: step.open, Limit: step.limit}}
		if got := a.excesses(usage, step.overflow)["acme"]; got != step.want {
			t.Errorf("%s: %d connections are closed, want %d", step.name, got, step.want)
		}
	}
}
