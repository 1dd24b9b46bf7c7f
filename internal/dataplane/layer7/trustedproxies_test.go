package layer7

import (
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

func TestTrustedProxiesReachOnlyDataPlanesThatSupportThem(t *testing.T) {
	b := sharedHub()
	supporting := testCompiler(lb.FeatureTrustedProxies)
	supporting.compile(compileInput{config: b.Config()})

	class := proxytest.Class()
	class.Spec.Ingress = &v1alpha1.ClassIngress{SharedLoadBalancer: "ingress", TrustedProxies: []string{"198.51.100.0/24"}}
	b.Set(class)
	in := compileInput{config: b.Config()}

	config, problems := supporting.compile(in)
	if len(problems) > 0 || !config.Listeners[0].TrustedProxies.Contains(netip.MustParseAddr("198.51.100.1")) {
		t.Errorf("with the feature: got listener %+v and problems %+v", config.Listeners[0], problems)
	}

	config, problems = testCompiler(0).compile(in)
	if len(config.Listeners) > 0 || len(problems) != 1 || problems[0].Reason != "NotSupported" {
		t.Errorf("without the feature: got listeners %+v and problems %+v", config.Listeners, problems)
	}
}

func TestAdmissionExemptsTrustedProxiesFromClientLimit(t *testing.T) {
	trusted := &lb.TrustedProxies{Ranges: []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}}
	a := &admission{perClient: 20, trusted: map[netip.AddrPort]*lb.TrustedProxies{{}: trusted}}
	cdn := connectionsFrom("198.51.100.1", 0, 30)
	open := map[lb.TenantID][]connection{sharedListener: slices.Concat(cdn, connectionsFrom("192.0.2.1", 0, 25))}

	v := a.decide(quotaOf(0), open, Load{}, 1000)
	if len(v.resets) != 5 || slices.ContainsFunc(cdn, func(c connection) bool { return v.resets[c] }) {
		t.Errorf("got resets %v, want 5 of the untrusted client", v.resets)
	}
}
