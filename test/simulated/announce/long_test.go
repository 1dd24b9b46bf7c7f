//go:build long

package announce_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
)

func TestBFD(t *testing.T) {
	e := start(t, "nftables")
	e.must(e.StartBIRD(e.ctx, lan.BGPPassword, true))
	routes := e.expose(e.Remote, "web", "className: bgp, "+lan.DualStack)
	e.must(e.WaitForPaths(e.ctx, 6))
	e.must(lan.Wait(e.ctx, "the BFD sessions are up", func() error {
		_, err := e.BIRD("show bfd sessions | grep -c Up | grep 3")
		return err
	}))
	e.Switch.Down(e.Proxies[0].Port)
	e.must(e.WaitForPaths(e.ctx, 4))
	if out, _ := e.BIRD("show protocols edge1"); !strings.Contains(out, "BFD session down") {
		t.Errorf("BFD did not end the session:\n%s", out)
	}
	e.must(lan.WaitForResponses(e.ctx, routes))
	e.keepsConnections(routes, func() {
		e.Switch.Up(e.Proxies[0].Port)
		e.must(e.WaitForPaths(e.ctx, 6))
	})
}

func TestDecommissionKeepsOtherConnections(t *testing.T) {
	for _, dataplane := range []string{"nftables", "builtin"} {
		t.Run(dataplane, func(t *testing.T) {
			e := start(t, dataplane)
			routes := e.expose(e.Router, "web", "className: layer2")
			owner := e.owner(routes[0], nil)
			if out, err := e.fairlead("drain", "proxy", owner.Name()); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			e.keepsConnections(routes, func() {
				e.must(e.Drain(e.ctx, e.owner(routes[0], isNot(owner)), true)) // The connections are now relayed.
				time.Sleep(time.Second)
				p, err := e.Run(owner.Host, "decommission", e.Binary, "proxy", "decommission", "--name="+owner.Name(),
					"--state-dir="+filepath.Join(e.Dir, owner.Name()), owner.Command().Args[4])
				e.must(err)
				e.must(p.Wait(e.ctx))
			})
			e.shell(owner.Host, "! nft list tables | grep fairlead")
		})
	}
}

// TestDrainProxiesInTurn drains each proxy directly after the other returns to service, as a
// maintenance script does.
func TestDrainProxiesInTurn(t *testing.T) {
	e := start(t, "nftables")
	e.must(e.RemoveLastProxy(e.ctx))
	routes := e.expose(e.Router, "web", "className: layer2")

	for _, p := range slices.Repeat(e.Proxies, 2) {
		if out, err := e.fairlead("drain", "proxy", p.Name()); err != nil {
			t.Fatalf("draining %s: %v\n%s", p.Name(), err, out)
		}
		e.owner(routes[0], isNot(p))
		if out, err := e.fairlead("drain", "proxy", p.Name(), "--undo"); err != nil {
			t.Fatalf("returning %s to service: %v\n%s", p.Name(), err, out)
		}
	}
}
