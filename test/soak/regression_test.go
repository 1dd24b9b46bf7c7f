//go:build long

package soak

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/lan"
)

// TestSoakRegressions repeats the rounds in which the soak test has found a fault. It applies each to every
// proxy, because the result can depend on which one has an address.
func TestSoakRegressions(t *testing.T) {
	partition := func(other Kind) func(int) Fault {
		return func(n int) Fault {
			return Fault{Action: Partition, Party: Party{Proxy, n}, Other: Party{Kind: other}, Direction: lan.BothWays}
		}
	}
	split := func(n int) Fault {
		return Fault{Action: Partition, Party: Party{Proxy, n}, Other: Party{Proxy, 3 - n}, Direction: lan.BothWays}
	}

	onProxy := func(action Action, kind Kind) func(int) Fault {
		return func(n int) Fault { return Fault{Action: action, Party: Party{kind, n}} }
	}
	controlPlane := func(n int) Fault {
		return []Fault{{Action: Kill, Party: Party{Kind: Hub}}, {Action: Freeze, Party: Party{Kind: Manager}}}[n-1]
	}
	cutOffConnector := func(n int) Fault {
		return Fault{Action: Partition, Party: Party{Connector, n}, Other: Party{Kind: Cluster}, Direction: lan.BothWays}
	}

	for name, c := range map[string]struct {
		topology Topology
		faults   []func(proxy int) Fault
	}{
		"announced": {Topology{Entry: ARP, Targets: Tunnel, Proxies: 2}, []func(int) Fault{partition(Hub), partition(Cluster), split, cutOffConnector}},
		"external":  {Topology{Entry: External, Targets: Pods, Proxies: 2}, []func(int) Fault{partition(Hub), partition(Cluster), onProxy(Kill, Envoy)}},
		"frozen":    {Topology{Entry: ARP, Targets: Pods, Proxies: 2}, []func(int) Fault{onProxy(Freeze, Proxy), onProxy(Freeze, Envoy), onProxy(Drain, Proxy), partition(Clients), controlPlane}},
	} {
		t.Run(name, func(t *testing.T) {
			w := startWorld(t, c.topology)
			for _, fault := range c.faults {
				for n := 1; n <= c.topology.Proxies; n++ {
					if !w.play(Round{Faults: []Fault{fault(n)}, Changes: Restrictions}) {
						return
					}
				}
			}
			w.finish()
			w.checkRestart(1)
		})
	}
}
