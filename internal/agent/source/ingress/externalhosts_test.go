package ingress_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
)

func TestCompanionInAnotherNamespaceGoesWithItsLastUser(t *testing.T) {
	run(t, func(f *fixture) {
		sso := newService("sso", 80)
		sso.Namespace = "auth"
		sso.Annotations = map[string]string{v1alpha1.AnnotationSharingNamespaces: namespace}
		cart, blog := newIngress("cart", "/cart"), newIngress("blog", "/blog")
		cart.Annotations[nginx+"auth-url"] = "http://sso.auth.svc/check"
		blog.Annotations[nginx+"auth-url"] = "http://sso.auth.svc/check"
		f.create(newService("web", 80), sso, cart, blog)
		f.start()
		wantCount[*v1.Service](f, f.tenant, 4)

		f.remove(cart)
		wantCount[*v1.Service](f, f.tenant, 4)
		f.remove(blog)
		wantCount[*v1.Service](f, f.tenant, 2)
	})
}

func TestAuthenticatorOnOwnHostNeedsAnOpenIngress(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"auth-url"] = "https://$host/oauth2/auth"
		f.create(newService("web", 80), ing)
		f.start()
		f.wantWarning(ing, feedback.ReasonInvalidBackend, "add one for the path of the authenticator")
	})
}

func TestExternalNameFollowsItsServiceAtOnce(t *testing.T) {
	run(t, func(f *fixture) {
		alias := newService("web", 80)
		alias.Spec.Type = v1.ServiceTypeExternalName
		alias.Spec.ExternalName = "store.other.svc.cluster.local."
		store := newService("store", 80)
		store.Namespace = "other"
		f.create(alias, store, newIngress("cart", "/"))
		f.start()
		wantCount[*v1.Service](f, f.tenant, 2)

		// The third Service is the companion.
		f.patch(store, `{"metadata": {"annotations": {"`+v1alpha1.AnnotationSharingNamespaces+`": "*"}}}`)
		wantCount[*v1.Service](f, f.tenant, 3)
	})
}
