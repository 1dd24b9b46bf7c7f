//go:build long

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
)

const (
	parametersCRD = "ingressclassparameters.ingress.fairlead.dev"
	tenantCRD     = "tenants.fairlead.dev"
	// newerField stands in for a field that a newer version of Fairlead has added.
	newerField = "spec.newer"
)

// TestRollbackRefusals checks the refusals of the charts' hooks, and the recovery from them, with the oldest
// and the newest supported Helm.
func TestRollbackRefusals(t *testing.T) {
	hub, tenant := setup(t)
	hub.on(client, fmt.Sprintf("KUBECONFIG=%s:%s bash test/real/cluster/testdata/enable-ingress.sh", hub.Kubeconfig, tenant.Kubeconfig))

	const parameters = `{"apiVersion": "ingress.fairlead.dev/v1alpha1", "kind": "IngressClassParameters", "metadata": {"name": "a"}, "spec": {}}`
	hub.kubectl("apply -f - <<<'%s'", parameters)
	tenant.kubectl("apply -f - <<<'%s'", parameters)
	route := tenant.expose("in-use", "")

	// Helm 4 comes first, because it would report conflicts with the fields that Helm 3 has written.
	for _, helm := range []struct{ version, dir string }{{"v4", "bin"}, {"v3.14", "bin/oldest/helm-3.14"}} {
		t.Run(helm.version, func(t *testing.T) {
			in := func(e env) guide {
				e.t = t
				return guide{env: e, variables: fmt.Sprintf("export KUBECONFIG=%s PATH=$PWD/%s:$PATH\n", e.Kubeconfig, helm.dir)}
			}
			hub, tenant := in(hub), in(tenant)
			kubetest.Must(t, contains("Helm's version", hub.on(client, hub.variables+"helm version --short"), helm.version))

			tenant.expectRefusal("helm uninstall fairlead-agent -n fairlead", "Service default/in-use")
			hub.expectRefusal("helm uninstall fairlead -n fairlead", "Service default/in-use in tenant tenant")
			if helm.version == "v3.14" && hub.hookObjects("clusterroles") == "" {
				t.Error("the control failed: this Helm leaves the roles of a failed hook, but the test does not find them")
			}

			tenant.rollBackPastNewerField("fairlead-agent", parametersCRD, "a")
			hub.rollBackPastNewerField("fairlead", parametersCRD, "a")
			hub.rollBackPastNewerField("fairlead", tenantCRD, "local")
			if err := tenant.request(route); err != nil {
				t.Error(err)
			}
		})
	}
}

// rollBackPastNewerField upgrades a release to a newer version, and uses that version's field in an object.
// Helm must refuse to return to the previous version until the object no longer uses the field.
func (g guide) rollBackPastNewerField(release, crd, object string) {
	g.t.Helper()
	previous := g.on(client, g.variables+"helm -n fairlead status "+release+" | sed -n 's/^REVISION: //p'")
	g.on(client, g.variables+"helm upgrade -n fairlead --history-max 0 --reuse-values "+release+" "+g.newerChart(release))
	if crd == tenantCRD {
		// The newer version's hook would apply this CRD.
		const addField = `[{"op": "add", "path": "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/newer", "value": {"type": "string"}}]`
		g.kubectl("patch crd %s --type json -p '%s'", crd, addField)
	}
	g.eventually("the API server stores the field", func() error {
		return contains("the object", g.kubectl(`patch %s %s --type merge -p '{"spec": {"newer": "deny"}}' -o yaml`, crd, object), "newer: deny")
	})

	rollback := fmt.Sprintf("helm rollback -n fairlead --history-max 0 %s %s", release, previous)
	g.expectUpgradeRefused(release)
	g.expectRefusal(rollback, newerField)
	if err := contains("the object", g.kubectl("get %s %s -o yaml", crd, object), "newer: deny"); err != nil {
		g.t.Error(err)
	}

	g.kubectl(`patch %s %s --type merge -p '{"spec": {"newer": null}}'`, crd, object)
	g.on(client, g.variables+rollback)
}

// expectUpgradeRefused tries to install the older version with "helm upgrade". For the hub, it also disables the
// proxies, which the refused upgrade must leave running.
func (g guide) expectUpgradeRefused(release string) {
	g.t.Helper()
	upgrade := fmt.Sprintf("helm upgrade -n fairlead --history-max 0 --reuse-values %[1]s charts/%[1]s", release)
	if release == "fairlead" {
		upgrade += " --set proxy.enabled=false"
	}
	g.on(client, g.variables+"kubectl -n fairlead-system delete jobs --all --cascade=foreground")
	g.fails(upgrade+" || { kubectl -n fairlead-system logs -l job-name; false; }", newerField)
	g.expectNoHookBindings()

	if release == "fairlead" {
		if deleted := g.kubectl("-n fairlead-hosts get daemonset fairlead-proxy -o jsonpath='{.metadata.deletionTimestamp}'"); deleted != "" {
			g.t.Error("the refused upgrade has deleted the proxies")
		}
	}
}

// newerChart returns the directory of a copy of a chart that simulates a newer version. Its IngressClassParameters
// have newerField, and it has an object that the original lacks.
func (g guide) newerChart(chart string) string {
	g.t.Helper()
	dir := filepath.Join(g.t.TempDir(), chart)
	kubetest.Must(g.t, os.CopyFS(dir, os.DirFS(filepath.Join("bin/charts", chart))))

	const object = "{apiVersion: v1, kind: ConfigMap, metadata: {name: fairlead-newer, namespace: fairlead-system}}\n"
	kubetest.Must(g.t, os.WriteFile(filepath.Join(dir, "templates/newer.yaml"), []byte(object), 0o644))

	file := filepath.Join(dir, "config/crd/tenant/ingress.fairlead.dev_ingressclassparameters.yaml")
	definition, err := os.ReadFile(file)
	kubetest.Must(g.t, err)
	const specProperties = "\n            properties:\n"
	kubetest.Must(g.t, contains("the CRD", string(definition), specProperties))
	edited := strings.Replace(string(definition), specProperties, specProperties+"              newer: {type: string}\n", 1)
	kubetest.Must(g.t, os.WriteFile(file, []byte(edited), 0o644))
	return dir
}
