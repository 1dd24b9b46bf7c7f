//go:build long

package agent_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/gateway-api/pkg/consts"
)

func TestGatewayAPIReleases(t *testing.T) {
	for _, release := range []string{"v1.3.0", "v1.4.1", "v1.5.1", "v1.6.3"} {
		t.Run(strings.ReplaceAll(release, ".", "-"), func(t *testing.T) {
			w := newReleaseEnv(t, release, "standard")
			w.checkStandardKinds()

			w.applyCRDs(release, "experimental")
			w.checkExperimentalKinds()
		})
	}
}

func TestGatewayAPIIsRefusedUntilUpgraded(t *testing.T) {
	w := newReleaseEnv(t, "v1.1.0", "experimental")
	w.waitForStatus(w.class, "SupportedVersion", "False", "UnsupportedVersion")
	w.waitForStatus(w.class, "Accepted", "False", "UnsupportedVersion")
	w.waitForStatus(w.gateway, "Accepted", "False", "UnsupportedVersion")

	w.waitForPublished("web")
	_, route := w.createIngress("shop", "web")
	w.waitFor(w.hub, route, "the Ingress's backend", func() bool { return len(route.Spec.Backends) == 1 })

	w.applyCRDs("v1.2.1", "experimental")
	w.checkStandardKinds()
}

func TestGatewayAPIChangesWhileAgentRuns(t *testing.T) {
	w := newReleaseEnv(t, "v1.2.1", "experimental")
	w.waitForFeatures("TCPRoute", "ListenerSet")

	crd := kubetest.Parse(w, `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
		metadata: {name: udproutes.gateway.networking.k8s.io}}`)
	w.must(w.tenant.api.Delete(t.Context(), crd))
	w.waitForFeatures("TCPRoute", "UDPRoute")

	// This release has UDPRoutes again, and no longer serves the version in which the agent watches TCPRoutes.
	w.applyCRDs(consts.BundleVersion, "standard")
	w.waitForFeatures("ListenerSet", "Mesh")
	for _, kind := range []string{"TCPRoute", "UDPRoute"} {
		w.waitForStatus(w.add("v1", kind, w.namespace, "web", routeToWeb), "Accepted", "True", "Accepted")
	}
}

func TestNewestGatewayAPI(t *testing.T) {
	const newest = consts.BundleVersion
	w := newReleaseEnv(t, newest, "standard")
	w.checkStandardKinds()
	w.waitForFeatures("HTTPRouteRetryCodes", "Mesh")

	w.applyCRDs(newest, "experimental")
	w.add("v1", "HTTPRoute", w.namespace, "cart", `{parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}]}`)
	waitForForwarding := func(want bool) {
		waitForOrigin(w.testEnv, &v1alpha1.RouteList{}, "HTTPRoute/cart", fmt.Sprint("forwarding ", want), func(r *v1alpha1.Route) bool {
			return want == (r != nil && !translate.ServesNothing(r.Spec.VirtualHosts))
		})
	}
	waitForForwarding(true)

	// Fairlead implements neither field, and ignoring one would admit clients that the owner has excluded.
	const requireLogin = `[{"op": "add", "path": "/spec/listeners/0/filters", "value": {"requests": [
		{"type": "ExternalAuth", "externalAuth": {"protocol": "HTTP", "http": {}, "backendRef": {"name": "login", "port": 80}}}]}}]`
	w.eventually("a filter on the listener", func(ctx context.Context) error {
		return w.tenant.api.Patch(ctx, w.gateway, client.RawPatch(types.JSONPatchType, []byte(requireLogin)), client.FieldValidation("Strict"))
	})
	w.waitForStatus(w.gateway, "Accepted", "False", "UnsupportedValue")
	waitForForwarding(false)

	internal := w.add("v1", "Gateway", w.namespace, "internal", `{gatewayClassName: fairlead,
		addresses: [{routability: Cluster}], listeners: [{name: http, protocol: HTTP, port: 80}]}`)
	w.waitForStatus(internal, "Accepted", "False", "Invalid")
}

// For about a second after a CRD has changed, open watches still deliver objects without its new fields.
func TestFieldSetRightAfterCRDUpgradeIsNotIgnored(t *testing.T) {
	w := newReleaseEnv(t, consts.BundleVersion, "standard")
	route := w.add("v1", "HTTPRoute", w.namespace, "cart", routeToWeb)

	for _, o := range []*unstructured.Unstructured{route, w.gateway} {
		w.waitForStatus(o, "Accepted", "True", "Accepted")
	}
	for _, o := range []*unstructured.Unstructured{route, w.gateway} {
		crd := &unstructured.Unstructured{}
		crd.SetGroupVersionKind(gatewayapi.CRDKind())
		crd.SetName(strings.ToLower(o.GetKind()) + "s." + gwv1.GroupName)
		const addField = `[{"op": "add", "value": {"type": "string"},
			"path": "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/allowedClients"}]`
		w.must(w.tenant.api.Patch(t.Context(), crd, client.RawPatch(types.JSONPatchType, []byte(addField))))

		restrict := client.RawPatch(types.MergePatchType, []byte(`{"spec": {"allowedClients": "staff"}}`))
		w.eventually("the new field to be stored", func(ctx context.Context) error {
			return w.tenant.api.Patch(ctx, o, restrict, client.FieldValidation("Strict"))
		})
		w.waitFor(w.tenant, o, o.GetKind()+" to be refused", func() bool {
			return strings.Contains(fmt.Sprint(o.Object["status"]), "field spec.allowedClients of "+o.GetKind())
		})
	}
}
