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

func helmReleaseYAML(name string) string {
	return shopObjectYAML("helm.toolkit.fluxcd.io/v2", "HelmRelease", name, "chart: {spec: {chart: "+name+"}}")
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
		"wiki.yaml":               helmReleaseYAML("wiki"),
	})
	for name, target := range map[string]string{"self.yaml": "self.yaml", "parent": ".", "device.yaml": os.DevNull} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}

	o := readRepository(t, dir, map[string]int{
		"duplicate": 1, "encrypted": 1, "invalid": 4, "kustomize": 2, "release": 1, "removed-api": 1, "template": 2, "unreadable": 5,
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

func TestCheckSaysHowToRenderInput(t *testing.T) {
	const (
		kustomize    = "kubectl kustomize DIRECTORY"
		helmTemplate = "helm template RELEASE CHART -n NAMESPACE -f VALUES"
		helmGet      = "helm get manifest RELEASE -n NAMESPACE"
		fluxBuild    = "flux build kustomization NAME --path DIRECTORY"
		argoCD       = "argocd app manifests NAME"
		envsubst     = "flux envsubst --strict <FILE"
	)
	flux := shopObjectYAML("kustomize.toolkit.fluxcd.io/v1", "Kustomization", "blog", "path: ./blog")
	policy := func(spec string) string {
		return shopObjectYAML("gateway.envoyproxy.io/v1alpha1", "SecurityPolicy", "blog", spec)
	}

	tests := []struct{ name, file, text, reason, command string }{
		{"kustomization", "app/kustomization.yaml", "resources: [shop.yaml]", "kustomize", kustomize},
		{"kustomization without extension", "app/Kustomization", "resources: [shop.yaml]", "kustomize", kustomize},
		{"renamed kustomization", "a.yaml", "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization", "kustomize", kustomize},
		{"chart", "app/Chart.yaml", "apiVersion: v2\nname: app", "chart", helmTemplate},
		{"values of the controller", "a.yaml", "controller: {config: {hsts: false}}", "chart", helmTemplate},
		{"values of an umbrella chart", "a.yaml", "ingress-nginx: {controller: {replicaCount: 2}}", "chart", helmTemplate},
		{"template", "a.yaml", ingressYAML("a/blog", "", "{{ .Values.host }}"), "template", "helm template RELEASE CHART"},
		{"HelmRelease", "a.yaml", helmReleaseYAML("blog"), "release", helmGet},
		{"HelmChartConfig", "a.yaml", shopObjectYAML("helm.cattle.io/v1", "HelmChartConfig", "a", ""), "release", helmGet},
		{"Flux Kustomization", "a.yaml", flux, "flux", fluxBuild},
		{"Flux Kustomization in kustomization.yaml", "kustomization.yaml", flux, "flux", fluxBuild},
		{"Application", "a.yaml", shopObjectYAML("argoproj.io/v1alpha1", "Application", "a", ""), "argo-cd", argoCD},
		{"ApplicationSet", "a.yaml", shopObjectYAML("argoproj.io/v1alpha1", "ApplicationSet", "a", ""), "argo-cd", argoCD},
		{"variable", "a.yaml", policy(`oidc: {clientID: "${CLIENT}"}`), "variable", envsubst},
		{"variable with a default", "a.yaml", policy(`oidc: {clientID: "${client:=a}"}`), "variable", envsubst},
		{"variable in a host", "a.yaml", policy(`hostnames: ["${app}.test"]`), "variable", envsubst},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			dir := writeRepository(t, map[string]string{test.file: test.text, "plain.yaml": ingressYAML("a/shop", "", "shop.test")})
			r := Check(readRepository(t, dir, map[string]int{test.reason: 1}))
			if r.OK || len(r.Hosts) != 1 {
				t.Errorf("got OK %t and %+v, want an incomplete check of shop.test", r.OK, r.Hosts)
			}

			var text strings.Builder
			if err := r.WriteText(&text); err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{test.command + " | kubectl fairlead migrate check -f -", "The check is incomplete"} {
				if !strings.Contains(text.String(), want) {
					t.Errorf("missing %q in:\n%s", want, text.String())
				}
			}
		})
	}
}

func TestReadFilesIgnoresManifestsOfKustomizationsAndCharts(t *testing.T) {
	for file, reason := range map[string]string{"kustomization.yaml": "kustomize", "Chart.yaml": "chart"} {
		dir := writeRepository(t, map[string]string{file: "", "templates/shop.yaml": ingressYAML("a/shop", "", "shop.test")})
		for _, path := range []string{dir, filepath.Join(dir, file)} {
			if o := readRepository(t, path, map[string]int{reason: 1}); len(o.Ingresses) > 0 {
				t.Errorf("%s: got %+v, want no Ingress", path, o.Ingresses)
			}
		}
	}
}

// renderedChart is abridged output of helm template for ingress-nginx, without namespaces.
const renderedChart = `---
# Source: ingress-nginx/templates/controller-poddisruptionbudget.yaml
# PDB is not supported for DaemonSets.
---

---
# Source: ingress-nginx/templates/controller-configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: ingress-nginx-controller}
data:
  whitelist-source-range: 192.0.2.0/24
  log-format-upstream: "${remote_addr} $status"
---
# Source: ingress-nginx/templates/controller-service.yaml
apiVersion: v1
kind: Service
metadata:
  annotations:
  name: ingress-nginx-controller
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: [198.51.100.0/24]
  ports: [{name: http, port: 80, targetPort: http}, {name: https, port: 443, targetPort: https}]
---
# Source: ingress-nginx/templates/controller-deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: ingress-nginx-controller}
spec:
  template:
    spec:
      containers:
        - name: controller
          args:
            - /nginx-ingress-controller
            - --publish-service=$(POD_NAMESPACE)/ingress-nginx-controller
            - --controller-class=k8s.io/ingress-nginx
            - --configmap=$(POD_NAMESPACE)/ingress-nginx-controller
---
# Source: ingress-nginx/templates/controller-ingressclass.yaml
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: edge}
spec: {controller: k8s.io/ingress-nginx}
`

func TestCheckTranslatesRenderedChartFromStandardInput(t *testing.T) {
	r := Check(readText(t, renderedChart))
	if len(r.Skipped) > 0 {
		t.Errorf("skipped %+v, want nothing", r.Skipped)
	}

	spec := writtenSpec(t, r, "fairlead-edge")
	if spec.DefaultAnnotations[nginxPrefix+"whitelist-source-range"] != "192.0.2.0/24" || len(spec.SourceRanges) != 1 {
		t.Errorf("got %+v, want the source ranges of the ConfigMap and the Service", spec)
	}
}

func TestCheckOfStandardInputReportsWhetherItIsComplete(t *testing.T) {
	shop := ingressYAML("a/shop", "", "shop.test") + controllerYAML("")
	tests := []struct {
		name, input string
		hosts       map[string]State
		ok          bool
	}{
		{"rendered", shop, map[string]State{"shop.test": Ready}, true},
		{"with a HelmRelease", helmReleaseYAML("wiki") + shop, map[string]State{"shop.test": Ready}, false},
		{"empty", "\n", nil, false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			r := Check(readText(t, test.input))
			wantStates(t, r.Hosts, test.hosts)
			if r.OK != test.ok {
				t.Errorf("got OK %t with %+v skipped, want %t", r.OK, r.Skipped, test.ok)
			}
		})
	}
}

func TestEncryptedSecretsLeaveTheCheckComplete(t *testing.T) {
	dir := writeRepository(t, map[string]string{"secrets.yaml": "\x00GITCRYPT\x00\xff"})
	if r := Check(readRepository(t, dir, map[string]int{"encrypted": 1})); !r.OK {
		t.Errorf("got %+v, want no important input", r.Skipped)
	}
}

func TestReadFilesFindsWhatKubectlFinds(t *testing.T) {
	const namespace = `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}}`
	const ingress = `{"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "shop"}, "spec": {"rules": [{}]}}`
	for name, input := range map[string]string{
		"named list":             `{"apiVersion": "v1", "kind": "List", "metadata": {"name": "all"}, "items": [` + ingress + `]}`,
		"array":                  "[" + ingress + "]",
		"byte order mark":        "\ufeff" + namespace + ingress,
		"comment on a separator": namespace + "\n---# next\n" + ingress,
		"trailing text":          namespace + ingress + "\nWarning: deprecated",
	} {
		o, err := ReadFiles([]string{"-"}, strings.NewReader(input))
		if err != nil || len(o.Ingresses) != 1 {
			t.Errorf("%s: got %+v and error %v, want one Ingress", name, o, err)
		}
	}
}

func TestMisleadingInputMakesTheCheckIncomplete(t *testing.T) {
	release := func(name string) string {
		return "---\n{apiVersion: networking.k8s.io/v1, kind: Ingress, spec: {rules: [{}]}, metadata: {name: " + name +
			", labels: {app.kubernetes.io/managed-by: Helm, app.kubernetes.io/instance: " + name + "}}}\n"
	}
	for name, input := range map[string]string{
		"error of the renderer":          "Error: chart not found",
		"kustomization without a kind":   "resources: [ingress.yaml]",
		"releases without any namespace": release("shop") + release("blog"),
	} {
		o, err := ReadFiles([]string{"-"}, strings.NewReader(input))
		if err != nil {
			t.Fatal(err)
		}
		if _, important := countSkipped(o.Skipped); important == 0 {
			t.Errorf("%s: nothing important was skipped", name)
		}
	}
}
