package check

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/cli/inspect"
	"sigs.k8s.io/yaml"
)

func TestCheckNamesProxiesThatCanBlockEnvoysReplacement(t *testing.T) {
	// No proxy has a Lease.
	const hub = `
Proxies:
- {metadata: {name: hub-1}, status: {phase: Decommissioned}}
- {metadata: {name: hub-2}, status: {phase: Serving}}
- {metadata: {name: hub-3}, spec: {fenced: {by: admin}}, status: {phase: Serving}}
`
	f := &Facts{Objects: &inspect.Objects{}}
	if err := yaml.UnmarshalStrict([]byte(hub), f.Objects); err != nil {
		t.Fatal(err)
	}

	r := &Report{}
	r.checkEnvoyRollout(f)
	if len(r.Checks) > 0 {
		t.Fatalf("got %+v, want no warning without a rollout", r.Checks)
	}

	f.EnvoyUpdating = true
	r.checkEnvoyRollout(f)
	for _, want := range []string{"hub-2, hub-3 are unreachable", "delete pods --force --field-selector spec.nodeName=hub-2"} {
		if len(r.Checks) != 1 || !strings.Contains(r.Checks[0].Fix, want) {
			t.Errorf("got %+v, want one warning with %q", r.Checks, want)
		}
	}
}
