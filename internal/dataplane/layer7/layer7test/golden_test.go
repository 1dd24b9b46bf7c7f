//go:build e2e

package layer7test

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/golden"
)

// TestRealProgramsLoadGoldenCases checks what the validators in the golden tests cannot: that Envoy
// and nginx accept the configuration. It sends no requests.
func TestRealProgramsLoadGoldenCases(t *testing.T) {
	for i, d := range []*dataplane{startEnvoy(t), startNginx(t)} {
		t.Run(d.name, func(t *testing.T) {
			number := 0
			golden.Run(t, "", func(t *testing.T, c golden.Case) {
				// Envoy keeps the socket of a removed listener for a while, so each case has its own addresses.
				number++
				onLoopback := func(a netip.Addr) netip.Addr {
					return netip.AddrFrom4([4]byte{127, byte(252 + i), byte(number), a.As4()[3]})
				}
				config, _ := c.Compile(t, lb.HTTPSupport{Dataplane: d.name, Features: d.Features()}, onLoopback)
				e := &env{T: t, dataplane: d}
				e.applyConfig(config)
			})
		})
	}
}
