//go:build long

package announce_test

import (
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// pin makes the router send an address to a proxy, whatever the proxies announce.
func (e env) pin(r traffic.Route, p *lan.Proxy) {
	e.shell(e.Router, fmt.Sprintf("ip neighbor replace %s dev lan0 lladdr %s", r.Name, p.MAC))
}

// TestStaleNeighbor sends traffic to a proxy that should not get it.
func TestStaleNeighbor(t *testing.T) {
	e := start(t, "nftables")
	e.must(e.RemoveLastProxy(e.ctx))
	routes := e.expose(e.Router, "web", "className: layer2, "+lan.DualStack)
	healthy, troubled := e.Proxies[0], e.Proxies[1]
	waitForAnnouncers := func(e env, n int) {
		for _, subnet := range []string{"10.1.0.0/20", "fd01::/64"} {
			e.waitForMetric(troubled, fmt.Sprintf("fairlead_proxy_announcers{subnet=%q} %d", subnet, n))
		}
	}
	waitForAnnouncers(e, 2)

	e.step("the proxy has not heard from its peer yet", func(e env) {
		// The intervals are long, so that the delay of the resets outlasts this step on a busy machine.
		e.must(e.Apply(e.ctx, `{kind: ProxyPool, metadata: {name: edge}, spec: {heartbeat: {interval: 500ms}}}`))
		e.shell(e.Switch, fmt.Sprintf("bridge link set dev %s isolated on; bridge link set dev %s isolated on", healthy.Port, troubled.Port))
		waitForAnnouncers(e, 1)

		for _, r := range routes {
			e.pin(r, healthy)
		}
		e.keepsConnections(routes, func() {
			for _, r := range routes {
				e.pin(r, troubled)
			}
			e.must(lan.Wait(e.ctx, "the proxy has delayed resets in both families", func() error {
				_, err := lan.Shell(troubled.Host, "test $(nft list sets | grep -c 'elements.*timeout 5m') = 2")
				return err
			}))
			for _, r := range routes {
				e.pin(r, healthy)
			}
			e.shell(e.Switch, "bridge link set dev "+troubled.Port+" isolated off")
		})
		e.must(e.Apply(e.ctx, `{kind: ProxyPool, metadata: {name: edge}, spec: {heartbeat: {interval: 100ms}}}`))
		waitForAnnouncers(e, 2)
	})

	e.step("the proxy is drained", func(e env) {
		e.pin(routes[0], troubled)
		clients := traffic.NewGenerator()
		defer clients.Stop()
		clients.Add(e.ctx, traffic.Service{Name: "web", Routes: routes, Rate: 5})

		e.must(e.Drain(e.ctx, troubled, true))
		e.must(e.WaitForProxy(e.ctx, troubled, func(p *v1alpha1.Proxy) bool {
			a := p.Status.Announcement
			return a != nil && a.OpenConnections != nil && a.IncomingTraffic == v1alpha1.TrafficArriving
		}))
		out, err := e.fairlead("drain", "proxy", troubled.Name(), "--timeout=5s")
		if err == nil || !strings.Contains(out, "still sends new connections") {
			e.t.Errorf("while traffic arrived, the drain returned %v:\n%s", err, out)
		}

		e.pin(routes[0], healthy)
		if out, err := e.fairlead("drain", "proxy", troubled.Name(), "--timeout=1m"); err != nil {
			e.t.Errorf("%v\n%s", err, out)
		}
	})
}
