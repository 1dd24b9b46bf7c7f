package ingress_test

import (
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/test/framework/routeedits"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func setSite(ing *networkingv1.Ingress, site routeedits.Site, service string) {
	ing.Spec.Rules = nil
	for _, host := range site.Hosts {
		ing.Spec.Rules = append(ing.Spec.Rules, newRule(host, service, site.Paths...))
	}

	clear(ing.Annotations)
	if site.Allow != "" {
		ing.Annotations[nginx+"allowlist-source-range"] = site.Allow
	}
	if site.Deny != "" {
		ing.Annotations[nginx+"denylist-source-range"] = site.Deny
	}
	if site.Password {
		ing.Annotations[nginx+"auth-type"] = "basic"
		ing.Annotations[nginx+"auth-secret"] = "users"
	}
}

// forEachEdit calls test with an Ingress that serves the site before the edit.
func forEachEdit(t *testing.T, test func(*fixture, *networkingv1.Ingress, routeedits.Edit)) {
	for _, edit := range routeedits.All() {
		t.Run(edit.Name, func(t *testing.T) {
			run(t, func(f *fixture) {
				users := &v1.Secret{
					ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "users"},
					Data:       map[string][]byte{"auth": []byte(routeedits.Passwords)},
				}
				ing := newIngress("site")
				setSite(ing, edit.Before, "web")
				f.create(newService("web", 80), newService("next", 81), users, ing)
				f.start()
				test(f, ing, edit)
			})
		})
	}
}

func TestEditWaitsForNodePortUnlessItTightensAccess(t *testing.T) {
	forEachEdit(t, func(f *fixture, ing *networkingv1.Ingress, edit routeedits.Edit) {
		f.nodePorts.Closed.Store(true)
		f.edit(ing, func() { setSite(ing, edit.After, "next") })
		f.advance(time.Second)

		if edit.Tightens {
			f.wantPorts(ing, 30081)
		} else {
			f.wantPorts(ing, 30080)
		}
	})
}

func TestRejectedEditServesOnlyWhatBothVersionsAllow(t *testing.T) {
	forEachEdit(t, func(f *fixture, ing *networkingv1.Ingress, edit routeedits.Edit) {
		f.hub.SetAdmission(rejectTimeouts)
		f.edit(ing, func() {
			setSite(ing, edit.After, "web")
			ing.Annotations[timeoutAnnotation] = "5"
		})
		f.advance(2 * syncer.RejectedRetry)

		f.wantWarning(ing, clusterv1.ReasonInvalid, "a policy forbids timeouts")
		if got := routeedits.Served(&f.route(ing).Spec); got != edit.Remaining {
			f.Errorf("the Route serves %q, want %q", got, edit.Remaining)
		}
	})
}

func TestRejectedEditWithMissingServiceRefusesNoHost(t *testing.T) {
	run(t, func(f *fixture) {
		f.hub.SetAdmission(rejectTimeouts)
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()

		f.edit(ing, func() {
			ing.Spec.Rules = append(ing.Spec.Rules, newRule(shopHost, "missing", "/new"))
			ing.Annotations[timeoutAnnotation] = "5"
		})
		if got := routeedits.Served(&f.route(ing).Spec); got != shopHost+"/" {
			f.Errorf("the Route serves %q, want its previous path", got)
		}
	})
}
