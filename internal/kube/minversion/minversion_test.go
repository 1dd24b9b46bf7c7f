package minversion

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVersionsIgnoreVendorSuffixes(t *testing.T) {
	for version, want := range map[string]struct{ hub, tenant bool }{
		"v1.9.0":              {},
		"v1.29.15+k3s1":       {},
		"v1.30.0-eks-036c24b": {tenant: true},
		"v1.31.9+rke2r1":      {tenant: true},
		"v1.32.0-gke.1448000": {hub: true, tenant: true},
	} {
		hub, tenant := Hub.CheckVersion(version), Tenant.CheckVersion(version)
		if (hub == nil) != want.hub || (tenant == nil) != want.tenant {
			t.Errorf("%s: got errors %v and %v, want support for %+v", version, hub, tenant, want)
		}
	}
}

func TestChartsAndGuideHaveSameVersions(t *testing.T) {
	expect := func(path, want string) {
		t.Helper()
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(strings.Fields(string(text)), " "), want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
	glob := func(pattern string) []string {
		t.Helper()
		paths, err := filepath.Glob(pattern)
		if len(paths) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		return paths
	}

	expect("../../../charts/helpers.tpl", fmt.Sprintf(`dict "hub" %q "tenant" %q "helm" %q`, OldestHub, OldestTenant, OldestHelm))
	for _, templates := range glob("../../../charts/*/templates") {
		role := Hub
		if strings.Contains(templates, "fairlead-agent") {
			role = Tenant
		}
		expect(templates+"/versions.yaml", fmt.Sprintf(`"fairlead.checkVersions" (dict "root" . "role" %q)`, role))
	}

	// Helm creates the CRDs in this order before it renders a template, and stops at the first error.
	expect(glob("../../../charts/fairlead/crds/*.yaml")[0], "needs Kubernetes "+OldestHub)

	for _, want := range []string{"Kubernetes " + OldestHub, "Kubernetes " + OldestTenant, "Helm " + OldestHelm, "Linux " + OldestLinux} {
		expect("../../../docs/getting-started.md", want)
	}
}
