package check

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/tenancy"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/yaml"
)

func TestCheckWarnsAboutLoosenedTenants(t *testing.T) {
	// A default installation with one joined cluster.
	const defaults = `
- {metadata: {name: local}, spec: {namespace: fairlead-local, allowHubNodes: true, targetCIDRs: [0.0.0.0/0, "::/0"]}}
- {metadata: {name: eu}, spec: {targetCIDRs: [10.1.0.0/24], quota: {targets: 10000}}}
- {metadata: {name: us}, spec: `

	for spec, want := range map[string][]string{
		"{targetCIDRs: [10.1.0.7/32]}":        nil,
		"{targetCIDRs: [10.1.0.0/24]}":        {"10.1.0.0/24 with Tenant us", "10.1.0.0/24 with Tenant eu"},
		"{targetCIDRs: [10.0.0.0/8]}":         {"inside the range 10.0.0.0/8 of Tenant us", "very broad"},
		"{targetCIDRs: [10.1.0.128/25]}":      {"inside the range 10.1.0.0/24 of Tenant eu"},
		"{targetCIDRs: [169.254.169.0/24]}":   {"cloud metadata"},
		"{targetCIDRs: [127.0.0.1/32]}":       {"loopback"},
		"{targetCIDRs: [10.96.0.0/24]}":       {"the hub's Service network"},
		"{targetCIDRs: [10.244.0.0/16]}":      {"the hub's Pod network"},
		"{mergeIngressNamespaces: true}":      {"spec.mergeIngressNamespaces"},
		"{shareTargets: true}":                {"spec.shareTargets"},
		"{externalEndpointNamespaces: [sql]}": {"their own Pods: sql"},
		"{externalHostNamespaces: [sso]}":     {"outside their cluster: sso"},
		"{quota: {ports: 2147483647}}":        {"exhaust the hub: ports"},

		"{defaultCertificateForAllHosts: true}": {"spec.defaultCertificateForAllHosts"},

		`{}, status: {conditions: [{type: Degraded, status: "True", reason: HostnameConflict, message: a.test}]}`: {"HostnameConflict: a.test"},
	} {
		t.Run(spec, func(t *testing.T) {
			var tenants []*v1alpha1.Tenant
			if err := yaml.UnmarshalStrict([]byte(defaults+spec+"}"), &tenants); err != nil {
				t.Fatal(err)
			}

			r := &Report{}
			hub := tenancy.HubNetworks{
				Services: tenancy.ParseRanges([]string{"10.96.0.0/12"}),
				Pods:     tenancy.ParseRanges([]string{"10.244.0.0/16"}),
			}
			r.checkSecurity(&Facts{Objects: &inspect.Objects{Tenants: tenants}, HubNetworks: hub})
			if len(r.Checks) != len(want) {
				t.Fatalf("got %+v, want warnings about %q", r.Checks, want)
			}
			for i, c := range r.Checks {
				if c.State != output.Warning || c.Fix == "" || !strings.Contains(c.Message, want[i]) {
					t.Errorf("got %+v, want a warning about %q with a fix", c, want[i])
				}
			}
		})
	}
}

func TestCheckFindsUsersOfTheReleaseNamespace(t *testing.T) {
	binding := func(namespace, name string) *rbacv1.RoleBinding {
		return &rbacv1.RoleBinding{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}}
	}
	hub := fake.NewClientBuilder().WithObjects(
		binding("platform", "developers"),
		binding("fairlead", "system:image-pullers"),
		binding("fairlead-system", "fairlead-manager"),
	).Build()

	for namespace, want := range map[string]int{"platform": 1, "fairlead": 0, "fairlead-system": 0, "": 0} {
		if got, err := sharedReleaseNamespace(t.Context(), hub, namespace); err != nil || len(got) != want {
			t.Errorf("release in namespace %q: got %v and error %v, want %d warnings", namespace, got, err, want)
		}
	}
}

func TestCheckFindsOptInFlags(t *testing.T) {
	args := []string{"proxy", "--pool=edge", "--allow-targets=10.0.0.0/8", "--allow-local-control-planes=false"}
	got := flagOptIns("DaemonSet fairlead-proxy", &corev1.PodSpec{Containers: []corev1.Container{{Args: args}}})
	if len(got) != 1 || !strings.HasPrefix(got[0].Message, "--allow-targets=10.0.0.0/8 ") {
		t.Errorf("got %+v, want only --allow-targets", got)
	}
}
