//go:build long

package cluster_test

import (
	"fmt"
	"testing"
)

// TestRollbackKeepsNewerFields simulates a newer version by adding a field to a CRD.
func TestRollbackKeepsNewerFields(t *testing.T) {
	hub, tenant := setup(t)
	hub.on(client, fmt.Sprintf("KUBECONFIG=%s:%s bash test/cluster/testdata/envoy.sh", hub.Kubeconfig, tenant.Kubeconfig))

	const (
		parametersCRD = "ingressclassparameters.ingress.fairlead.dev"
		parameters    = `{"apiVersion": "ingress.fairlead.dev/v1alpha1", "kind": "IngressClassParameters", "metadata": {"name": "a"}, "spec": {}}`
		addField      = `[{"op": "add", "path": "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/newer", "value": {"type": "string"}}]`
		refusal       = "spec.newer"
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
		upgrade := fmt.Sprintf("helm upgrade %[1]s charts/%[1]s --reuse-values --force-conflicts", c.release)
		rollback := fmt.Sprintf("helm rollback %s 2 --force-conflicts", c.release)

		c.kubectl("patch crd %s --type json -p '%s'", c.crd, addField)
		c.eventually("the API server stores the field", func() error {
			return contains("the object", c.kubectl(`patch %s %s --type merge -p '{"spec": {"newer": "deny"}}' -o yaml`, c.crd, c.object), "newer: deny")
		})

		history := g.variables + "helm history " + c.release
		before := c.on(client, history)
		t.Log(g.fails(rollback, refusal))
		if after := c.on(client, history); after != before {
			t.Errorf("the refused rollback changed the history from\n%s\nto\n%s", before, after)
		}
		g.fails(upgrade, refusal)
		if err := contains("the object", c.kubectl("get %s %s -o yaml", c.crd, c.object), "newer: deny"); err != nil {
			t.Error(err)
		}

		c.kubectl(`patch %s %s --type merge -p '{"spec": {"newer": null}}'`, c.crd, c.object)
		c.on(client, g.variables+rollback)
	}
}
