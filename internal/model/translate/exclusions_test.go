package translate

import (
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

func TestBroadRangeOmitsExcludedRanges(t *testing.T) {
	const excluded = "status: {excludedTargetCIDRs: [10.96.0.0/12, 10.2.0.0/16], allowedHubNodeAddresses: [10.2.0.9]}"
	f := newTargetRulesFixture(t)
	f.SetNames(map[string][]netip.Addr{"api.example": {netip.MustParseAddr("10.96.0.1")}})
	f.Set(proxytest.Tenant("shop", 0, 0))
	f.serve("shop", "192.0.2.1", "ports: [{port: 80, targetPort: 30080}]")
	f.setTargets("shop", "", "10.1.0.1", "10.2.0.1", "10.2.0.9", "10.96.0.10", "api.example")
	f.expect("shop", "", "10.1.0.1", "10.2.0.1", "10.2.0.9", "10.96.0.10", "10.96.0.1")

	// Another Tenant's subnet does not take the hub's own nodes away.
	f.Set(withYAML(t, proxytest.Tenant("shop", 0, 0), excluded))
	f.expect("shop", "", "10.1.0.1", "10.2.0.9")
	if f.Config().Permissions["shop"].AllowsTarget(netip.MustParseAddr("10.2.0.1")) {
		t.Error("connections to an excluded address may drain, want them closed")
	}

	specific := withYAML(t, proxytest.Tenant("shop", 0, 0), excluded)
	specific.Spec.TargetCIDRs = append(specific.Spec.TargetCIDRs, "10.2.0.0/16")
	f.Set(specific)
	f.expect("shop", "", "10.1.0.1", "10.2.0.1", "10.2.0.9")
}

func TestTenantCannotReachControlPlanePorts(t *testing.T) {
	const node, hub = "10.0.0.1", "10.0.0.2"
	for spec, want := range map[string][]string{
		"ports: [{port: 80, targetPort: 30080}], healthCheck: {type: HTTP, port: 10256}": {node, hub},
		"ports: [{port: 80, targetPort: 30080}], healthCheck: {type: TCP, port: 2379}":   {node},
		"ports: [{port: 80, targetPort: 30080}], healthCheck: {type: TCP, port: 10250}":  nil,
		"ports: [{port: 80, targetPort: 6443}], role: ControlPlane":                      {node},
		"ports: [{port: 80, targetPort: 10250}]":                                         nil,
	} {
		t.Run(spec, func(t *testing.T) {
			f := newTargetRulesFixture(t)
			f.serve("shop", "192.0.2.1", spec)
			f.setTargets("shop", "", node, hub)
			f.expect("shop", "", node, hub) // The rules apply only to Tenants.

			f.Set(proxytest.Tenant("shop", 0, 0))
			f.Config()
			f.Set(withYAML(t, proxytest.Tenant("shop", 0, 0), "status: {hubControlPlaneAddresses: ["+hub+"]}"))
			reason := clusterv1.ReasonTargetNotAllowed
			if len(want) == 2 {
				reason = ""
			}
			f.expect("shop", reason, want...)
		})
	}
}

func TestTenantInHubSubnetCannotReachHubNodes(t *testing.T) {
	const status = "status: {excludedTargetCIDRs: [10.0.0.2/32, 10.0.0.3/32], hubControlPlaneAddresses: [10.0.0.2]}"
	f := newTargetRulesFixture(t)
	f.Set(withYAML(t, proxytest.Tenant("shop", 0, 0), status))
	f.serve("shop", "192.0.2.1", "ports: [{port: 80, targetPort: 30080}]")
	f.setTargets("shop", "", "10.0.0.1", "10.0.0.2", "10.0.0.3")
	f.expect("shop", "", "10.0.0.1")
}
