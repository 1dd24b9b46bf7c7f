package config_test

import "testing"

// Managers and proxies are shared, so one tenant's objects must not get them OOM-killed.
func TestSharedComponentsHaveNoMemoryLimit(t *testing.T) {
	for _, file := range []string{"manager/manager.yaml", "proxy/proxy.yaml"} {
		for _, w := range workloads(t, file) {
			for _, c := range w.Spec.Template.Spec.Containers {
				if limit, ok := c.Resources.Limits["memory"]; ok {
					t.Errorf("%s: container %s has memory limit %s, want none", file, c.Name, limit.String())
				}
				if c.Resources.Requests.Memory().IsZero() {
					t.Errorf("%s: container %s has no memory request", file, c.Name)
				}
			}
		}
	}
}
