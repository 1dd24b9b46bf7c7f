//go:build long

package agent_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/gateway-api/pkg/consts"
)

// laxKubernetes is a release that does not enforce the format int32 in CRDs. Kubernetes 1.36 does.
const laxKubernetes = "1.34.3"

// newLaxEnv returns a testEnv whose tenant cluster has the API server of laxKubernetes.
func newLaxEnv(t *testing.T) *testEnv {
	t.Parallel()
	download := exec.CommandContext(t.Context(), "../../hack/thirdparty/conda.sh",
		"kubernetes", laxKubernetes, "kubernetes-server", "kubernetes-node", "kubernetes-client")
	download.Stderr = os.Stderr
	programs, err := download.Output()
	kubetest.Must(t, err)

	pair := <-idleClusters
	t.Cleanup(func() { idleClusters <- pair })
	tenant := plane{apiServerBinary: filepath.Join(strings.TrimSpace(string(programs)), "kube-apiserver")}
	t.Cleanup(func() { kubetest.Must(t, tenant.stop()) })
	kubetest.Must(t, tenant.start(t.Context(), "lax", rbac.InstallTenant))
	return newTestEnvIn(t, clusters{hub: pair.hub, tenant: tenant})
}

// waitForForwarding waits until the hub has a Route for an HTTPRoute that forwards requests, or only refuses them.
func (w *releaseEnv) waitForForwarding(name string, want bool) {
	w.Helper()
	waitForOrigin(w.testEnv, &v1alpha1.RouteList{}, "HTTPRoute/"+name, "the Route of "+name, func(r *v1alpha1.Route) bool {
		return r != nil && len(r.Spec.VirtualHosts) > 0 && translate.ServesNothing(r.Spec.VirtualHosts) != want
	})
}

// checkRoutesChange checks that the agent follows the creation and deletion of a route.
func (w *releaseEnv) checkRoutesChange(name string) {
	w.Helper()
	route := w.add("v1", "HTTPRoute", w.namespace, name, routeToWeb)
	w.waitForForwarding(name, true)
	w.must(w.tenant.api.Delete(w.Context(), route))
	waitForOrigin(w.testEnv, &v1alpha1.RouteList{}, "HTTPRoute/"+name, "no Route", func(r *v1alpha1.Route) bool { return r == nil })
}

func jsonPatch(patch string) client.Patch { return client.RawPatch(types.JSONPatchType, []byte(patch)) }

func (w *releaseEnv) setMaxAge(route *unstructured.Unstructured, seconds string) {
	w.Helper()
	patch := `[{"op": "add", "path": "/spec/rules/0/filters", "value": [{"type": "CORS", "cors": {"maxAge": ` + seconds + `}}]}]`
	w.must(w.tenant.api.Patch(w.Context(), route, jsonPatch(patch)))
}

func TestUndecodableObjects(t *testing.T) {
	w := withRelease(withIngress(newLaxEnv(t)), consts.BundleVersion, "experimental")
	odd := w.add("v1", "HTTPRoute", w.namespace, "odd", routeToWeb)
	w.waitForForwarding("odd", true)

	t.Log("A served route gets a number that is too large, and so do two new routes.")
	w.setMaxAge(odd, "2147483648")
	w.add("v1", "HTTPRoute", "default", "foreign", `{parentRefs: [{name: foreign}], rules: [{filters: [{type: ExternalAuth,
		externalAuth: {protocol: HTTP, http: {}, backendRef: {name: a, port: 80}, forwardBody: {maxSize: 2147483648}}}]}]}`)
	rpc := w.add("v1", "GRPCRoute", w.namespace, "rpc", `{parentRefs: [{name: edge}], rules: [{filters: [{type: RequestMirror,
		requestMirror: {backendRef: {name: web, port: 80}, fraction: {numerator: 1, denominator: 2147483648}}}]}]}`)
	w.waitForForwarding("odd", false)
	w.waitForStatus(odd, "Accepted", "False", "UnsupportedValue")
	w.waitForStatus(rpc, "Accepted", "False", "UnsupportedValue")
	w.checkRoutesChange("first")

	t.Log("Another controller writes a time in lower case into the status of a Gateway and of a route.")
	const condition = `{"type": "Other", "status": "True", "reason": "Other", "message": "", "lastTransitionTime": "2026-01-02t03:04:05z"}`
	shared := w.add("v1", "HTTPRoute", w.namespace, "shared", routeToWeb)
	w.waitForStatus(shared, "Accepted", "True", "Accepted")
	w.stop()
	w.must(w.tenant.api.Status().Patch(t.Context(), w.gateway, jsonMerge(`{"status": {"conditions": [`+condition+`]}}`)))
	w.must(w.tenant.api.Status().Patch(t.Context(), shared, jsonMerge(`{"status": {"parents": [
		{"parentRef": {"name": "foreign"}, "controllerName": "example.com/other", "conditions": [`+condition+`]}]}}`)))

	t.Log("Control: an ordinary client can list none of the three kinds.")
	lists := []client.ObjectList{&gwv1.HTTPRouteList{}, &gwv1.GRPCRouteList{}, &gwv1.GatewayList{}}
	if slices.ContainsFunc(lists, func(list client.ObjectList) bool { return w.tenant.api.List(t.Context(), list) == nil }) {
		t.Fatal("a list has no undecodable object")
	}

	t.Log("The agent starts with all of these objects.")
	w.start()
	w.checkRoutesChange("second")
	w.waitForStatus(w.gateway, "Accepted", "True", "Accepted")
	w.waitForStatus(shared, "Accepted", "True", "Accepted")
	w.waitForStatus(shared, "Other", "True", "Other")
	w.waitForForwarding("shared", true)
	w.waitForForwarding("odd", false)

	t.Log("The route is served again with the largest number that fits.")
	w.setMaxAge(odd, "2147483647")
	w.waitForForwarding("odd", true)
	w.waitForStatus(odd, "Accepted", "True", "Accepted")

	t.Log("The command leave can clean up the remaining objects.")
	w.stop()
	cluster, err := install.Connect(t.Context(), w.tenant.RESTConfig())
	w.must(err)
	w.eventually("the cleanup", func(ctx context.Context) error { return leftovers.RemoveFromGateways(ctx, cluster, w.log) })
	w.start()
}
