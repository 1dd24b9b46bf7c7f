package schema_test

import (
	"context"
	"fmt"
	"testing"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func testParametersProtection(t *testing.T, h *hub) {
	const denial = "lifts their restrictions"
	h.Install(t, rbac.InstallIngress)
	admin := dryRun{t, kubetest.Client(t, h.config)}

	implicit := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}}
	named := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "named"}}
	for _, parameters := range []client.Object{implicit, named} {
		poll.Eventually(t, kubetest.Timeout, "the CRD", func(ctx context.Context) error { return admin.c.Create(ctx, parameters) })
	}

	admin.delete(implicit, denial)
	admin.expect("delete all", implicit, denial, func(ctx context.Context, o client.Object) error {
		return admin.c.DeleteAllOf(ctx, o, client.DryRunAll)
	})
	kubetest.Must(t, admin.c.Delete(t.Context(), named))

	definition := kubetest.Parse(t, `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
		metadata: {name: ingressclassparameters.ingress.fairlead.dev}}`)
	admin.delete(definition, denial)
	annotate := func(value string) {
		patch := `{"metadata":{"annotations":{"fairlead.dev/allow-deletion":` + value + `}}}`
		kubetest.Must(t, admin.c.Patch(t.Context(), definition, client.RawPatch(types.MergePatchType, []byte(patch))))
	}
	annotate(`"true"`)
	admin.delete(definition, "")
	annotate("null")

	implicit.Annotations = map[string]string{"fairlead.dev/allow-deletion": "true"}
	kubetest.Must(t, admin.c.Update(t.Context(), implicit))
	kubetest.Must(t, admin.c.Delete(t.Context(), implicit))
}

func testHostPolicy(t *testing.T, h *hub) {
	const (
		nginx   = "nginx.ingress.kubernetes.io/"
		backend = `defaultBackend: {service: {name: web, port: {number: 80}}}`
		ownHost = `rules: [{host: wiki.example.com}]`
	)
	admin := dryRun{t, h.API}
	ingress := func(namespace, annotations, spec string) *unstructured.Unstructured {
		return kubetest.Parse(t, fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress,
			metadata: {namespace: %s, name: site, annotations: {%s}}, spec: {%s}}`, namespace, annotations, spec))
	}
	for _, name := range []string{"wiki", "platform"} {
		kubetest.Must(t, h.API.Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}))
	}
	older := ingress(h.namespace(t), "", ownHost)
	kubetest.Must(t, h.API.Create(t.Context(), older))

	for _, o := range parseAll(t, read(t, "../../../examples/ingress-classes/host-policy.yaml")) {
		kubetest.Must(t, h.API.Create(t.Context(), o))
		defer func() { kubetest.Must(t, h.API.Delete(t.Context(), o)) }()
	}

	admin.create(ingress("default", "", ownHost), "domains: []")
	admin.create(ingress("wiki", "", `rules: [{host: payroll.example.com}]`), "[wiki.example.com, docs.example.com]")
	admin.create(ingress("wiki", "", `rules: [{host: notwiki.example.com}]`), "within its domains")
	admin.create(ingress("wiki", "", `rules: [{host: "*.example.com"}]`), "within its domains")
	admin.create(ingress("wiki", "", `rules: [{}]`), "unlisted hosts")
	admin.create(ingress("wiki", "", backend), "unlisted hosts")
	for _, separator := range []string{",", " ", `\n`, `\v`, `\u0085`, `\u00a0`, `\u2028`} {
		admin.create(ingress("wiki", nginx+`server-alias: "payroll.example.com`+separator+`a.wiki.example.com"`, ownHost), "server-alias")
	}

	admin.create(ingress("wiki", nginx+`server-alias: "a.wiki.example.com, Docs.example.com"`, ownHost), "")
	admin.create(ingress("wiki", nginx+`from-to-www-redirect: "true"`, `rules: [{host: www.wiki.example.com}, {host: "*.docs.example.com"}]`), "")
	admin.create(ingress("platform", "", backend), "")
	admin.patch(older, `{"metadata":{"finalizers":["fairlead.dev/ingress"]}}`, "")
	admin.patch(older, `{"spec":{"rules":[{"host":"payroll.example.com"}]}}`, "within its domains")
}
