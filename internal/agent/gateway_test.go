package agent_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// createGatewayObject creates an object in the test's namespace, and decodes it into obj.
func (w *testEnv) createGatewayObject(obj client.Object, kind, name, spec string) {
	w.Helper()
	u := kubetest.Parse(w, fmt.Sprintf("{apiVersion: gateway.networking.k8s.io/v1, kind: %s, metadata: {name: %s, namespace: %s}, spec: %s}", kind, name, w.namespace, spec))
	w.must(w.tenant.api.Create(w.Context(), u))
	w.Cleanup(func() { w.must(client.IgnoreNotFound(w.tenant.api.Delete(context.Background(), u))) })
	w.must(runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, obj))
}

// waitForOrigin waits until the hub object for a tenant object satisfies ok, which gets nil if there is none.
func waitForOrigin[T client.Object](w *testEnv, list client.ObjectList, origin, what string, ok func(T) bool) {
	w.Helper()
	w.eventually(what, func(ctx context.Context) error {
		var found T
		if err := w.hub.api.List(ctx, list, client.InNamespace(w.hubNamespace)); err != nil {
			return err
		}
		w.must(meta.EachListItem(list, func(o runtime.Object) error {
			if o := o.(T); o.GetAnnotations()[v1alpha1.AnnotationOrigin] == strings.Replace(origin, "/", "/"+w.namespace+"/", 1) && o.GetDeletionTimestamp() == nil {
				found = o
			}
			return nil
		}))
		if !ok(found) {
			return fmt.Errorf("got %+v", found)
		}
		return nil
	})
}

// TestGateway covers what the conformance suite does not. No other test in this package may install
// Gateway API: tests reuse their clusters, and this one needs an agent that started without it.
func TestGateway(t *testing.T) {
	w, ctx := newIngressEnv(t), t.Context()
	w.must(testkit.InstallGatewayAPI(ctx, w.tenant.RESTConfig()))
	w.create("web")
	const listeners = `{gatewayClassName: fairlead, listeners: [{name: http, protocol: HTTP, port: 80}]}`
	class, gateway, route := &gwv1.GatewayClass{}, &gwv1.Gateway{}, &gwv1.HTTPRoute{}
	w.createGatewayObject(class, "GatewayClass", "fairlead", `{controllerName: fairlead.dev/gateway}`)
	w.createGatewayObject(gateway, "Gateway", "edge", listeners)
	waitForLoadBalancer := func(what string, ok func(*clusterv1.LoadBalancer) bool) {
		t.Helper()
		waitForOrigin(w, &clusterv1.LoadBalancerList{}, "Gateway/edge", what, ok)
	}
	open := func(l *clusterv1.LoadBalancer) bool {
		return l != nil && len(l.Spec.Ports) == 1 && l.Annotations[v1alpha1.AnnotationRetainUntil] == ""
	}
	closed := func(l *clusterv1.LoadBalancer) bool { return l != nil && len(l.Spec.Ports) == 0 }

	// The conformance suite skips the tests of any feature that is not listed.
	const standardFeatures = 47
	w.waitFor(w.tenant, class, "all features of the standard channel", func() bool {
		return len(class.Status.SupportedFeatures) == standardFeatures &&
			meta.IsStatusConditionTrue(class.Status.Conditions, "SupportedVersion")
	})

	// An unsupported filter fails its requests, and an invalid match drops only its rule.
	w.createGatewayObject(route, "HTTPRoute", "shop", `{parentRefs: [{name: edge}, {name: foreign}], rules: [
		{matches: [{path: {value: /admin}}], filters: [{type: ExtensionRef, extensionRef: {group: example.com, kind: Login, name: a}}], backendRefs: [{name: web, port: 80}]},
		{matches: [{path: {type: RegularExpression, value: "/(?!a)"}}], backendRefs: [{name: web, port: 80}]},
		{backendRefs: [{name: web, port: 80}]}]}`)
	waitForOrigin(w, &v1alpha1.RouteList{}, "HTTPRoute/shop", "a failing and a working rule", func(r *v1alpha1.Route) bool {
		if r == nil || len(r.Spec.VirtualHosts[0].Rules) != 2 {
			return false
		}
		admin, other := r.Spec.VirtualHosts[0].Rules[0], r.Spec.VirtualHosts[0].Rules[1]
		return admin.Path.Value == "/admin" && admin.Backend == "" && admin.Split[0].Backend == "" && other.Backend != ""
	})
	w.waitFor(w.tenant, route, "PartiallyInvalid", func() bool {
		return len(route.Status.Parents) == 1 && meta.IsStatusConditionTrue(route.Status.Parents[0].Conditions, "PartiallyInvalid") &&
			meta.IsStatusConditionTrue(route.Status.Parents[0].Conditions, "Accepted") && meta.IsStatusConditionFalse(route.Status.Parents[0].Conditions, "ResolvedRefs")
	})
	w.must(w.tenant.api.Status().Patch(ctx, route, client.RawPatch(types.JSONPatchType, []byte(`[{"op": "add", "path": "/status/parents/-", "value": {
		"parentRef": {"name": "foreign"}, "controllerName": "example.com/other",
		"conditions": [{"type": "Accepted", "status": "True", "reason": "Accepted", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}}]`))))

	// A restriction that cannot be enforced closes the Gateway.
	annotate := func(key, value string) {
		w.must(w.tenant.api.Patch(ctx, gateway, client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"metadata": {"annotations": {%q: %q}}}`, key, value))))
	}
	for _, c := range [][3]string{{"service.beta.kubernetes.io/load-balancer-source-ranges", "10.0.0.0/33", "10.0.0.0/8"}, {"fairlead.dev/internal", "true", "false"}} {
		annotate(c[0], c[1])
		waitForLoadBalancer("no ports", closed)
		w.waitFor(w.tenant, gateway, "Accepted to be false", func() bool { return meta.IsStatusConditionFalse(gateway.Status.Conditions, "Accepted") })
		annotate(c[0], c[2])
		waitForLoadBalancer("restricted ports", func(l *clusterv1.LoadBalancer) bool {
			return open(l) && slices.Equal(l.Spec.SourceRanges, []string{"10.0.0.0/8"})
		})
	}

	// Deleting the class changes nothing, even if the restriction came from there.
	const ranges = "service.beta.kubernetes.io/load-balancer-source-ranges"
	w.must(w.tenant.api.Patch(ctx, class, client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"metadata": {"annotations": {%q: "192.0.2.0/24"}}}`, ranges))))
	w.must(w.tenant.api.Patch(ctx, gateway, client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"metadata": {"annotations": {%q: null}}}`, ranges))))
	restricted := func(port int32) func(*clusterv1.LoadBalancer) bool {
		return func(l *clusterv1.LoadBalancer) bool {
			return open(l) && l.Spec.Ports[0].Port == port && slices.Equal(l.Spec.SourceRanges, []string{"192.0.2.0/24"})
		}
	}
	waitForLoadBalancer("the class's ranges", restricted(80))
	w.must(w.tenant.api.Delete(ctx, class))
	w.must(w.tenant.api.Patch(ctx, gateway, client.RawPatch(types.JSONPatchType, []byte(`[{"op": "replace", "path": "/spec/listeners/0/port", "value": 81}]`))))
	waitForLoadBalancer("the same ranges on another port", restricted(81))
	w.createGatewayObject(class, "GatewayClass", "fairlead", `{controllerName: fairlead.dev/gateway}`)

	// A Gateway that vanishes unobserved keeps its address, but serves nothing.
	w.stop()
	w.must(w.tenant.api.Delete(ctx, gateway))
	w.start()
	waitForLoadBalancer("a retained address", func(l *clusterv1.LoadBalancer) bool {
		return closed(l) && l.Annotations[v1alpha1.AnnotationRetainUntil] != ""
	})
	waitForOrigin(w, &v1alpha1.RouteList{}, "HTTPRoute/shop", "no Route", func(r *v1alpha1.Route) bool { return r == nil })
	w.waitFor(w.tenant, route, "only the other controller's status", func() bool {
		return len(route.Status.Parents) == 1 && route.Status.Parents[0].ControllerName == "example.com/other"
	})
	w.createGatewayObject(gateway, "Gateway", "edge", listeners)
	waitForLoadBalancer("ports", open)

	w.checkUnknownPolicySettingClosesRoute()

	w.must(w.tenant.api.Delete(ctx, &gwv1.Gateway{ObjectMeta: metav1.ObjectMeta{Namespace: w.namespace, Name: "edge"}}))
	waitForLoadBalancer("no LoadBalancer", func(l *clusterv1.LoadBalancer) bool { return l == nil })
}
