package check

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/cli/output"
)

func TestOnlyUnsupportedOrUnknownSkewIsAWarning(t *testing.T) {
	const all = "manager, proxies and agents"
	for _, c := range []struct {
		plugin, agent, object string
		state                 output.State
	}{
		{"v0.6.0", "v0.3.0", all, output.OK},
		{"v0.5.0", "devel", all, output.Warning},
		{"v0.5.0", "v0.2.0", "Tenant prod-eu", output.Warning},
		{"v0.3.0", "v0.5.0", "CLI", output.Warning},
	} {
		o := clitest.BaseObjects(t)
		o.Lease(v1alpha1.SystemNamespace, v1alpha1.ManagerLease).Annotations = map[string]string{v1alpha1.AnnotationVersion: "v0.5.0"}
		o.Tenants[0].Status.AgentVersion = c.agent

		var r Report
		r.checkVersions(&Facts{Objects: o, Version: c.plugin})
		if len(r.Checks) != 1 || r.Checks[0].Object != c.object || r.Checks[0].State != c.state {
			t.Errorf("%+v: got %+v", c, r.Checks)
		}
	}
}
