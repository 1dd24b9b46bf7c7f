//go:build long

package cluster_test

import (
	"fmt"
	"testing"
)

func TestRollbackKeepsNewerFields(t *testing.T) {
	hub, tenant := setup(t)
	hub.on(client, fmt.Sprintf("KUBECONFIG=%s:%s bash test/cluster/testdata/envoy.sh", hub.Kubeconfig, tenant.Kubeconfig))

	const (
		parametersCRD = "ingressclassparameters.ingress.fairlead.dev"
		parameters    = `{"apiVersion": "ingress.fairlead.dev/v1alpha1", "kind": "IngressClassParameters", "metadata": {"name": "a"}, "spec": {}}`
	)
	hub.kubectl("apply -f - <<<'%s'", parameters)
	tenant.kubectl("apply -f - <<<'%s'", parameters)

	for _, c := range []struct {
		env
		namespace, release, crd, object string
	}{
		{tenant, "fairlead-system", "fairlead-agent", parametersCRD, "a"},
		{hub, "default", "fairlead", parametersCRD, "a"},
		{hub, "default", "fairlead", "tenants.fairlead.dev", "local"},
	} {
		g := guide{env: c.env, variables: fmt.Sprintf("export KUBECONFIG=%s HELM_NAMESPACE=%s\n", c.Kubeconfig, c.namespace)}
		g.rollBackPastNewerField(c.release, "--force-conflicts", c.crd, c.object)
	}
}

// rollBackPastNewerField simulates a newer version by adding a field to a CRD. Helm must refuse to
// return to revision 2 until the object no longer uses that field. suffix ends each Helm command.
func (g guide) rollBackPastNewerField(release, suffix, crd, object string) {
	g.t.Helper()
	const (
		addField = `[{"op": "add", "path": "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/newer", "value": {"type": "string"}}]`
		refusal  = "spec.newer"
	)
	upgrade := fmt.Sprintf("helm upgrade %[1]s charts/%[1]s --reuse-values %[2]s", release, suffix)
	rollback := fmt.Sprintf("helm rollback %s 2 %s", release, suffix)

	g.kubectl("patch crd %s --type json -p '%s'", crd, addField)
	g.eventually("the API server stores the field", func() error {
		return contains("the object", g.kubectl(`patch %s %s --type merge -p '{"spec": {"newer": "deny"}}' -o yaml`, crd, object), "newer: deny")
	})

	history := g.variables + "helm history " + release
	before := g.on(client, history)
	g.t.Log(g.fails(rollback, refusal))
	if after := g.on(client, history); after != before {
		g.t.Errorf("the refused rollback changed the history from\n%s\nto\n%s", before, after)
	}
	g.fails(upgrade, refusal)
	if err := contains("the object", g.kubectl("get %s %s -o yaml", crd, object), "newer: deny"); err != nil {
		g.t.Error(err)
	}

	g.kubectl(`patch %s %s --type merge -p '{"spec": {"newer": null}}'`, crd, object)
	g.on(client, g.variables+rollback)
}
