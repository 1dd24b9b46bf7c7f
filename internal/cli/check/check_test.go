package check

import (
	"strings"
	"testing"
)

func TestMissingObjectCanBeInstalledFromChart(t *testing.T) {
	for area, want := range map[string]string{
		areaCRDs:       "helm upgrade fairlead CHART",
		areaRoles:      "helm upgrade fairlead CHART",
		areaTenant:     "helm upgrade fairlead-agent CHART",
		areaManagement: "unpacked Helm chart",
	} {
		r := Report{}
		r.checkInstalled([]Installed{{Area: area, Kind: "ClusterRole", Name: "example", State: InstalledMissing}})
		if len(r.Checks) != 1 || !strings.Contains(r.Checks[0].Fix, want) {
			t.Errorf("area %s: got %+v, want one result whose fix contains %q", area, r.Checks, want)
		}
	}
}
