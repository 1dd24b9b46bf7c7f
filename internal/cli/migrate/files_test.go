package migrate

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeRepository(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func readRepository(t *testing.T, dir string, wantSkipped map[string]int) *Objects {
	t.Helper()
	o, err := ReadFiles([]string{dir}, nil)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]int{}
	for _, group := range o.Skipped {
		got[group.Reason] = group.Count
	}
	if !maps.Equal(got, wantSkipped) {
		t.Errorf("skipped %+v, want %v", o.Skipped, wantSkipped)
	}
	return o
}

func helmReleaseYAML(chart, spec string) string {
	return "---\napiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {namespace: edge, name: " + chart + "}\n" +
		"spec: {chart: {spec: {chart: " + chart + "}}, " + spec + "}\n"
}

func TestReadFilesSurvivesAnyFile(t *testing.T) {
	shop := ingressYAML("a/shop", "", "shop.test")
	dir := writeRepository(t, map[string]string{
		"a.yaml":                  shop + "---\n[broken\n" + ingressYAML("a/blog", "", "blog.test"),
		"same.yaml":               shop,
		"other.yaml":              ingressYAML("a/shop", "", "other.test"),
		"old.yaml":                strings.Replace(shop, "/v1", "/v1beta1", 1),
		"types.yaml":              ingressYAML("a/types", "key: []", "types.test"),
		"template.yaml":           "{{- if .Values.ingress }}\nkind: Ingress\n{{- end }}",
		"quoted.yaml":             ingressYAML("a/quoted", "", "{{ .Values.host }}"),
		"binary.yaml":             "\xff\x00",
		"huge.json":               strings.Repeat(" ", maxFoundBytes+1),
		"aliases.yaml":            "a: &a " + strings.Repeat("x", 1<<16) + "\nb: [" + strings.Repeat("*a,", 1<<10) + "]",
		"recursive.yaml":          "a: &a [*a]",
		"secret.yaml":             "kind: Secret\nsops: {mac: x}",
		"patch.yaml":              "- {op: remove, path: /spec/tls}",
		"loop/kustomization.yaml": "resources: [.]",
		"wiki.yaml":               helmReleaseYAML("wiki", "values: {ingress: {enabled: true}}"),
	})
	for name, target := range map[string]string{"self.yaml": "self.yaml", "parent": ".", "device.yaml": os.DevNull} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}

	o := readRepository(t, dir, map[string]int{
		"chart": 1, "duplicate": 1, "encrypted": 1, "invalid": 4, "kustomize": 2, "removed-api": 1, "template": 2, "unreadable": 5,
	})
	var text strings.Builder
	if err := Check(o).WriteText(&text); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"shop.test", "blog.test", "! " + filepath.Join(dir, "wiki.yaml"), "The check is incomplete"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("missing %q in:\n%s", want, text.String())
		}
	}
}

func TestReadFilesAppliesOverlaysAndVariables(t *testing.T) {
	o := readRepository(t, writeRepository(t, map[string]string{
		"base/kustomization.yaml": "resources: [shop.yaml]",
		"base/shop.yaml":          ingressYAML("a/shop", `uri: "${request_uri}$${host}"`, "${APP}.${SECRET_DOMAIN}"),
		"prod/patch.yaml":         "kind: Ingress\nmetadata: {name: shop, annotations: {patched: '${APP/o/i}'}}",
		"prod/kustomization.yaml": `
namespace: prod
resources: [../base]
patches:
- path: patch.yaml
- target: {kind: Ingress}
  patch: "- {op: replace, path: /spec/ingressClassName, value: internal}"`,
		"flux/shop.yaml": `
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: shop}
spec: {path: ./prod, postBuild: {substitute: {APP: shop}}}`,
	}), map[string]int{"variable": 1})

	if len(o.Ingresses) != 1 {
		t.Fatalf("got %+v, want one Ingress", o.Ingresses)
	}
	ing := o.Ingresses[0]
	got := []string{ing.Namespace, *ing.Spec.IngressClassName, ing.Spec.Rules[0].Host, ing.Annotations["patched"], ing.Annotations["uri"]}
	if want := "prod internal shop.secret-domain.invalid ship ${request_uri}${host}"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestReadFilesRendersTheControllersChart(t *testing.T) {
	const values = "{controller: {config: {hsts-max-age: 31449600}, service: {enabled: true, loadBalancerIP: 192.0.2.1}}}"
	for name, files := range map[string]map[string]string{
		"Flux": {"a.yaml": helmReleaseYAML(nginxChart, "values: "+values)},
		"valuesFrom": {
			"a.yaml":             helmReleaseYAML(nginxChart, "valuesFrom: [{kind: ConfigMap, name: values}]"),
			"kustomization.yaml": "resources: [a.yaml]\nconfigMapGenerator: [{name: values, files: [values.yaml]}]",
			"values.yaml":        values,
		},
		"Argo CD": {
			"apps/a.yaml": "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {name: edge}\n" +
				"spec: {sources: [{chart: ingress-nginx, helm: {valueFiles: [$repo/nginx/values.yaml]}}]}",
			"nginx/values.yaml": values,
		},
		"RKE2": {"a.yaml": "apiVersion: helm.cattle.io/v1\nkind: HelmChartConfig\nmetadata: {name: rke2-ingress-nginx}\n" +
			"spec: {valuesContent: '" + values + "'}"},
		"kustomize": {"kustomization.yaml": "helmCharts: [{name: ingress-nginx, valuesInline: " + values + "}]"},
		"umbrella": {
			"Chart.yaml":  "dependencies: [{name: ingress-nginx, alias: edge}]",
			"values.yaml": "edge: " + values,
		},
		"umbrella key": {"prod.yaml": "ingress-nginx: " + values},
		"values":       {"nginx/values.yaml": values},
	} {
		t.Run(name, func(t *testing.T) {
			o := readRepository(t, writeRepository(t, files), nil)
			controllers := runningControllers(o)
			if len(controllers) != 1 || len(o.Services) != 1 || len(o.IngressClasses) != 1 {
				t.Fatalf("got %+v, want one controller with its Service and class", o)
			}
			config := o.configMap(controllers[0].flags[flagConfigMap])
			if config == nil || config.Data["hsts-max-age"] != "31449600" || o.Services[0].Spec.LoadBalancerIP != "192.0.2.1" {
				t.Errorf("got %+v and %+v, want the settings in %s", config, o.Services[0], values)
			}
		})
	}
}

func TestCheckBlocksHostsIfValuesAreMissing(t *testing.T) {
	manifests := helmReleaseYAML(nginxChart, "valuesFrom: [{kind: Secret, name: values}]") + ingressYAML("a/shop", "", "shop.test")
	wantStates(t, Check(readText(t, manifests)).Hosts, map[string]State{"shop.test": Blocked})
}

func TestFluxKustomizationsShareBasesAndComponents(t *testing.T) {
	deploy := func(name, more string) string {
		return shopObjectYAML(fluxKustomizeGroup+"/v1", "Kustomization", name, "path: ./base, postBuild: {substitute: {APP: "+name+"}}"+more)
	}
	policy := shopObjectYAML("gateway.envoyproxy.io/v1alpha1", "SecurityPolicy", `"${APP}"`,
		`targetRefs: [{kind: HTTPRoute, name: "${TARGET:-${APP}}"}], oidc: {clientID: a}`)
	o := readRepository(t, writeRepository(t, map[string]string{
		"edge.yaml":               edgeGatewayYAML("edge"),
		"flux.yaml":               deploy("admin", ", components: [../auth]") + deploy("blog", ""),
		"base/kustomization.yaml": "resources: [route.yaml]",
		"base/route.yaml":         strings.Replace(editorRouteYAML(""), "namespace: shop, name: editor", `name: "${APP}"`, 1),
		"auth/kustomization.yaml": "kind: Component\nresources: [policy.yaml]",
		"auth/policy.yaml":        policy,
	}), nil)

	var results []Result
	for _, r := range Check(o).GatewayAPI {
		results = append(results, r.Result)
	}
	wantStates(t, results, map[string]State{"shop/edge": Ready, "shop/admin": Blocked, "shop/blog": Ready})
}

func TestMissingValueOfOneKeyBlocksOnlyIfItMayRestrict(t *testing.T) {
	for key, want := range map[string]State{"proxy-real-ip-cidr": Ready, "whitelist-source-range": Blocked, "server-snippet": Blocked} {
		release := helmReleaseYAML(nginxChart, "valuesFrom: [{kind: Secret, name: a, targetPath: controller.config."+key+"}]")
		wantStates(t, Check(readText(t, release+ingressYAML("a/shop", "", "shop.test"))).Hosts, map[string]State{"shop.test": want})
	}
}

func TestSecretsAndRemoteCRDsAreUnimportant(t *testing.T) {
	o := readRepository(t, writeRepository(t, map[string]string{
		"secrets.yaml":       "\x00GITCRYPT\x00\xff",
		"kustomization.yaml": `resources: ["https://example.com/crds.yaml"]`,
	}), map[string]int{"encrypted": 1, "kustomize": 1})
	for _, group := range o.Skipped {
		if group.Inputs[0].Important {
			t.Errorf("%+v is important", group)
		}
	}
}
