package migrate

import (
	"context"
	"fmt"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const onEditor = `targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: editor}], `

func shopObjectYAML(apiVersion, kind, name, spec string) string {
	const format = "---\napiVersion: %s\nkind: %s\nmetadata: {namespace: shop, name: %s, labels: {app: editor}}\nspec: {%s}\n"
	return fmt.Sprintf(format, apiVersion, kind, name, spec)
}

func edgeGatewayYAML(name string) string {
	return shopObjectYAML("gateway.networking.k8s.io/v1", "Gateway", name, `gatewayClassName: envoy, addresses: [{value: 192.0.2.1}], `+
		`listeners: [{name: https, protocol: HTTPS, port: 443, tls: {certificateRefs: [{name: tls}]}}]`)
}

func editorRouteYAML(filter string) string {
	return shopObjectYAML("gateway.networking.k8s.io/v1beta1", "HTTPRoute", "editor",
		`parentRefs: [{name: edge}], rules: [{filters: [`+filter+`], backendRefs: [{name: web, port: 80}]}]`)
}

// wantGatewayState checks the state of the last result of a kind, and that the report has a text exactly once.
func wantGatewayState(t *testing.T, r Report, kind string, want State, text string) {
	t.Helper()
	var out strings.Builder
	if err := r.WriteText(&out); err != nil {
		t.Fatal(err)
	}

	var got State
	for _, result := range r.GatewayAPI {
		if result.Kind == kind {
			got = result.State
		}
	}
	if got != want || r.OK == (want == Blocked) || strings.Count(out.String(), text) != 1 {
		t.Errorf("want a %s with the state %s, and %q once; got OK %t and:\n%s", kind, want, text, r.OK, out.String())
	}
}

func TestCheckOfGatewayRoute(t *testing.T) {
	envoy := func(kind, spec string) string {
		return shopObjectYAML("gateway.envoyproxy.io/v1alpha1", kind, "old", spec)
	}
	replacement := func(spec string) string {
		return shopObjectYAML("gateway.fairlead.dev/v1alpha1", "RoutePolicy", "new", onEditor+spec)
	}

	plain := edgeGatewayYAML("edge") + editorRouteYAML("")
	filtered := edgeGatewayYAML("edge") + editorRouteYAML(`{type: ExtensionRef, extensionRef: {group: traefik.io, kind: Middleware, name: sso}}`)
	passwords := envoy("SecurityPolicy", onEditor+`basicAuth: {users: {name: users}}`)
	selecting := func(app string) string {
		return envoy("SecurityPolicy", `targetSelectors: [{kind: Gateway, matchLabels: {app: `+app+`}}], oidc: {clientID: a}`)
	}
	compression := envoy("BackendTrafficPolicy", onEditor+`compression: [{type: Gzip}]`)
	gatewayPasswords := shopObjectYAML("gateway.fairlead.dev/v1alpha1", "RoutePolicy", "edge",
		`targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: edge}], basicAuth: {secretName: users}`)
	istio := func(namespace, spec string) string {
		return strings.Replace(shopObjectYAML("security.istio.io/v1", "AuthorizationPolicy", "old", spec), "shop", namespace, 1)
	}
	const onService = `targetRefs: [{group: "", kind: Service, name: web}]`
	backendTLS := shopObjectYAML("gateway.kgateway.dev/v1alpha1", "BackendConfigPolicy", "old", onService+`, tls: {secretRef: {name: ca}}`)
	onNamespace := shopObjectYAML("example.com/v1", "AccessPolicy", "all", `targetRef: {group: "", kind: Namespace, name: shop}`)
	canary := shopObjectYAML("flagger.app/v1beta1", "Canary", "web", `targetRef: {apiVersion: v1, kind: Service, name: web}`)
	const kong = "---\napiVersion: configuration.konghq.com/v1\nkind: KongClusterPlugin\n" +
		"metadata: {name: keys, labels: {global: 'true'}}\nplugin: key-auth\n"

	for name, c := range map[string]struct {
		input string
		want  State
		text  string
	}{
		"no policy":          {plain, Ready, "Routes: 1 ready"},
		"passwords":          {plain + passwords, Blocked, "SecurityPolicy shop/old targets HTTPRoute shop/editor"},
		"replaced passwords": {plain + passwords + replacement(`basicAuth: {secretName: users}`), Blocked, "does not apply it"},
		"selected Gateway":   {plain + selecting("editor"), Blocked, "targets Gateway shop/edge"},
		"unknown policy":     {plain + shopObjectYAML("example.com/v1", "Guard", "a", onEditor+`level: 1`), Blocked, "Guard shop/a targets"},
		"harmless policy":    {plain + compression, Blocked, "BackendTrafficPolicy shop/old targets"},
		"backend policy":     {plain + backendTLS, Blocked, "BackendConfigPolicy shop/old targets Service shop/web"},
		"namespace policy":   {plain + onNamespace, Blocked, "AccessPolicy shop/all targets HTTPRoute"},
		"not a policy":       {plain + canary, Ready, "Routes: 1 ready"},
		"missing Gateway":    {editorRouteYAML("") + passwords, Blocked, "does not apply it"},
		"filter":             {filtered, Blocked, "the filter Middleware sso gets status 500"},
		"other passwords":    {plain + gatewayPasswords + replacement(`basicAuth: {secretName: own}`), Blocked, "noAuthRoutes"},
		"Istio namespace":    {plain + istio("shop", ""), Blocked, "AuthorizationPolicy shop/old"},
		"Istio mesh":         {plain + istio("istio-system", "rules: [{}]"), Blocked, "AuthorizationPolicy istio-system/old"},
		"Istio other root":   {plain + istio("mesh", ""), Changes, "may apply"},
		"Istio Pod labels":   {plain + istio("shop", "selector: {matchLabels: {app: editor}}"), Blocked, "targets the current Pods"},
		"Istio other Pods":   {plain + istio("shop", "selector: {matchLabels: {app: db}}"), Changes, "may apply"},
		"global Kong plugin": {plain + kong, Blocked, "KongClusterPlugin"},
		"same port":          {plain + edgeGatewayYAML("team"), Blocked, "shop/team; make one a ListenerSet"},
	} {
		t.Run(name, func(t *testing.T) { wantGatewayState(t, Check(readText(t, c.input)), "HTTPRoute", c.want, c.text) })
	}

	t.Run("missing target", func(t *testing.T) {
		wantGatewayState(t, Check(readText(t, plain+selecting("other"))), "SecurityPolicy", Blocked, "not in the files")
	})
}

// hiddenPolicyCluster has the given objects, and forbids listing SecurityPolicies.
type hiddenPolicyCluster struct {
	client.Reader
	objects []unstructured.Unstructured
}

func (c hiddenPolicyCluster) List(_ context.Context, into client.ObjectList, _ ...client.ListOption) error {
	list, ok := into.(*unstructured.UnstructuredList)
	if !ok {
		return nil
	}
	if list.GetKind() == "SecurityPolicyList" {
		return apierrors.NewForbidden(schema.GroupResource{}, "", nil)
	}
	for _, o := range c.objects {
		if o.GetKind()+"List" == list.GetKind() {
			list.Items = append(list.Items, o)
		}
	}
	return nil
}

func TestUnreadablePoliciesBlockGateways(t *testing.T) {
	o := &Objects{FromCluster: true}
	if err := o.readGateways(t.Context(), hiddenPolicyCluster{objects: readText(t, edgeGatewayYAML("edge")).Others}); err != nil {
		t.Fatal(err)
	}
	wantGatewayState(t, Check(o), "Gateway", Blocked, "permission to list SecurityPolicy")
}

func TestGatewayThatLooksInternalNeedsAnAddress(t *testing.T) {
	pinned := edgeGatewayYAML("internal")
	wantGatewayState(t, Check(readText(t, pinned)), "Gateway", Ready, "Gateways: 1 ready")

	unpinned := strings.Replace(pinned, "addresses: [{value: 192.0.2.1}], ", "", 1)
	wantGatewayState(t, Check(readText(t, unpinned)), "Gateway", Changes, "looks internal")
}

func TestParametersOfOldClassBlockGateway(t *testing.T) {
	class := shopObjectYAML("gateway.networking.k8s.io/v1", "GatewayClass", "envoy",
		`controllerName: example.com/envoy, parametersRef: {group: gateway.envoyproxy.io, kind: EnvoyProxy, namespace: shop, name: a}`)
	wantGatewayState(t, Check(readText(t, edgeGatewayYAML("edge")+class)), "Gateway", Blocked, "the parameters in EnvoyProxy a")
}
