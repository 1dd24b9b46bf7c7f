//go:build e2e

package announce_test

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// TestConnectionsSurviveProxyDeath powers off the host that announces an address, after a change of the
// targets. The BGP addresses lose one of their three paths at the same time.
func TestConnectionsSurviveProxyDeath(t *testing.T) {
	e := start(t, "nftables")
	e.must(e.AddNodes(e.ctx, 3))
	e.must(e.SetNodes(e.ctx, lan.Nodes{Serving: []int{1, 2}}))
	e.must(e.StartBIRD(e.ctx, lan.BGPPassword, true))
	exposeNodes := func(name string, forwarding clusterv1.Forwarding, class string) []traffic.Route {
		routes, err := e.ExposeNodes(e.ctx, name, forwarding, "className: "+class+", "+lan.DualStack)
		e.must(err)
		return routes
	}
	direct := slices.Concat(exposeNodes("layer2", clusterv1.ForwardingDirect, "layer2"), exposeNodes("bgp", clusterv1.ForwardingDirect, "bgp"))
	control := exposeNodes("control", clusterv1.ForwardingNAT, "bgp")
	e.must(e.WaitForPaths(e.ctx, 12))
	owner := e.owner(direct[0], nil)

	for _, r := range direct {
		response, err := r.Request(e.ctx, "/")
		e.must(err)
		if client := netip.MustParseAddrPort(response.Client).Addr().String(); client != "10.3.0.10" && client != "fd03::10" {
			t.Errorf("the node behind %s saw the client %s", r.Name, client)
		}
	}

	lostByControl := e.lost(control, func() {
		e.keepsConnections(direct, func() {
			e.must(e.SetNodes(e.ctx, lan.Nodes{Serving: []int{2, 3}, Draining: []int{1}}, direct...))
			// Wait until the previous nodes of the slots are forgotten, so that only the shared flows can help.
			for _, p := range e.Proxies {
				e.waitForSettledSlots(p)
			}

			e.must(e.PowerOff(owner))
			e.owner(direct[0], isNot(owner))
			e.must(e.WaitForPaths(e.ctx, 8))
			time.Sleep(traffic.Timeout) // A connection that hangs fails only after this time.
		})
	})
	if len(lostByControl) == 0 {
		t.Error("the masqueraded control lost no connection")
	}
}

func (e env) waitForSettledSlots(p *lan.Proxy) {
	e.t.Helper()
	e.must(lan.Wait(e.ctx, p.Name()+" has no pending slots", func() error {
		if pending := e.shell(p.Host, "nft list map netdev fairlead_direct pending"); strings.Contains(pending, "elements") {
			return errors.New(pending)
		}
		return nil
	}))
}
