package ingress_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"k8s.io/utils/ptr"
)

func TestTLSAppliesToTheWholeHost(t *testing.T) {
	run(t, func(f *fixture) {
		api := newIngress("api", "/api")
		f.create(newService("web", 80), f.newSecret(), api)
		f.start()

		site := withTLS(newIngress("site", "/"))
		f.create(site)
		if !f.route(api).Spec.VirtualHosts[0].Rules[0].RedirectToHTTPS {
			f.Error("the Ingress without spec.tls does not redirect")
		}
		f.remove(site)
		if f.route(api).Spec.VirtualHosts[0].Rules[0].RedirectToHTTPS {
			f.Error("the host still redirects without TLS")
		}
	})
}

func TestExpressionsApplyToTheWholeHost(t *testing.T) {
	run(t, func(f *fixture) {
		site := newIngress("site", "/")
		site.Annotations["nginx.ingress.kubernetes.io/use-regex"] = "true"
		admin := newIngress("admin", "/(admin|ops)")
		f.create(newService("web", 80), site, admin)
		f.start()

		if got := f.route(admin).Spec.VirtualHosts[0].Rules[0].Path.Type; got != v1alpha1.PathRegularExpression {
			f.Errorf("got the path type %s, want an expression", got)
		}
	})
}

func TestPathOfAnotherClassIsReported(t *testing.T) {
	run(t, func(f *fixture) {
		site := newIngress("site", "/")
		admin := newIngress("admin", "/admin")
		admin.Spec.IngressClassName = ptr.To("nginx")
		f.create(newService("web", 80), site, admin)
		f.start()
		f.wantWarning(site, feedback.ReasonHostSplit, "/admin")
	})
}
