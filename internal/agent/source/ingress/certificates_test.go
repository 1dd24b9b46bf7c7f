package ingress_test

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
)

func TestHostWithoutSecretReportsUnavailableDefaultCertificate(t *testing.T) {
	for name, c := range map[string]struct {
		tenant      v1alpha1.TenantSpec
		secret      string
		wantWarning bool
	}{
		"undelegated":    {wantWarning: true},
		"missing Secret": {secret: "missing", wantWarning: true},
		"delegated":      {tenant: v1alpha1.TenantSpec{Hostnames: []string{"*.example.com"}}},
		"all hosts":      {tenant: v1alpha1.TenantSpec{DefaultCertificateForAllHosts: true}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.settings.tenant = c.tenant
				ing := newIngress("cart", "/")
				ing.Spec.TLS = []networkingv1.IngressTLS{{Hosts: []string{shopHost}, SecretName: c.secret}}
				f.create(newService("web", 80), ing)
				f.start()

				warned := false
				for _, e := range f.eventsOf(ing) {
					if e.Reason == feedback.ReasonInvalidCertificate && strings.Contains(e.Note, "spec.hostnames") {
						warned = true
					}
				}
				if warned != c.wantWarning {
					f.Errorf("got the events %+v, want a warning: %t", f.eventsOf(ing), c.wantWarning)
				}
			})
		})
	}
}

func TestHostWithoutSecretLeavesTheWarningToTheHub(t *testing.T) {
	run(t, func(f *fixture) {
		f.settings.tenant = v1alpha1.TenantSpec{Hostnames: []string{"*.example.com"}}
		ing := newIngress("cart", "/")
		ing.Spec.TLS = []networkingv1.IngressTLS{{Hosts: []string{shopHost}}}
		f.create(newService("web", 80), ing)
		f.start()

		f.wantReasons(ing, "Programmed")
		for _, host := range f.route(ing).Spec.VirtualHosts {
			if want := slices.Contains(host.Hostnames, shopHost); host.ExpectsDefaultCertificate != want {
				f.Errorf("%v: got expectsDefaultCertificate %t, want %t", host.Hostnames, host.ExpectsDefaultCertificate, want)
			}
		}
	})
}

func TestPassthroughReportsUnusedCertificate(t *testing.T) {
	run(t, func(f *fixture) {
		ing := withTLS(newIngress("cart", "/"))
		ing.Annotations["nginx.ingress.kubernetes.io/ssl-passthrough"] = "true"
		f.create(newService("web", 80), f.newSecret(), ing)
		f.start()
		f.wantWarning(ing, feedback.ReasonSettingIgnored, "spec.tls")
	})
}
