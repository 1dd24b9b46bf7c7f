//go:build long

package soak

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
)

// TestSoakRegressions repeats the rounds in which the soak test has found a fault, and the kinds of faults that
// no other test applies under traffic. The cases run in turn, because two of them overload two cores.
func TestSoakRegressions(t *testing.T) {
	// The result can depend on which party has an address, so a fault applies to both in turn.
	onBoth := func(action Action, kind Kind) []Fault {
		return []Fault{{Action: action, Party: Party{kind, 1}}, {Action: action, Party: Party{kind, 2}}}
	}
	cutOff := func(kind, from Kind) []Fault {
		faults := onBoth(Partition, kind)
		for i := range faults {
			faults[i].Other = Party{Kind: from}
			faults[i].Direction = lan.BothWays
		}
		return faults
	}
	split := []Fault{{Action: Partition, Party: Party{Proxy, 1}, Other: Party{Proxy, 2}, Direction: lan.BothWays}}
	controlPlane := []Fault{{Action: Kill, Party: Party{Kind: Hub}}, {Action: Freeze, Party: Party{Kind: Manager}}}
	noise := []Fault{{Action: Flood, Party: Party{Kind: Noisy}}, {Action: Stall, Party: Party{Kind: Noisy}}}

	for i, c := range []struct {
		name     string
		topology Topology
		faults   []Fault
	}{{
		name:     "announced",
		topology: Topology{Entry: ARP, Targets: Tunnel, Proxies: 2},
		faults:   slices.Concat(cutOff(Proxy, Hub), cutOff(Proxy, Cluster), split, cutOff(Connector, Cluster), onBoth(Freeze, Connector)),
	}, {
		name:     "external",
		topology: Topology{Entry: External, Targets: Pods, Proxies: 2},
		faults:   slices.Concat(cutOff(Proxy, Hub), cutOff(Proxy, Cluster), onBoth(Kill, Envoy)),
	}, {
		name:     "frozen",
		topology: Topology{Entry: ARP, Targets: Pods, Proxies: 2},
		faults:   slices.Concat(onBoth(Drain, Proxy), onBoth(Freeze, Proxy), onBoth(Freeze, Envoy), cutOff(Proxy, Clients), controlPlane),
	}, {
		name:     "noisy",
		topology: Topology{Entry: BGP, Targets: Tunnel, IPv6: true, Proxies: 2},
		faults:   noise,
	}} {
		t.Run(c.name, func(t *testing.T) {
			w := startWorld(t, c.topology)
			for _, f := range c.faults {
				if !w.play(Round{Faults: []Fault{f}, Changes: Restrictions}) {
					return
				}
			}
			w.finish()
			w.checkRestart(randomEdits(uint64(i))...)
		})
	}
}

// TestRestartAfterPoolGainsFamily makes only one edit. Among random ones, a later edit usually triggers the
// reconciliation that this one may lack.
func TestRestartAfterPoolGainsFamily(t *testing.T) {
	w := startWorld(t, Topology{Entry: ARP, Targets: Pods, Proxies: 1})
	w.checkRestart(edit{kind: "AddressPool", name: "spare", patch: `{"spec": {"ranges": ["10.7.0.1-10.7.0.9", "fd07::1-fd07::9"]}}`})
}

// TestStallAfterSlowEnvoy starts stalled downloads while the proxies' memory limiters take their longest pause,
// which one slow answer of Envoy causes.
func TestStallAfterSlowEnvoy(t *testing.T) {
	w := startWorld(t, Topology{Entry: ARP, Targets: Pods, Proxies: 1})
	resume, err := w.freeze(Party{Envoy, 1})
	w.must(err)
	time.Sleep(600 * time.Millisecond)
	w.must(resume())

	repair := w.stall()
	time.Sleep(5 * time.Second)
	w.must(repair())
}

// TestRouteWaitsForNewPasswords keeps a new password file from the proxies, while the Route that expects it
// reaches them. The requesters fail the test if the Route is reported as applied.
func TestRouteWaitsForNewPasswords(t *testing.T) {
	const policy = `{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: passwords}, spec: {` +
		`matchConstraints: {resourceRules: [{apiGroups: [fairlead.dev], apiVersions: ["*"], operations: [UPDATE], resources: [routecertificates]}]}, ` +
		`validations: [{expression: "%t"}]}}
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: passwords}, ` +
		`spec: {policyName: passwords, validationActions: [Deny]}}`
	w := startWorld(t, Topology{Entry: ARP, Targets: Pods, Proxies: 1})
	w.must(w.Apply(t.Context(), fmt.Sprintf(policy, false)))
	time.Sleep(3 * time.Second) // The API server loads the policy.

	w.change(Restrictions)
	time.Sleep(10 * time.Second)
	w.must(w.Apply(t.Context(), fmt.Sprintf(policy, true)))
	w.awaitRecovery()
}
