package agent_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// createWithNewerCRD adds the field spec.future to a CRD of the tenant cluster, and creates an object that uses it.
// It restarts the agent as a rollback would, because a watch keeps pruning with the old CRD for a few seconds.
func (w *testEnv) createWithNewerCRD(crd, manifest string) *unstructured.Unstructured {
	w.Helper()
	w.stop()
	defer w.start()
	kubetest.AddFutureField(w, w.tenant.api, crd)

	o := kubetest.Parse(w, manifest)
	w.eventually("the API server to accept the field", func(ctx context.Context) error {
		return w.tenant.api.Create(ctx, o, client.FieldValidation("Strict"))
	})
	w.Cleanup(func() { w.must(kubetest.DeleteInUse(context.Background(), w.tenant.api, o)) })
	return o
}

func (w *testEnv) removeFutureField(o client.Object) {
	w.must(w.tenant.api.Patch(w.Context(), o, client.RawPatch(types.MergePatchType, []byte(`{"spec": {"future": null}}`))))
}

func forwards(r *v1alpha1.Route) bool {
	return r != nil && slices.ContainsFunc(r.Spec.VirtualHosts, func(host v1alpha1.VirtualHost) bool {
		return slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return rule.Backend != "" })
	})
}

func isClosed(r *v1alpha1.Route) bool { return r != nil && !forwards(r) }

func (w *testEnv) waitForRouteOf(origin, what string, ok func(*v1alpha1.Route) bool) {
	w.Helper()
	waitForOrigin(w, &v1alpha1.RouteList{}, origin, what, ok)
}

func TestUnknownSettingInClassParametersClosesIngress(t *testing.T) {
	w := newIngressEnv(t)
	w.create("web")
	w.createIngress("shop", "web")
	w.waitForRouteOf("Ingress/shop", "an open Ingress", forwards)

	parameters := w.createWithNewerCRD("ingressclassparameters.ingress.fairlead.dev",
		"{apiVersion: ingress.fairlead.dev/v1alpha1, kind: IngressClassParameters, metadata: {name: fairlead}, spec: {future: true}}")
	w.waitForRouteOf("Ingress/shop", "a closed Ingress", isClosed)
	w.waitForIngressEvent("shop", feedback.ReasonInvalidIngressClass, "lacks the setting spec.future; upgrade the agent")

	w.removeFutureField(parameters)
	w.waitForRouteOf("Ingress/shop", "an Ingress that is open again", forwards)
}

// checkUnknownPolicySettingClosesRoute is a step of TestGateway, which provides the HTTPRoute "shop".
func (w *testEnv) checkUnknownPolicySettingClosesRoute() {
	w.waitForRouteOf("HTTPRoute/shop", "an open route", forwards)

	policy := w.createWithNewerCRD("routepolicies.gateway.fairlead.dev", fmt.Sprintf(`{apiVersion: gateway.fairlead.dev/v1alpha1, kind: RoutePolicy,
		metadata: {name: shop, namespace: %s}, spec: {future: true, targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: shop}]}}`, w.namespace))
	w.waitForRouteOf("HTTPRoute/shop", "a closed route", isClosed)
	typed := &policyv1.RoutePolicy{}
	typed.Namespace, typed.Name = policy.GetNamespace(), policy.GetName()
	w.waitFor(w.tenant, typed, "the policy to name the agent", func() bool { return strings.Contains(fmt.Sprint(typed.Status), "upgrade the agent") })

	w.removeFutureField(policy)
	w.waitForRouteOf("HTTPRoute/shop", "a route that is open again", forwards)
}
