//go:build e2e

package announce_test

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
)

// TestPassiveHealth causes faults that no health check sees. The failover benchmark checks the reaction times.
func TestPassiveHealth(t *testing.T) {
	t.Parallel()
	t.Run("Warning", func(t *testing.T) { testFailingClientsCauseOnlyWarnings(startPair(t)) })
	t.Run("Failover", func(t *testing.T) {
		e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 2})
		e.movesOnce(e.expose(e.Remote, "web", "className: layer2")[0], 30*time.Second)
	})
}

func testFailingClientsCauseOnlyWarnings(e env) {
	modes := e.exposeModes()
	healthy := e.expose(e.Remote, "control", "className: layer2")[0]
	routes, err := e.ExposeRoute(e.ctx, e.Remote, "refused", "10.2.0.51")
	e.must(err)
	refused := routes[0]
	refused.Name = "refused"

	seen := e.observe(append(modes.All(), healthy, refused), func() {
		began := time.Now()
		_, err := e.FailRemoteClient(modes)
		e.must(err)
		for _, p := range e.Proxies {
			e.inject(p.Host, lan.EnvoyRefused("10.2.0.51"))
		}

		const anyNode = "10.1.0.2" // The prefix of the nodes' addresses.
		e.expectWarning(modes.NAT, lan.RemoteAddress, anyNode)
		e.expectWarning(modes.Direct, lan.RemoteAddress, anyNode)
		// These clients fail before the proxy selects a target.
		e.expectWarning(modes.ProxyProtocol, lan.RemoteAddress)
		e.expectWarning(modes.HTTP, lan.RemoteAddress)
		e.expectWarning(refused, "10.2.0.51")
		e.t.Logf("waited %s for the warnings", time.Since(began).Round(time.Second))

		e.waitForOutput(lan.RemoteAddress, "status")
		e.waitForOutput(lan.RemoteAddress, "explain", "loadbalancer", modes.Direct.Name, "-n", "default")
		time.Sleep(10 * time.Second) // Leave time for a wrong reaction.

		// The other client still reaches every node.
		e.must(e.SetNodes(e.ctx, lan.Nodes{Serving: []int{1, 2}}, lan.From(e.Router, modes.NAT), lan.From(e.Router, modes.Direct)))
	})

	e.expectOnlyWarnings(seen)
	for _, warning := range seen.Warnings {
		if strings.HasPrefix(warning, "LoadBalancer control:") {
			e.t.Errorf("got a warning without failing clients: %s", warning)
		}
	}
}
