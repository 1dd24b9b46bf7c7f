package agent_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	eventsv1 "k8s.io/api/events/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/cert"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const secretsRole = "fairlead-agent-secrets"

// waitFor reads obj until ok returns true.
func (w *testEnv) waitFor(p plane, obj client.Object, what string, ok func() bool) {
	w.Helper()
	w.eventually(what, func(ctx context.Context) error {
		if err := p.api.Get(ctx, client.ObjectKeyFromObject(obj), obj); err != nil || ok() {
			return err
		}
		return fmt.Errorf("got %+v", obj)
	})
}

func (w *testEnv) waitForGone(p plane, objects ...client.Object) {
	w.Helper()
	for _, obj := range objects {
		w.eventually(fmt.Sprintf("%T %s to be deleted", obj, obj.GetName()), func(ctx context.Context) error {
			return absent(p.api.Get(ctx, client.ObjectKeyFromObject(obj), obj))
		})
	}
}

// newIngressEnv returns a testEnv whose agent serves Ingresses with the class "web".
func newIngressEnv(t *testing.T) *testEnv { return withIngress(newTestEnv(t)) }

func withIngress(w *testEnv) *testEnv {
	w.stop()
	w.must(rbac.InstallIngress(w.Context(), w.tenant.RESTConfig()))
	// The other tests check that the agent works without these permissions.
	w.Cleanup(func() {
		for _, name := range []string{"fairlead-agent-ingress", secretsRole} {
			binding := &rbacv1.ClusterRoleBinding{ObjectMeta: metav1.ObjectMeta{Name: name}}
			w.must(client.IgnoreNotFound(w.tenant.api.Delete(context.Background(), binding)))
		}
	})
	w.createInHub(&v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}}})
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Spec.DefaultClass, t.Spec.Domain = "web", "lb.example.com" })
	w.ingress = true
	w.start()
	return w
}

// createIngress creates an Ingress for shop.example.com/NAME, and returns it with its future Route.
func (w *testEnv) createIngress(name, backend string) (*networkingv1.Ingress, *v1alpha1.Route) {
	rule := networkingv1.IngressRule{Host: "shop.example.com"}
	rule.HTTP = &networkingv1.HTTPIngressRuleValue{Paths: []networkingv1.HTTPIngressPath{{Path: "/" + name, PathType: ptr.To(networkingv1.PathTypePrefix),
		Backend: networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: backend, Port: networkingv1.ServiceBackendPort{Name: "http"}}}}}}
	ing := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: w.namespace, Name: name}, Spec: networkingv1.IngressSpec{IngressClassName: ptr.To("fairlead"),
		Rules: []networkingv1.IngressRule{rule}, TLS: []networkingv1.IngressTLS{{Hosts: []string{rule.Host}, SecretName: "tls"}}}}
	w.must(w.tenant.api.Create(w.Context(), ing))
	return ing, &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: hubname.IngressRoute(client.ObjectKeyFromObject(ing))}}
}

func (w *testEnv) waitForIngressEvent(name, reason, note string) {
	w.Helper()
	w.eventually("event "+reason+" on Ingress "+name, func(ctx context.Context) error {
		list := &eventsv1.EventList{}
		if err := w.tenant.api.List(ctx, list, client.InNamespace(w.namespace)); err != nil || slices.ContainsFunc(list.Items, func(e eventsv1.Event) bool {
			return e.Regarding.Name == name && e.Reason == reason && strings.Contains(e.Note, note)
		}) {
			return err
		}
		return fmt.Errorf("got %+v", list.Items)
	})
}

// exhaustNodePorts creates Services until no node port is free. The number of free ports cannot be
// computed from the existing Services, because the API server can leak ports in failed updates.
func (w *testEnv) exhaustNodePorts() {
	for size := int32(64); size > 0; {
		s := &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: w.namespace, GenerateName: "greedy-"}, Spec: v1.ServiceSpec{Type: v1.ServiceTypeNodePort}}
		for i := range size {
			s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: fmt.Sprint("p", i), Port: i + 1})
		}
		if err := w.tenant.api.Create(w.Context(), s); err != nil && strings.Contains(err.Error(), "range is full") {
			size /= 2
		} else {
			w.must(err)
		}
	}
}

func TestUnusableBackendAffectsOnlyItsIngress(t *testing.T) {
	w := newIngressEnv(t)
	clusterIP := func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeClusterIP }
	w.create("grpc", clusterIP, func(s *v1.Service) { s.Spec.Ports[0].AppProtocol = ptr.To("kubernetes.io/h2c") })
	w.create("late", clusterIP)
	w.create("external", func(s *v1.Service) { s.Spec.Type, s.Spec.ExternalName = v1.ServiceTypeExternalName, "absent.other.svc" })
	first, route := w.createIngress("first", "grpc")
	w.waitFor(w.hub, route, "a backend", func() bool { return len(route.Spec.Backends) == 1 })
	port, created := route.Spec.Backends[0].Port, []client.Object{first}
	w.exhaustNodePorts()

	for _, c := range []struct{ backend, reason, note string }{
		{"late", routing.ReasonCompanionFailed, "range is full"},
		{"external", feedback.ReasonInvalidBackend, "Service other/absent does not exist"},
	} {
		ing, route := w.createIngress(c.backend, c.backend)
		w.waitForIngressEvent(ing.Name, c.reason, c.note)
		w.waitFor(w.hub, route, "a rule without a backend", func() bool { return route.Spec.VirtualHosts[0].Rules[0].Backend == "" })
		created = append(created, ing)
	}
	second, secondRoute := w.createIngress("second", "grpc")
	for _, r := range []*v1alpha1.Route{secondRoute, route} {
		w.waitFor(w.hub, r, "HTTP/2 to the existing node port", func() bool {
			return len(r.Spec.Backends) == 1 && r.Spec.Backends[0].Port == port && r.Spec.Backends[0].Protocol == v1alpha1.BackendHTTP2
		})
	}
	w.must(w.tenant.api.DeleteAllOf(t.Context(), first.DeepCopy(), client.InNamespace(w.namespace)))
	w.waitForGone(w.tenant, append(created, second)...)
}

func TestAgentReadsSecretsOnlyInListedNamespaces(t *testing.T) {
	w := newIngressEnv(t)
	w.stop()
	binding := &rbacv1.ClusterRoleBinding{}
	w.must(w.tenant.api.Get(t.Context(), client.ObjectKey{Name: secretsRole}, binding))
	w.must(w.tenant.api.Delete(t.Context(), binding))

	chain, key, err := cert.GenerateSelfSignedCertKey("shop.example.com", nil, nil)
	w.must(err)
	secret := &v1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: w.namespace, Name: "tls"},
		Data:       map[string][]byte{v1.TLSCertKey: chain, v1.TLSPrivateKeyKey: key},
	}
	w.must(w.tenant.api.Create(t.Context(), secret))
	w.must(w.tenant.api.Create(t.Context(), &rbacv1.RoleBinding{
		ObjectMeta: metav1.ObjectMeta{Namespace: w.namespace, Name: secretsRole},
		RoleRef:    binding.RoleRef,
		Subjects:   binding.Subjects,
	}))

	t.Log("The agent starts although a listed namespace has no RoleBinding.")
	w.secretNamespaces = []string{"unbound"}
	w.start()
	ing, route := w.createIngress("shop", "web")
	w.waitForIngressEvent(ing.Name, feedback.ReasonSecretNotAllowed, "secretNamespaces")
	w.waitFor(w.hub, route, "no certificate", func() bool { return route.Spec.VirtualHosts[0].Certificate == "" })

	w.stop()
	w.secretNamespaces = []string{"unbound", w.namespace}
	w.start()
	w.waitFor(w.hub, route, "a certificate", func() bool { return route.Spec.VirtualHosts[0].Certificate != "" })

	w.must(w.tenant.api.Delete(t.Context(), ing))
	w.waitForGone(w.tenant, ing)
}

func TestIngressKeepsAddressOfOtherController(t *testing.T) {
	w, ctx := newIngressEnv(t), t.Context()
	moved, _ := w.createIngress("moved", "web")
	cleaned, cleanedRoute := w.createIngress("cleaned", "web")
	status := client.RawPatch(types.MergePatchType, []byte(`{"status":{"loadBalancer":{"ingress":[{"ip":"10.9.0.1"}]}}}`))
	for _, ing := range []*networkingv1.Ingress{moved, cleaned} {
		w.must(w.tenant.api.Status().Patch(ctx, ing, status, client.FieldOwner("other")))
		w.waitFor(w.tenant, ing, "the finalizer", func() bool { return len(ing.Finalizers) == 1 })
	}
	w.waitFor(w.hub, cleanedRoute, "a Route", func() bool { return true })

	w.must(w.tenant.api.Patch(ctx, moved, client.RawPatch(types.MergePatchType, []byte(`{"spec":{"ingressClassName":"other"}}`))))
	w.waitFor(w.tenant, moved, "the release", func() bool { return len(moved.Finalizers) == 0 })
	w.stop()
	w.must(leftovers.RemoveFromIngresses(ctx, w.tenant.api, w.log))
	w.waitFor(w.tenant, cleaned, "the cleanup", func() bool { return len(cleaned.Finalizers) == 0 })

	for _, ing := range []*networkingv1.Ingress{moved, cleaned} {
		if len(ing.Status.LoadBalancer.Ingress) != 1 {
			t.Errorf("Ingress %s lost the other controller's address", ing.Name)
		}
		w.must(w.tenant.api.Delete(ctx, ing))
	}
}

func TestIngressLifecycle(t *testing.T) {
	w, ctx := newIngressEnv(t), t.Context()
	const address = "192.0.2.80"
	local := func(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: w.namespace, Name: name} }
	inHub := func(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: w.hubNamespace, Name: name} }
	key := func(name string) types.NamespacedName {
		return types.NamespacedName{Namespace: w.namespace, Name: name}
	}
	patch := func(obj client.Object, merge string) {
		t.Helper()
		w.must(w.tenant.api.Patch(ctx, obj, client.RawPatch(types.MergePatchType, []byte(merge))))
	}
	program := func(r *v1alpha1.Route) {
		old := r.DeepCopy()
		r.Status = v1alpha1.RouteStatus{Addresses: []string{address}, Conditions: []metav1.Condition{{Type: clusterv1.ConditionProgrammed,
			Status: metav1.ConditionTrue, Reason: clusterv1.ReasonProgrammed, ObservedGeneration: r.Generation, LastTransitionTime: metav1.Now()}}}
		w.must(w.hub.api.Status().Patch(ctx, r, client.MergeFrom(old)))
	}

	t.Log("The address is published although the Service and the Secret are missing.")
	shop, route := w.createIngress("shop", "web")
	balancer := &clusterv1.LoadBalancer{ObjectMeta: inHub("ingress-web")}
	w.waitFor(w.hub, route, "a Route", func() bool {
		return slices.Equal(route.Spec.VirtualHosts[1].Hostnames, []string{"shop.lb.example.com"})
	})
	w.waitFor(w.hub, balancer, "a LoadBalancer", func() bool {
		return len(balancer.Spec.Ports) == 2 && balancer.Spec.IPFamilyPolicy == clusterv1.PreferDualStack && route.Spec.LoadBalancer == balancer.Name
	})
	program(route)
	w.waitFor(w.tenant, shop, "the address", func() bool { return len(shop.Status.LoadBalancer.Ingress) == 1 })
	for _, reason := range []string{feedback.ReasonInvalidBackend, feedback.ReasonInvalidCertificate} {
		w.waitForIngressEvent("shop", reason, "")
	}

	t.Log("Two Ingresses share the companion of a headless Service without a selector.")
	slice := &discoveryv1.EndpointSlice{ObjectMeta: local("web"), AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.1.0.1"}}}, Ports: []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](8080)}}}
	slice.Labels = map[string]string{discoveryv1.LabelServiceName: "web"}
	w.must(w.tenant.api.Create(ctx, slice))
	w.create("web", func(s *v1.Service) { s.Spec.Type, s.Spec.ClusterIP = v1.ServiceTypeClusterIP, v1.ClusterIPNone })
	blog, blogRoute := w.createIngress("blog", "web")
	w.waitFor(w.hub, route, "a backend", func() bool { return len(route.Spec.Backends) == 1 })
	w.waitFor(w.hub, blogRoute, "the same backend", func() bool {
		return len(blogRoute.Spec.Backends) == 1 && blogRoute.Spec.Backends[0].Port == route.Spec.Backends[0].Port
	})
	program(route)
	w.waitForIngressEvent("shop", clusterv1.ReasonProgrammed, "")
	patch(slice, `{"endpoints":[{"addresses":["10.1.0.2"]}]}`)
	companion := &v1.Service{}
	w.eventually("a copy of the EndpointSlice", func(ctx context.Context) error {
		list := &discoveryv1.EndpointSliceList{}
		if err := w.tenant.api.List(ctx, list, client.InNamespace(w.namespace), client.HasLabels{v1alpha1.LabelCompanionOf}); err != nil || len(list.Items) != 1 || list.Items[0].Endpoints[0].Addresses[0] != "10.1.0.2" {
			return fmt.Errorf("got %+v, error %v", list.Items, err)
		}
		companion.ObjectMeta = local(list.Items[0].Labels[discoveryv1.LabelServiceName])
		return nil
	})
	w.waitFor(w.tenant, companion, "two owners", func() bool {
		return len(companion.OwnerReferences) == 2 && companion.Spec.Ports[0].NodePort == route.Spec.Backends[0].Port
	})

	t.Log("A certificate is copied, rotated in place, and kept when its Secret is deleted.")
	secret, certificate := &v1.Secret{ObjectMeta: local("tls"), Type: v1.SecretTypeTLS}, &v1alpha1.RouteCertificate{ObjectMeta: inHub(hubname.IngressCertificate(key("tls")))}
	for _, write := range []func() error{func() error { return w.tenant.api.Create(ctx, secret) }, func() error { return w.tenant.api.Update(ctx, secret) }} {
		chain, private, err := cert.GenerateSelfSignedCertKey("shop.example.com", nil, nil)
		w.must(err)
		secret.Data = map[string][]byte{v1.TLSCertKey: chain, v1.TLSPrivateKeyKey: private}
		w.must(write())
		w.waitFor(w.hub, certificate, "the certificate", func() bool { return certificate.Spec.Certificate == string(chain) })
	}
	w.must(w.tenant.api.Delete(ctx, secret))

	t.Log("An Ingress that moves to another class is released.")
	w.waitFor(w.tenant, blog, "the address", func() bool {
		// The certificate may still change the Route, and only its current generation counts.
		w.must(w.hub.api.Get(ctx, client.ObjectKeyFromObject(blogRoute), blogRoute))
		program(blogRoute)
		return len(blog.Status.LoadBalancer.Ingress) == 1
	})
	patch(blog, `{"spec":{"ingressClassName":"other"}}`)
	w.waitFor(w.tenant, blog, "the release", func() bool { return len(blog.Finalizers)+len(blog.Status.LoadBalancer.Ingress) == 0 })
	w.waitForGone(w.hub, blogRoute)

	t.Log("The companion stays until the switch to Pods is programmed.")
	patch(shop, `{"metadata":{"annotations":{"fairlead.dev/target-type":"Pod"}}}`)
	w.waitFor(w.hub, route, "Pod targets", func() bool {
		return route.Spec.Backends[0].Port == 8080 && route.Spec.VirtualHosts[0].Rules[0].RedirectToHTTPS
	})
	pods := &v1alpha1.TargetGroup{ObjectMeta: inHub(route.Spec.Backends[0].Selector[v1alpha1.LabelPods] + "-0")}
	w.waitFor(w.hub, pods, "a Pod", func() bool { return len(pods.Spec.Targets) == 1 })
	w.waitFor(w.tenant, companion, "one owner", func() bool { return len(companion.OwnerReferences) == 1 })
	program(route)
	w.waitForGone(w.tenant, companion)

	t.Log("A lost LoadBalancer requests its address again, and nothing else is written.")
	w.stop()
	w.must(w.hub.api.Delete(ctx, balancer))
	w.waitForGone(w.hub, balancer)
	counter := w.countWrites()
	w.start()
	w.waitFor(w.hub, balancer, "the published address", func() bool { return slices.Equal(balancer.Spec.PublishedAddresses, []string{address}) })
	time.Sleep(time.Second) // Leave time for unwanted writes.
	for _, write := range counter.writes() {
		if write.Resource == "routes" || write.Resource == "routecertificates" || write.Resource == "ingresses" || write.Name == pods.Name {
			t.Errorf("unexpected write: %+v", write)
		}
	}

	t.Log("An Ingress is closed if the hub rejects its new source ranges.")
	w.must(w.hub.api.Get(ctx, client.ObjectKeyFromObject(route), route))
	w.rejectRestrictedRoutes(route)
	patch(shop, `{"metadata":{"annotations":{"nginx.ingress.kubernetes.io/allowlist-source-range":"10.0.0.0/8"}}}`)
	w.waitFor(w.hub, route, "no backends", func() bool { return len(route.Spec.Backends) == 0 })

	t.Log("Deleting the last Ingress removes everything.")
	w.must(w.tenant.api.Delete(ctx, shop))
	w.waitForGone(w.tenant, shop)
	w.waitForGone(w.hub, route, pods, certificate, balancer)

	t.Log("Cleanup unblocks a deletion without the agent.")
	last, _ := w.createIngress("last", "web")
	w.waitFor(w.tenant, last, "the finalizer", func() bool { return len(last.Finalizers) == 1 })
	w.stop()
	w.must(errors.Join(w.tenant.api.Delete(ctx, last), leftovers.RemoveFromIngresses(ctx, w.tenant.api, w.log)))
	w.waitForGone(w.tenant, last)
}

// rejectRestrictedRoutes makes the hub reject source ranges in route.
func (w *testEnv) rejectRestrictedRoutes(route *v1alpha1.Route) {
	name := metav1.ObjectMeta{Name: w.hubNamespace}
	w.createInHub(&admissionv1.ValidatingAdmissionPolicy{ObjectMeta: name, Spec: admissionv1.ValidatingAdmissionPolicySpec{
		MatchConstraints: &admissionv1.MatchResources{ResourceRules: []admissionv1.NamedRuleWithOperations{{ResourceNames: []string{route.Name}, RuleWithOperations: admissionv1.RuleWithOperations{
			Operations: []admissionv1.OperationType{admissionv1.Update},
			Rule:       admissionv1.Rule{APIGroups: []string{v1alpha1.GroupVersion.Group}, APIVersions: []string{"*"}, Resources: []string{"routes"}},
		}}}},
		Validations: []admissionv1.Validation{{Expression: "!has(object.spec.virtualHosts[0].rules[0].sourceRanges)"}},
	}})
	w.createInHub(&admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: name, Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{
		PolicyName: name.Name, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny},
	}})
	w.eventually("the policy to take effect", func(ctx context.Context) error {
		restricted := route.DeepCopy()
		restricted.Spec.VirtualHosts[0].Rules[0].SourceRanges = []string{"10.0.0.0/8"}
		if err := w.hub.api.Patch(ctx, restricted, client.MergeFrom(route), client.DryRunAll); !apierrors.IsInvalid(err) {
			return fmt.Errorf("got error %v", err)
		}
		return nil
	})
}
