//go:build long

package announce_test

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/lan"
)

// The hosts filter strictly, and have no route to the client through the interface that announces.
func TestAddressesOnSecondNIC(t *testing.T) {
	for _, dataplane := range []string{"nftables", "builtin"} {
		t.Run(dataplane, func(t *testing.T) {
			e := start(t, dataplane)
			for _, p := range e.Proxies {
				e.shell(p.Host, "ip route replace default via 10.2.0.50; ip route replace default via fd02::50")
			}
			routes := e.expose(e.Remote, "web", "className: layer2, "+lan.DualStack)

			owner := e.owner(routes[0], nil)
			e.keepsConnections(routes, func() {
				e.must(e.Drain(e.ctx, owner, true))
				e.owner(routes[0], isNot(owner))
				e.must(lan.WaitForResponses(e.ctx, routes))
			})
		})
	}
}
