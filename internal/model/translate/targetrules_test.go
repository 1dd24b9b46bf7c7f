package translate

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"sigs.k8s.io/yaml"
)

// targetRulesFixture builds the configuration of a proxy on the host 10.0.0.9.
type targetRulesFixture struct {
	*Builder
	t *testing.T
}

func newTargetRulesFixture(t *testing.T) targetRulesFixture {
	f := targetRulesFixture{New(Options{ProxyPool: "edge", Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.9")}}), t}
	f.Set(proxytest.Class())
	return f
}

func withYAML[T any](t *testing.T, o *T, fields string) *T {
	t.Helper()
	if err := yaml.Unmarshal([]byte(fields), o); err != nil {
		t.Fatal(err)
	}
	return o
}

func (f targetRulesFixture) serve(namespace, address, spec string) {
	l, a := proxytest.LoadBalancer(namespace, "web", address)
	f.Set(withYAML(f.t, l, "spec: {"+spec+"}"))
	f.Set(a)
}

func (f targetRulesFixture) setTargets(namespace, status string, addresses ...string) {
	g := withYAML(f.t, proxytest.TargetGroup(namespace), "status: {"+status+"}")
	for i, a := range addresses {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: fmt.Sprint("n", i), UID: fmt.Sprint(i), Addresses: []string{a}})
	}
	f.Set(g)
}

// expect checks the targets of a namespace, and the reasons that the proxy reports to the hub.
func (f targetRulesFixture) expect(namespace, reasons string, want ...string) {
	f.t.Helper()
	s := f.Config().Tenants[lb.TenantID(namespace)]
	var got, reported []string
	for _, g := range s.Groups {
		for _, m := range g.Targets {
			got = append(got, m.Address.String())
		}
	}
	for _, p := range s.Rejected {
		reported = append(reported, p.Reason)
	}
	if !slices.Equal(got, want) || strings.Join(reported, ",") != reasons {
		f.t.Errorf("%s: got targets %q and reasons %q, want %q and %q", namespace, got, reported, want, reasons)
	}
}

func TestNamespaceWithoutTenantIsRestricted(t *testing.T) {
	f := newTargetRulesFixture(t)
	f.SetNames(map[string][]netip.Addr{"metadata.example": {netip.MustParseAddr("169.254.169.254")}})
	f.serve("dev", "192.0.2.1", "")
	f.setTargets("dev", "", "10.1.0.1", "10.2.0.1", "127.0.0.1", "168.63.129.16", "metadata.example")
	f.expect("dev", clusterv1.ReasonTargetNotAllowed, "10.1.0.1", "10.2.0.1")
	f.Set(withYAML(t, proxytest.Class(), `spec: {proxy: {targetRanges: [{namespaces: [dev], cidrs: [10.1.0.0/16, 127.0.0.1/32]}, {namespaces: [ops], cidrs: [10.2.0.0/16]}]}}`))
	f.expect("dev", clusterv1.ReasonTargetNotAllowed, "10.1.0.1", "127.0.0.1")
}

func TestRejectedUpdateKeepsFrontendWithForbiddenTarget(t *testing.T) {
	f := targetRulesFixture{New(Options{ProxyPool: "edge", Check: rejectIdleTimeouts}), t}
	f.Set(proxytest.Class())
	f.serve("dev", "192.0.2.1", "")
	f.setTargets("dev", "", "10.1.0.1", "127.0.0.1")
	f.SetLastGood(f.Config())
	f.serve("dev", "192.0.2.1", "idleTimeout: 1m")
	s := f.Config().Tenants["dev"]
	if len(s.Frontends) != 1 || len(s.Groups[s.Pools[s.Frontends[0].Pool].Group].Targets) != 1 {
		t.Errorf("got %+v, want the previous frontend with only the allowed target", s)
	}
}

func TestLoadBalancerAddressIsNotATarget(t *testing.T) {
	f := newTargetRulesFixture(t)
	f.Set(proxytest.Tenant("shop", 0, 0))
	f.serve("shop", "10.80.0.1", "")
	f.setTargets("shop", "", "10.80.0.1", "10.80.0.2")
	f.expect("shop", clusterv1.ReasonTargetNotAllowed, "10.80.0.2")
	_, other := proxytest.LoadBalancer("bank", "web", "10.80.0.2")
	other.Spec.ProxyPool = "inner"
	f.Set(other)
	f.expect("shop", clusterv1.ReasonTargetNotAllowed)
	f.Delete(other)
	f.expect("shop", clusterv1.ReasonTargetNotAllowed, "10.80.0.2")
}

func TestRangeOfAnotherPoolIsNotATarget(t *testing.T) {
	f := newTargetRulesFixture(t)
	f.Set(proxytest.Tenant("shop", 0, 0))
	f.serve("shop", "10.80.0.1", "")
	f.setTargets("shop", "", "10.81.0.1", "10.82.0.1")
	f.expect("shop", "", "10.81.0.1", "10.82.0.1")

	other := withYAML(t, proxytest.Class(), "{metadata: {name: inner}, spec: {proxy: {pool: inner}}, status: {addressRanges: [10.81.0.0/24]}}")
	f.Set(other)
	f.expect("shop", clusterv1.ReasonTargetNotAllowed, "10.82.0.1")
	f.Delete(other)
	f.expect("shop", "", "10.81.0.1", "10.82.0.1")
}

func TestProxyHostIsATargetOnlyAsANode(t *testing.T) {
	for spec, allowed := range map[string]bool{
		"ports: [{port: 80, targetPort: 30080}], healthCheck: {type: HTTP, port: 10256}": true,
		"ports: [{port: 80, targetPort: 30080}], healthCheck: {type: TCP, port: 22}":     false,
		"ports: [{port: 80, targetPort: 6443}], role: ControlPlane":                      true,
		"ports: [{port: 80, targetPort: 22}], role: ControlPlane":                        false,
		"ports: [{port: 80, targetPort: 31000}]":                                         false,
	} {
		t.Run(spec, func(t *testing.T) {
			f := newTargetRulesFixture(t)
			f.serve("shop", "192.0.2.1", spec)
			f.setTargets("shop", "", "10.0.0.1", "10.0.0.9")
			f.Config()
			_, hostPort := proxytest.OnHosts("bank", "web", 31000)
			f.Set(hostPort)
			if allowed {
				f.expect("shop", "", "10.0.0.1", "10.0.0.9")
			} else {
				f.expect("shop", clusterv1.ReasonTargetNotAllowed, "10.0.0.1")
			}
		})
	}
}

func TestTargetAddressStaysWithFirstTenant(t *testing.T) {
	f := newTargetRulesFixture(t)
	setTenant := func(name string, share bool) {
		f.Set(withYAML(t, proxytest.Tenant(name, 0, 0), fmt.Sprintf("spec: {shareTargets: %t}", share)))
	}
	setTenant("us", false)
	setTenant("eu", true)
	f.serve("us", "192.0.2.1", "")
	f.serve("eu", "192.0.2.2", "")
	f.setTargets("us", "firstSeen: {10.0.0.1: 1}", "10.0.0.1")
	for _, status := range []string{"", "firstSeen: {10.0.0.1: 2}"} {
		f.setTargets("eu", status, "10.0.0.1", "10.0.0.2")
		f.expect("us", "", "10.0.0.1")
		f.expect("eu", "TargetInUse", "10.0.0.2")
	}
	setTenant("us", true)
	f.expect("eu", "", "10.0.0.1", "10.0.0.2")
	setTenant("us", false)
	f.expect("eu", "TargetInUse", "10.0.0.2")
	f.setTargets("us", "")
	f.expect("eu", "", "10.0.0.1", "10.0.0.2")
}

func TestTargetsOfMissingTenantAreNotServed(t *testing.T) {
	f := newTargetRulesFixture(t)
	f.serve("shop", "192.0.2.1", "")
	f.setTargets("shop", "tenant: shop", "10.0.0.1", "172.16.0.1")
	f.expect("shop", "")
	f.Set(proxytest.Tenant("shop", 0, 0))
	f.expect("shop", "", "10.0.0.1")
}

func TestLocalRouteProtectsHostUnlessAllowed(t *testing.T) {
	f := newTargetRulesFixture(t)
	f.opts.AllowTargets = parsePrefixes([]string{"10.80.0.2/32"})
	f.serve("shop", "192.0.2.1", "")
	f.setTargets("shop", "", "10.80.0.1", "10.80.0.2")
	f.expect("shop", "", "10.80.0.1", "10.80.0.2")
	f.SetLocalAddresses(lb.LocalAddresses{Ranges: parsePrefixes([]string{"10.80.0.0/24"})})
	f.expect("shop", clusterv1.ReasonTargetNotAllowed, "10.80.0.2")
}

func TestTenantCannotReachHostAPIServer(t *testing.T) {
	f := newTargetRulesFixture(t)
	f.Set(proxytest.Tenant("shop", 0, 0))
	f.serve("shop", "192.0.2.1", "ports: [{port: 80, targetPort: 6443}], role: ControlPlane")
	f.setTargets("shop", "", "10.0.0.1", "10.0.0.9")
	f.expect("shop", clusterv1.ReasonTargetNotAllowed, "10.0.0.1")
}

func TestCopiedTargetHasTheRightsOfItsTenant(t *testing.T) {
	const system = v1alpha1.SystemNamespace
	f := newTargetRulesFixture(t)
	f.Set(withYAML(t, proxytest.Class(), "spec: {proxy: {targetRanges: [{cidrs: [172.16.0.0/12]}]}}"))
	for i, name := range []string{"us", "eu"} {
		f.Set(withYAML(t, proxytest.Tenant(name, 0, 0), "spec: {shareTargets: false}"))
		f.serve(name, fmt.Sprint("192.0.2.", i+1), "")
	}
	f.setTargets("eu", "firstSeen: {10.0.0.1: 2}", "10.0.0.1", "10.0.0.2")
	f.serve(system, "192.0.2.3", "")
	copied := withYAML(t, proxytest.TargetGroup(system), `spec: {targets: [{uid: a, addresses: [10.0.0.1]}, {uid: b, addresses: [10.0.0.2]}]}`)
	copied.Labels[v1alpha1.LabelCopiedFromNamespace] = "eu"
	f.Set(copied)
	f.expect(system, "", "10.0.0.1", "10.0.0.2")
	f.setTargets("us", "firstSeen: {10.0.0.1: 1}", "10.0.0.1")
	f.expect(system, clusterv1.ReasonTargetInUse, "10.0.0.2")

	f.serve(system, "192.0.2.3", "ports: [{port: 80, targetPort: 6443}]")
	f.Set(withYAML(t, copied.DeepCopy(), `spec: {targets: [{uid: a, addresses: [10.0.0.9]}, {uid: b, addresses: [10.0.0.2]}]}`))
	f.expect(system, clusterv1.ReasonTargetNotAllowed, "10.0.0.2")
}

func TestForbiddenTargetDoesNotDrain(t *testing.T) {
	f := newTargetRulesFixture(t)
	f.serve("dev", "192.0.2.1", "")
	f.setTargets("dev", "", "10.1.0.1", "10.2.0.1")
	for _, allowed := range []string{"10.1.0.1", "10.2.0.1"} {
		f.Set(withYAML(t, proxytest.Class(), "spec: {proxy: {targetRanges: [{cidrs: ["+allowed+"/32]}]}}"))
		for _, a := range []string{"10.1.0.1", "10.2.0.1"} {
			if got := f.Config().Permissions["dev"].AllowsTarget(netip.MustParseAddr(a)); got != (a == allowed) {
				t.Errorf("with only %s allowed: AllowsTarget(%s) = %t", allowed, a, got)
			}
		}
	}
}
