package agent_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// pruningDetector fails a test if the API server drops a field of a status, which the agent would then
// write in every pass.
type pruningDetector struct {
	t    testing.TB
	next http.RoundTripper
}

func (d pruningDetector) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := d.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	for _, warning := range response.Header.Values("Warning") {
		if strings.Contains(warning, `unknown field \"status.`) {
			d.t.Errorf("%s %s: %s", r.Method, r.URL.Path, warning)
		}
	}
	return response, nil
}

// releaseEnv has the CRDs of one Gateway API release, the Service "web" and the Gateway "edge".
type releaseEnv struct {
	*testEnv
	class, gateway *unstructured.Unstructured
}

func newReleaseEnv(t *testing.T, release, channel string) *releaseEnv {
	return withRelease(newIngressEnv(t), release, channel)
}

func withRelease(env *testEnv, release, channel string) *releaseEnv {
	w := &releaseEnv{testEnv: env}
	w.stop()
	w.removeCRDs()
	w.Cleanup(w.removeCRDs)
	w.applyCRDs(release, channel)
	w.agentTenant.Wrap(func(next http.RoundTripper) http.RoundTripper { return pruningDetector{w, next} })
	w.start()

	w.create("web")
	w.class = w.add("v1", "GatewayClass", "", "fairlead", `{controllerName: fairlead.dev/gateway}`)
	w.gateway = w.add("v1", "Gateway", w.namespace, "edge", `{gatewayClassName: fairlead, listeners: [
		{name: http, protocol: HTTP, port: 80}, {name: tls, protocol: TLS, port: 443, tls: {mode: Passthrough}},
		{name: tcp, protocol: TCP, port: 5432}, {name: udp, protocol: UDP, port: 53}]}`)
	return w
}

func (w *releaseEnv) applyCRDs(release, channel string) {
	w.Helper()
	// The API server may still enforce the admission policy that removeCRDs has unbound.
	w.eventually("the CRDs of "+release, func(ctx context.Context) error {
		return testkit.ApplyGatewayAPI(ctx, w.tenant.RESTConfig(), release, channel)
	})
}

// removeCRDs also disables the admission policy with which recent releases forbid older ones.
func (w *releaseEnv) removeCRDs() {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	binding := &admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: metav1.ObjectMeta{Name: "safe-upgrades." + gwv1.GroupName}}
	w.must(client.IgnoreNotFound(w.tenant.api.Delete(ctx, binding)))

	w.must(poll.Until(ctx, 200*time.Millisecond, "the CRDs to be deleted", func(ctx context.Context) error {
		crds := &unstructured.UnstructuredList{}
		crds.SetAPIVersion("apiextensions.k8s.io/v1")
		crds.SetKind("CustomResourceDefinitionList")
		if err := w.tenant.api.List(ctx, crds); err != nil {
			return err
		}
		var remaining error
		for _, crd := range crds.Items {
			if !strings.HasSuffix(crd.GetName(), "."+gwv1.GroupName) {
				continue
			}
			remaining = fmt.Errorf("%s exists", crd.GetName())
			if crd.GetDeletionTimestamp() != nil {
				continue
			}
			if err := w.tenant.api.Delete(ctx, &crd); err != nil {
				return err
			}
		}
		return remaining
	}))
}

func (w *releaseEnv) add(version, kind, namespace, name, spec string) *unstructured.Unstructured {
	w.Helper()
	o := kubetest.Parse(w, fmt.Sprintf("{apiVersion: %s/%s, kind: %s, metadata: {namespace: %q, name: %s}, spec: %s}",
		gwv1.GroupName, version, kind, namespace, name, spec))
	w.eventually("a new "+kind, func(ctx context.Context) error { return w.tenant.api.Create(ctx, o) })
	return o
}

// waitForStatus waits for a condition anywhere in the status of o.
func (w *releaseEnv) waitForStatus(o *unstructured.Unstructured, condition, status, reason string) {
	w.Helper()
	want := fmt.Sprintf("reason:%s status:%s type:%s]", reason, status, condition)
	w.waitFor(w.tenant, o, o.GetKind()+" with "+want, func() bool { return strings.Contains(fmt.Sprint(o.Object["status"]), want) })
}

func (w *releaseEnv) waitForFeatures(listed, unlisted gwv1.FeatureName) {
	w.Helper()
	class := &gwv1.GatewayClass{ObjectMeta: metav1.ObjectMeta{Name: w.class.GetName()}}
	w.waitFor(w.tenant, class, fmt.Sprintf("%s without %s", listed, unlisted), func() bool {
		return slices.Contains(class.Status.SupportedFeatures, gwv1.SupportedFeature{Name: listed}) &&
			!slices.Contains(class.Status.SupportedFeatures, gwv1.SupportedFeature{Name: unlisted})
	})
}

const routeToWeb = `{parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}]}`

func (w *releaseEnv) checkStandardKinds() {
	route := w.add("v1", "GRPCRoute", w.namespace, "granted",
		`{parentRefs: [{name: edge}], rules: [{backendRefs: [{namespace: default, name: absent, port: 80}]}]}`)
	w.waitForStatus(route, "ResolvedRefs", "False", "RefNotPermitted")
	w.add("v1beta1", "ReferenceGrant", "default", "grant",
		`{from: [{group: gateway.networking.k8s.io, kind: GRPCRoute, namespace: `+w.namespace+`}], to: [{group: "", kind: Service}]}`)
	w.waitForStatus(route, "ResolvedRefs", "False", "BackendNotFound")

	w.waitForStatus(w.class, "SupportedVersion", "True", "SupportedVersion")
	w.waitForStatus(w.gateway, "Accepted", "True", "Accepted")
}

// checkExperimentalKinds returns an accepted TCPRoute.
func (w *releaseEnv) checkExperimentalKinds() *unstructured.Unstructured {
	tcp := w.add("v1alpha2", "TCPRoute", w.namespace, "web", routeToWeb)
	w.waitForStatus(tcp, "Accepted", "True", "Accepted")
	for _, kind := range []string{"TLSRoute", "UDPRoute"} {
		w.waitForStatus(w.add("v1alpha2", kind, w.namespace, "web", routeToWeb), "Accepted", "True", "Accepted")
	}

	w.add("v1", "HTTPRoute", w.namespace, "shop", routeToWeb)
	waitForBackends := func(what string, want int) {
		waitForOrigin(w.testEnv, &v1alpha1.RouteList{}, "HTTPRoute/shop", what, func(r *v1alpha1.Route) bool {
			return r != nil && len(r.Spec.Backends) == want
		})
	}
	waitForBackends("a backend", 1)
	policy := w.add("v1alpha3", "BackendTLSPolicy", w.namespace, "web", `{targetRefs: [{group: "", kind: Service, name: web}],
		validation: {hostname: web.example.com, caCertificateRefs: [{group: "", kind: ConfigMap, name: absent}]}}`)
	w.waitForStatus(policy, "Accepted", "False", "NoValidCACertificate")
	waitForBackends("no backend in plain text", 0)
	return tcp
}

func TestOldestGatewayAPI(t *testing.T) {
	w := newReleaseEnv(t, "v1.2.1", "standard")
	w.checkStandardKinds()

	w.applyCRDs("v1.2.1", "experimental")
	tcp := w.checkExperimentalKinds()
	w.waitForFeatures("TCPRoute", "HTTPRouteCORS")
	w.waitForFeatures("HTTPRouteRetryCodes", "HTTPRoute308RedirectStatusCode")
	w.waitForFeatures("BackendTLSPolicy", "GatewayAddressEmpty")

	// What only the old CRDs allow is refused, not ignored.
	twoRules := w.add("v1alpha2", "TCPRoute", w.namespace, "two-rules",
		`{parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}, {backendRefs: [{name: other, port: 80}]}]}`)
	w.waitForStatus(twoRules, "Accepted", "False", "UnsupportedValue")
	mutual := w.add("v1", "Gateway", w.namespace, "mutual", `{gatewayClassName: fairlead, listeners: [
		{name: https, protocol: HTTPS, port: 443, tls: {certificateRefs: [{name: tls}],
		frontendValidation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}}}]}`)
	w.waitForStatus(mutual, "Accepted", "False", "UnsupportedValue")

	// The commands explain and leave see the old versions too.
	w.stop()
	reader, err := inspect.NewTenant(w.tenant.RESTConfig(), w.tenant.api.Scheme())
	w.must(err)
	parents := func() []gwv1.RouteParentStatus {
		found := &inspect.Objects{}
		w.must(reader.ReadGatewayRoute(t.Context(), inspect.KindTCPRoute, client.ObjectKeyFromObject(tcp), found))
		if len(found.GatewayRoutes) != 1 {
			t.Fatal("the TCPRoute was not found")
		}
		return found.GatewayRoutes[0].Status.Parents
	}
	if got := parents(); len(got) != 1 || !meta.IsStatusConditionTrue(got[0].Conditions, "Accepted") {
		t.Errorf("got the parents %+v, want one that accepts the route", got)
	}
	cluster, err := install.Connect(t.Context(), w.tenant.RESTConfig())
	w.must(err)
	w.eventually("the cleanup", func(ctx context.Context) error { return leftovers.RemoveFromGateways(ctx, cluster, w.log) })
	if got := parents(); len(got) > 0 {
		t.Errorf("got the parents %+v after the cleanup, want none", got)
	}
	w.start()
}
