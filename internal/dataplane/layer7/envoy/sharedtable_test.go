package envoy

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func sharingHost(h *lb.Host, tenant lb.TenantID) *lb.Host {
	h.Tenant = tenant
	h.SharesConnections = true
	return h
}

func TestSharedTableServesOnlyTheSharingHostsOfItsTenant(t *testing.T) {
	f := newFixture(t)
	verifying := f.host("private.w.test", f.rule("private", "/"))
	verifying.ClientAuth = &lb.ClientAuth{Route: "private", TrustID: "a", CABundle: "ca"}
	f.apply(
		sharingHost(f.host("*.w.test", f.rule("wildcard", "/")), "blue"),
		sharingHost(f.host("a.test", f.rule("a", "/")), "blue"),
		sharingHost(f.host("guest.w.test", f.rule("guest", "/")), "green"),
		verifying,
	)

	const table = secureName + "/_blue"
	f.expect("own host", f.routes(table, "a.test"), "/>http/blue/a")
	for _, domain := range []string{"guest.w.test", "private.w.test"} {
		f.expect(domain, f.routes(table, domain), "/>421")
	}
	f.expect("IP addresses, and other names", f.routes(table, "*"), "/>404", "/>421")
	f.expect("host in the guest's table", f.routes(secureName+"/_green", "a.test"))
	if f.get(secretType, secretName(generatedCertificate())) == nil {
		t.Error("clients without SNI get no certificate")
	}
}

func TestChangedRuleSendsOnlyTheTablesThatHaveIt(t *testing.T) {
	f := newFixture(t)
	own := sharingHost(f.host("a.test", f.rule("a", "/")), "blue")
	guest := sharingHost(f.host("b.test", f.rule("b", "/")), "green")
	f.apply(own, guest)
	f.takeUpdates()

	changed := *guest
	changed.Rules = []*lb.Rule{f.rule("b", "/b")}
	f.apply(own, &changed)
	for _, update := range f.takeUpdates() {
		if update == "Listener "+secureName || update == "RouteConfiguration "+secureName+"/_blue" {
			t.Errorf("Envoy got %s", update)
		}
	}
}
