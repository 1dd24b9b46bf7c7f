package check

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/cli/output"
)

func TestCheckManagementCluster(t *testing.T) {
	for name, c := range map[string]struct {
		management ManagementFacts
		want       string
	}{
		"no problems":         {ManagementFacts{HubUID: "hub", Permissions: []Permissions{{Area: areaManagement, Identity: "x"}}}, ""},
		"cluster is the hub":  {ManagementFacts{HubUID: "here"}, "broken cluster: this cluster is the hub"},
		"conflicting manager": {ManagementFacts{HubUID: "hub", Manager: "manager m is the leader"}, "broken manager: manager m is the leader"},
		"no Cluster API":      {ManagementFacts{HubUID: "hub", MissingKinds: []string{"Machine"}}, "warning Machine: "},
		"missing CRD":         {ManagementFacts{HubUID: "hub", Installed: []Installed{{Area: areaManagement, Kind: "CustomResourceDefinition", Name: "y", State: InstalledMissing}}}, "broken CustomResourceDefinition y: not found"},
		"missing permission":  {ManagementFacts{HubUID: "hub", Permissions: []Permissions{{Area: areaManagement, Identity: "x", Missing: []string{"patch machines"}, Fix: installCommand(areaManagement)}}}, "broken x: lacks permission to patch machines"},
	} {
		r := Report{}
		r.checkManagement(&ClusterFacts{UID: "here", Management: &c.management})
		var bad []string
		for _, x := range r.Checks {
			if x.Area != areaManagement {
				t.Errorf("%s: area %s", name, x.Area)
			}
			if x.State != output.OK {
				bad = append(bad, string(x.State)+" "+x.Object+": "+x.Message)
				if x.Fix == "" {
					t.Errorf("%s: %s has no suggested fix", name, x.Message)
				}
			}
		}
		if len(bad) > 1 || (len(bad) == 1) != (c.want != "") || c.want != "" && !strings.HasPrefix(bad[0], c.want) {
			t.Errorf("%s: %q, want %q", name, bad, c.want)
		}
	}
}
