package schema_test

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// privatePortsPerAddress is the size of the default range of --private-ports.
const privatePortsPerAddress = 4536

// testDefaultQuota checks that a Tenant has finite quotas however little of it is written.
func testDefaultQuota(t *testing.T, h *hub) {
	for name, spec := range map[string]string{"no-spec": "", "no-quota": "spec: {}", "some-quota": "spec: {quota: {connections: 5}}"} {
		manifest := "apiVersion: fairlead.dev/v1alpha1\nkind: Tenant\nmetadata: {name: " + name + "}\n" + spec
		tenant := h.createWithStatus(t, h.namespace(t), kubetest.Parse(t, manifest))
		for _, field := range []string{"loadBalancers", "addresses", "ports", "targets", "routes"} {
			if limit, _, err := unstructured.NestedInt64(tenant.Object, "spec", "quota", field); err != nil || limit <= 0 {
				t.Errorf("%s: got spec.quota.%s %d and error %v, want a default", name, field, limit, err)
			}
		}

		ports, _, _ := unstructured.NestedInt64(tenant.Object, "spec", "quota", "ports") // The loop reports errors.
		if ports > privatePortsPerAddress/2 {
			t.Errorf("%s: with spec.quota.ports %d, one tenant can take most private ports of a shared address", name, ports)
		}
	}
}
