//go:build long

package announce_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// TestPathTestCoversEveryMode makes the switch drop what an owner sends from or to its address.
func TestPathTestCoversEveryMode(t *testing.T) {
	e := startPair(t)
	routes := append(e.exposeModes().All(), e.expose(e.Remote, "dual", "className: layer2, "+lan.DualStack)...)

	var owners []*lan.Proxy
	var rules string
	for _, r := range routes {
		owner := e.settledOwner(r)
		owners = append(owners, owner)

		family := "ip"
		if r.Address.Addr().Is6() {
			family = "ip6"
		}
		fromOwner := fmt.Sprintf("ether saddr %s meta l4proto tcp %s", owner.MAC, family)
		rules += fmt.Sprintf("%s saddr %s drop; ", fromOwner, r.Address.Addr())
		if r.Name == "direct" {
			rules += fmt.Sprintf("%s daddr %s ip ttl != 64 drop; ", fromOwner, r.Address.Addr())
		}
	}

	clients := traffic.NewGenerator()
	defer clients.Stop()
	clients.Add(e.ctx, traffic.Service{Name: "clients", Routes: routes, Rate: 5 * len(routes)})
	time.Sleep(5 * time.Second) // Let some connections complete first.

	began := time.Now()
	repair := e.inject(e.Switch, lan.Fault{
		Cause:  "nft 'table bridge fault { chain rules { type filter hook forward priority 0; " + rules + "}; }'",
		Repair: "nft delete table bridge fault",
	})
	for i, r := range routes {
		e.owner(r, isNot(owners[i]))
		t.Logf("%s moved within %s", r.Name, time.Since(began).Round(time.Second))
	}
	e.must(lan.WaitForResponses(e.ctx, routes))

	repair()
	for i, r := range routes {
		e.owner(r, is(owners[i]))
	}
}

func TestStandInMovesRestrictedAddress(t *testing.T) {
	e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 2})
	e.expose(e.Remote, "open", "className: layer2")
	routes := e.expose(e.Remote, "restricted", "className: layer2, sourceRanges: ["+lan.RemoteAddress+"/32]")
	owner := e.settledOwner(routes[0])

	clients := traffic.NewGenerator()
	defer clients.Stop()
	clients.Add(e.ctx, traffic.Service{Name: "clients", Routes: routes, Rate: 5})

	began := time.Now()
	repair := e.inject(e.Target, lan.ForwardedPacketsLost(owner))
	e.owner(routes[0], isNot(owner))
	t.Logf("the address moved after %s", time.Since(began).Round(time.Second))
	e.must(lan.WaitForResponses(e.ctx, routes))

	repair()
	e.owner(routes[0], is(owner))
}

func TestForgedHandshakesDoNotPinAddress(t *testing.T) {
	e := startPair(t)
	r := e.exposeModes().Direct
	routes := []traffic.Route{r}
	owner := e.settledOwner(r)

	ctx, cancel := context.WithCancel(e.ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := e.ForgeHandshakes(ctx, time.Hour, r)
		ended <- err
	}()
	clients := traffic.NewGenerator()
	defer clients.Stop()
	clients.Add(e.ctx, traffic.Service{Name: "clients", Routes: routes, Rate: 5})

	began := time.Now()
	rule := fmt.Sprintf("ether saddr %s ct original ip daddr %s drop", owner.MAC, r.Address.Addr())
	for _, node := range e.NodeHosts {
		e.inject(node, lan.Firewall("prerouting", rule))
	}
	e.owner(r, isNot(owner))
	t.Logf("the address moved after %s", time.Since(began).Round(time.Second))
	e.must(lan.WaitForResponses(e.ctx, routes))

	if len(ended) > 0 {
		t.Errorf("the attack ended early: %v", <-ended)
	}
}
