//go:build long

package announce_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// TestBGPWithFRR repeats the steps of TestBGP that depend on the router.
func TestBGPWithFRR(t *testing.T) {
	e := start(t, "nftables")
	e.startFRR("wrong", false)
	e.must(e.Apply(e.ctx, lan.LoadBalancer("web", "className: bgp, "+lan.DualStack)))
	p := e.Proxies[0]
	e.waitForReason(p, v1alpha1.ReasonBGPSessionDown, "wrong password")

	e.must(e.SetBGPPassword(e.ctx, lan.BGPPassword))
	e.must(e.WaitForPaths(e.ctx, 6))
	routes := e.expose(e.Remote, "web", "className: bgp, "+lan.DualStack)
	e.waitForOutput("10.1.0.1: established", "explain", "proxy", p.Name())
	for _, r := range routes {
		e.waitForFRR(showFRRPaths(r), "Community: 65000:100", 3)
	}

	e.step("withdrawal", func(e env) {
		e.keepsConnections(routes, func() {
			e.must(e.Drain(e.ctx, p, true))
			e.must(e.WaitForPaths(e.ctx, 4))
			awaitPings()
			e.must(e.Drain(e.ctx, p, false))
			e.must(e.WaitForPaths(e.ctx, 6))
		})
	})
	e.step("graceful restart", func(e env) {
		sessions := e.countFRRSessions("10.1.0.11")
		monitor, err := e.Run(e.Router, "monitor", "/bin/ip", "monitor", "route")
		e.must(err)

		e.keepsConnections(routes, func() {
			e.must(p.Restart(e.ctx))
			e.waitForFRR("show bgp neighbors 10.1.0.11", fmt.Sprintf("Connections established %d;", sessions+1), 1)
			for _, r := range routes {
				e.waitForFRR(showFRRPaths(r), "(stale)", 0)
			}
		})
		if changes := monitor.LogTail(); strings.Contains(changes, routes[0].Name) || strings.Contains(changes, routes[1].Name) {
			e.t.Errorf("the routes changed:\n%s", changes)
		}
	})

	e.must(e.API.Delete(e.ctx, named("web")))
	e.must(e.WaitForPaths(e.ctx, 0))
}

func TestBFDWithFRR(t *testing.T) {
	e := start(t, "nftables")
	e.startFRR(lan.BGPPassword, true)
	routes := e.expose(e.Remote, "web", "className: bgp, "+lan.DualStack)
	e.must(e.WaitForPaths(e.ctx, 6))
	e.waitForFRR("show bfd peers", "Status: up", 3)

	e.Switch.Down(e.Proxies[0].Port)
	e.must(e.WaitForPaths(e.ctx, 4))
	if out, _ := e.FRR("show bgp neighbors 10.1.0.11"); !strings.Contains(strings.ToLower(out), "bfd down") {
		t.Errorf("BFD did not end the session:\n%s", out)
	}
	e.must(lan.WaitForResponses(e.ctx, routes))

	e.keepsConnections(routes, func() {
		e.Switch.Up(e.Proxies[0].Port)
		e.must(e.WaitForPaths(e.ctx, 6))
	})
}

func (e env) startFRR(password string, bfd bool) {
	e.t.Helper()
	frr, err := e.StartFRR(e.ctx, password, bfd)
	e.must(err)
	e.t.Cleanup(func() {
		if e.t.Failed() {
			e.t.Logf("FRR:\n%s", frr.LogTail())
		}
	})
}

// waitForFRR waits until the output of a command contains text exactly n times.
func (e env) waitForFRR(command, text string, n int) {
	e.t.Helper()
	e.must(lan.Wait(e.ctx, fmt.Sprintf("%q prints %q %d times", command, text, n), func() error {
		out, err := e.FRR(command)
		if err == nil && strings.Count(out, text) != n {
			return fmt.Errorf("output:\n%s", out)
		}
		return err
	}))
}

// countFRRSessions returns how many sessions FRR has established with a neighbor since it started.
func (e env) countFRRSessions(neighbor string) int {
	e.t.Helper()
	out, err := e.FRR("show bgp neighbors " + neighbor + " json")
	e.must(err)

	var neighbors map[string]struct{ ConnectionsEstablished int }
	e.must(json.Unmarshal([]byte(out), &neighbors))
	return neighbors[neighbor].ConnectionsEstablished
}

// showFRRPaths returns the command that describes each path to an address.
func showFRRPaths(r traffic.Route) string {
	address := r.Address.Addr()
	if address.Is4() {
		return "show bgp ipv4 unicast " + address.String()
	}
	return "show bgp ipv6 unicast " + address.String()
}
