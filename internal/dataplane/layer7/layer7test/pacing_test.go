//go:build e2e

package layer7test

import (
	"fmt"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestEnvoyDelaysOnlyTheNewTLSSettingsOfANoisyTenant(t *testing.T) {
	// With this limit, removing the temporary hosts delays their tenant for about seven minutes.
	const memoryLimit, temporaryHosts = 128 << 20, 190
	d := startExportingEnvoy(t, envoy.CollectorOptions{}, "--config-yaml", envoy.MemoryLimitOption(fmt.Sprint(memoryLimit)))
	e := newEnv(t, d, 231)
	host := func(name string, changes ...func(*lb.Rule)) *lb.Host {
		return e.host(name+".test", e.all(name, changes...))
	}
	sibling := func(name string, changes ...func(*lb.Rule)) *lb.Host {
		h := host(name, changes...)
		h.Certificate = host("kept").Certificate
		return h
	}

	before := []*lb.Host{host("kept"), host("removed"), host("switched"), sibling("private")}
	all := slices.Clone(before)
	for i := range temporaryHosts {
		all = append(all, e.host(fmt.Sprintf("h%d.test", i), e.all("kept")))
	}
	e.applyConfig(e.mergedConfig(all...))
	e.applyConfig(e.mergedConfig(before...))
	ping := e.webSocket("https://kept.test/")

	verified := verifiedBy(e.issueIdentity("ca", nil), lb.ClientAuth{})
	after := []*lb.Host{host("kept"), host("new"), sibling("switched"), sibling("private", verified)}
	applyDelayed := func() {
		var problems []string
		for _, p := range e.applyOnce(e.mergedConfig(after...)) {
			problems = append(problems, p.Object.Name+" "+p.Reason)
		}
		e.equal("problems", problems, []string{"new Pending", "private Pending", "switched Pending"})
		e.equal("certificate", e.expect("new", "https://new.test/").commonName(), "Fairlead generated certificate")
		e.expect("421", "https://kept.test/", "Host", "private.test")
		e.equal("certificate", e.expect("switched", "https://switched.test/").commonName(), "for switched.test")
		e.eventually("the removed host to refuse requests", func() bool {
			r := e.get("https://removed.test/")
			return r.err != nil || r.String() == "421"
		})
	}
	applyDelayed()
	e.expect("421", "https://private.test/")

	quiet := host("quiet")
	quiet.Tenant = "green"
	e.certificates[lb.CertificateID{Tenant: quiet.Tenant, Name: quiet.Certificate.Name}] = e.certificates[quiet.Certificate]
	after = append(after, quiet)
	applyDelayed()
	e.expect("quiet", "https://quiet.test/")
	ping()
}
