package ingress_test

import (
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/source/ingress"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const annsPassword = "ann:{PLAIN}secret\n"

// createVault creates an Ingress with a password, its Secret and its Service.
func (f *fixture) createVault(in, secretName, passwords string) (*networkingv1.Ingress, *v1.Secret) {
	secret := &v1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: in, Name: secretName},
		Data:       map[string][]byte{"auth": []byte(passwords)},
	}
	web := newService("web", 80)
	web.Namespace = in
	ing := newIngress("vault", "/")
	ing.Namespace = in
	ing.Spec.Rules[0].Host = in + ".example.com"
	ing.Annotations[nginx+"auth-type"] = "basic"
	ing.Annotations[nginx+"auth-secret"] = secretName
	f.create(secret, web, ing)
	return ing, secret
}

// wantPasswords checks the passwords that the Route of ing accepts, and returns the name of their copy.
func (f *fixture) wantPasswords(ing *networkingv1.Ingress, want string) string {
	f.Helper()
	name := f.route(ing).Spec.VirtualHosts[0].Rules[0].BasicAuth.Credentials
	copied := &v1alpha1.RouteCertificate{}
	f.must(f.hub.Get(f.Context(), client.ObjectKey{Namespace: golden.Tenant, Name: name}, copied))
	if copied.Spec.Passwords != want {
		f.Errorf("namespace %s has the passwords %q, want %q", ing.Namespace, copied.Spec.Passwords, want)
	}
	return name
}

// giveAway stops the source and changes the origin of a hub object, as if the two origins had the same hash.
func (f *fixture) giveAway(obj client.Object, origin string) {
	f.Helper()
	f.stop()
	obj.GetAnnotations()[v1alpha1.AnnotationOrigin] = origin
	f.must(f.hub.Update(f.Context(), obj))
}

func (f *fixture) wantUntouched(obj client.Object) {
	f.Helper()
	version := obj.GetResourceVersion()
	f.must(f.hub.Get(f.Context(), client.ObjectKeyFromObject(obj), obj))
	if obj.GetResourceVersion() != version {
		f.Errorf("the object of another origin was changed to %+v", obj)
	}
}

// hubname.Hashed returns the same name for these two Secrets.
func TestCollidingSecretsKeepTheirOwnPasswords(t *testing.T) {
	run(t, func(f *fixture) {
		const evesPassword = "eve:{PLAIN}mine\n"
		f.start()
		owner, _ := f.createVault("sec-owner", "sne017da612", annsPassword)
		rival, _ := f.createVault("sec-rival", "s3k9jfuh7pj", evesPassword)
		f.advance(time.Minute)

		f.wantPasswords(owner, annsPassword)
		f.wantPasswords(rival, evesPassword)
	})
}

func TestCollidingPasswordsAreNotDeleted(t *testing.T) {
	run(t, func(f *fixture) {
		_, secret := f.createVault(namespace, "users", annsPassword)
		f.start()
		copied := syncertest.All[*v1alpha1.RouteCertificate](f.hub)[0]
		f.giveAway(copied, "GatewaySecret/bank/users")

		f.remove(secret)
		f.start()
		f.wantUntouched(copied)
	})
}

func TestCollidingTargetGroupIsNeitherWrittenNorSelected(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[v1alpha1.AnnotationTargetType] = "Pod"
		f.create(newService("web", 80), newEndpoints(), ing)
		f.start()
		group := syncertest.All[*v1alpha1.TargetGroup](f.hub)[0]
		f.giveAway(group, "Service/bank/web")

		f.start()
		f.wantUntouched(group)
		if backend := f.route(ing).Spec.Backends[0]; backend.Selector[v1alpha1.LabelPods] == group.Labels[v1alpha1.LabelPods] {
			f.Errorf("the backend %+v selects the Pods of another origin", backend)
		}
		f.wantWarning(ing, feedback.ReasonNameConflict, group.Name)
	})
}

func TestCollidingLoadBalancerGetsNoRoute(t *testing.T) {
	run(t, func(f *fixture) {
		foreign := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{
			Namespace:   golden.Tenant,
			Name:        ingress.LoadBalancerName(golden.Class),
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Gateway/bank/ingress"},
		}}
		f.must(f.hub.Create(f.Context(), foreign))
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()

		f.wantUntouched(foreign)
		f.wantWarning(ing, feedback.ReasonNameConflict, foreign.Name)
		wantCount[*v1alpha1.Route](f, f.hub, 0)
	})
}

// renameCopy stops the source, and gives the only RouteCertificate the name "previous", as another version might.
func (f *fixture) renameCopy(ing *networkingv1.Ingress) {
	f.stop()
	copied := syncertest.All[*v1alpha1.RouteCertificate](f.hub)[0]
	f.must(f.hub.Delete(f.Context(), copied))
	copied.Name = "previous"
	copied.ResourceVersion = ""
	f.must(f.hub.Create(f.Context(), copied))

	route := f.route(ing)
	for _, name := range routespec.CertificateFields(&route.Spec) {
		*name = copied.Name
	}
	f.must(f.hub.Update(f.Context(), route))
}

func TestRenamedCopyOverlapsWithItsSuccessor(t *testing.T) {
	run(t, func(f *fixture) {
		ing, _ := f.createVault(namespace, "users", annsPassword)
		f.start()
		f.renameCopy(ing)
		f.hub.SetAdmission(nil)
		f.start()

		f.advance(routing.CopyLoadTime - time.Second)
		if name := f.wantPasswords(ing, annsPassword); name != "previous" {
			f.Errorf("the Route uses %s before proxies have had time to load it", name)
		}
		f.advance(2 * time.Minute)
		if f.wantPasswords(ing, annsPassword) == "previous" {
			f.Error("the Route still uses the previous copy")
		}
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 2)

		f.setCondition(ing, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
		f.advance(time.Minute)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)
	})
}

func TestRenamedCopyDoesNotDelayNewPasswords(t *testing.T) {
	run(t, func(f *fixture) {
		ing, secret := f.createVault(namespace, "users", annsPassword)
		f.start()
		f.renameCopy(ing)
		f.start()

		const changed = "ann:{PLAIN}changed\n"
		secret.Data["auth"] = []byte(changed)
		f.must(f.tenant.Update(f.Context(), secret))
		f.advance(time.Second)
		f.wantPasswords(ing, changed)
	})
}

func TestRenamedCopyOutlivesItsTLSSecret(t *testing.T) {
	run(t, func(f *fixture) {
		ing, secret := withTLS(newIngress("cart", "/")), f.newSecret()
		f.create(newService("web", 80), secret, ing)
		f.start()
		f.renameCopy(ing)
		f.remove(secret)
		f.start()

		f.advance(2 * routing.CopyLoadTime)
		if got := f.route(ing).Spec.VirtualHosts[0].Certificate; got != "previous" {
			f.Errorf("got the certificate %q, want the previous one", got)
		}
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)
	})
}
