package translate

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"pgregory.net/rapid"
)

// groupOf returns a TargetGroup. Target "n1" has UID n1 and address 10.0.0.1, and "n1/ADDRESS"
// overrides the address. listed names the targets in status.withinQuota.
func groupOf(name string, age int64, listed string, targets ...string) *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: name, CreationTimestamp: metav1.Unix(100-age, 0), Labels: map[string]string{"app": "web"}}}
	for _, x := range targets {
		uid, address, given := strings.Cut(x, "/")
		if !given {
			address = "10.0.0." + uid[1:]
		}
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: fmt.Sprintf("%s-%d", uid, len(g.Spec.Targets)), UID: uid, Addresses: []string{address}})
	}
	for _, uid := range strings.Fields(listed) {
		g.Status.WithinQuota = append(g.Status.WithinQuota, uid+"/10.0.0."+uid[1:])
	}
	return g
}

func withTargetCount(targets int32, g *v1alpha1.TargetGroup) *v1alpha1.TargetGroup {
	g.Status.TargetCount = targets
	return g
}

func tenantWithQuota(n int32) *v1alpha1.Tenant {
	t := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "a"}}
	t.Spec.TargetCIDRs = []string{"10.0.0.0/8"}
	t.Spec.Quota = &v1alpha1.TenantQuota{Targets: ptr.To(n)}
	return t
}

// Targets over the quota get no traffic, unless status.withinQuota already lists them.
func TestTargetsOverQuotaAreExcluded(t *testing.T) {
	type groups = []*v1alpha1.TargetGroup
	for _, c := range []struct {
		name   string
		groups groups
		bound  int32
		want   string // UIDs that receive traffic
		beyond int
	}{
		{"as many as allowed", groups{groupOf("x", 1, "", "n1", "n2")}, 2, "n1 n2", 0},
		{"zero quota", groups{groupOf("x", 1, "", "n1", "n2")}, 0, "", 2},
		{"no status: oldest group first", groups{groupOf("x", 1, "", "n1", "n2"), groupOf("y", 2, "", "n4", "n3")}, 3, "n1 n3 n4", 1},
		{"admitted targets precede new ones", groups{groupOf("x", 1, "n2 n3", "n1", "n2", "n3")}, 2, "n2 n3", 1},
		{"new target in an older group", groups{groupOf("x", 1, "n2 n3", "n2", "n3"), groupOf("y", 2, "", "n1")}, 2, "n2 n3", 1},
		{"the quota was lowered", groups{groupOf("x", 1, "n1 n2 n3", "n1", "n2", "n3", "n4")}, 1, "n1 n2 n3", 1},
		{"lowered quota and a removed target", groups{groupOf("x", 1, "n1 n2 n3", "n2", "n3", "n4")}, 1, "n2 n3", 1},
		{"removal frees quota", groups{groupOf("x", 1, "n1 n2", "n2", "n3")}, 2, "n2 n3", 0},
		{"one of two new targets fits", groups{groupOf("x", 1, "n1 n2", "n2", "n4", "n3")}, 2, "n2 n4", 1},
		{"status without quota information", groups{withTargetCount(2, groupOf("x", 1, "", "n1", "n2")), groupOf("y", 2, "", "n3")}, 1, "n1 n2", 1},
		{"status with no targets", groups{withTargetCount(0, groupOf("x", 1, "", "n1", "n2"))}, 1, "n1", 1},
		{"shared Node counts once", groups{groupOf("x", 1, "", "n1", "n2"), groupOf("y", 2, "", "n2", "n1"), groupOf("z", 3, "", "n1")}, 2, "n1 n2", 0},
		{"same UID with different addresses", groups{groupOf("x", 1, "n1", "n1"), groupOf("y", 2, "", "n1/10.0.0.7"), groupOf("z", 3, "", "n1/10.0.0.8")}, 1, "n1", 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := hub{}
			for _, g := range c.groups {
				h[keyOf(g)] = g
			}
			for _, o := range validHub() {
				if _, group := o.(*v1alpha1.TargetGroup); !group {
					h[keyOf(o)] = o
				}
			}
			tenant := tenantWithQuota(c.bound)
			h[keyOf(tenant)] = tenant
			s := Build(h.objects(slices.Sorted(maps.Keys(h))), Options{ProxyPool: "edge"}).Tenants["a"]
			var got []string
			for _, g := range s.Groups {
				for _, m := range g.Targets {
					got = append(got, m.UID)
				}
			}
			slices.Sort(got)
			if text := strings.Join(got, " "); text != c.want {
				t.Errorf("got targets %q, want %q", text, c.want)
			}
			var overLimit []lb.Problem
			for _, p := range s.Problems {
				if p.Reason == clusterv1.ReasonQuotaExceeded {
					overLimit = append(overLimit, p)
				}
			}
			if len(overLimit) != c.beyond {
				t.Errorf("got %d quota problems, want %d: %+v", len(overLimit), c.beyond, overLimit)
			}
			for _, p := range overLimit {
				if p.Object.Kind != lb.KindTargetGroup || !strings.HasPrefix(p.Field, "spec.targets[") || !strings.Contains(p.Message, "spec.quota.targets") || p.Effect != lb.Degraded {
					t.Errorf("%+v", p)
				}
			}
		})
	}
}

func TestAdmitLeavesTargetsForOtherNamespaces(t *testing.T) {
	group := func(origin string, age int64, targets int) *v1alpha1.TargetGroup {
		g := groupOf(origin, age, "")
		g.Annotations = map[string]string{v1alpha1.AnnotationOrigin: origin}
		for i := range targets {
			g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{UID: fmt.Sprint(origin, i), Addresses: []string{"10.0.0.1"}})
		}
		return g
	}
	expectOverQuota := func(quota int32, groups []*v1alpha1.TargetGroup, want ...int) Admission {
		t.Helper()
		a := Admit(groups, tenantWithQuota(quota))
		for i, g := range groups {
			if got := a.CountOverQuota(g); got != want[i] {
				t.Errorf("%q has %d targets over the quota, want %d", g.Name, got, want[i])
			}
		}
		return a
	}
	noisy, quiet := group("Service/noisy/web", 2, 1200), group("Service/quiet/web", 1, 50)

	a := expectOverQuota(1000, []*v1alpha1.TargetGroup{noisy}, 400)
	if cause := a.cause(noisy, 800); !strings.Contains(cause, "its namespace has used up its share") {
		t.Errorf("got the cause %q", cause)
	}

	t.Log("The share of the noisy namespace shrinks, but it keeps its targets.")
	noisy.Status.WithinQuota = a.AdmittedKeys(noisy)
	quiet.Status.WithinQuota = a.AdmittedKeys(quiet)
	expectOverQuota(1000, []*v1alpha1.TargetGroup{noisy, quiet}, 400, 0)
	expectOverQuota(1000, []*v1alpha1.TargetGroup{noisy, group("Service/new/web", 0, 50)}, 400, 0)

	t.Log("Nodes serve all namespaces, so they can use the whole quota, even if a Service lists them first.")
	nodes, local := group("", 1, 1000), group("Service/noisy/local", 2, 0)
	local.Spec.Targets = nodes.Spec.Targets
	expectOverQuota(1000, []*v1alpha1.TargetGroup{local, nodes, group("Service/new/web", 0, 50)}, 0, 0, 50)

	t.Log("One namespace can use all of a small quota.")
	expectOverQuota(100, []*v1alpha1.TargetGroup{group("Service/only/web", 0, 101)}, 1)
}

// Admit never drops a previously admitted target, and admits new ones only up to the quota.
func TestAdmitInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var groups []*v1alpha1.TargetGroup
		for i := range rapid.IntRange(0, 4).Draw(t, "groups") {
			g := drawTargetGroup(t)
			g.Name = fmt.Sprintf("g-%d", i)
			groups = append(groups, g)
		}
		bound := rapid.IntRange(0, 6).Draw(t, "bound")
		tenant := tenantWithQuota(int32(bound))
		a := Admit(groups, tenant)
		listed, within, all := map[string]bool{}, map[string]bool{}, map[string]bool{}
		for _, g := range groups {
			for i := range g.Spec.Targets {
				key := quotaKey(&g.Spec.Targets[i])
				all[key] = true
				listed[key] = listed[key] || previouslyAdmitted(g)[key]
			}
			for _, key := range a.AdmittedKeys(g) {
				within[key] = true
			}
		}
		maps.DeleteFunc(listed, func(_ string, is bool) bool { return !is })
		if upper := min(max(bound, len(listed)), len(all)); len(within) != upper || CountTargets(groups) != len(all) {
			t.Fatalf("got %d admitted, want %d; got %d in total, want %d", len(within), upper, CountTargets(groups), len(all))
		}
		for key := range listed {
			if !within[key] {
				t.Fatalf("previously admitted target %s is excluded", key)
			}
		}
		for _, g := range groups { // Recording the admitted targets in the status must not change what Admit returns.
			g.Status.WithinQuota, g.Status.OverQuota = a.AdmittedKeys(g), int32(a.CountOverQuota(g))
		}
		slices.Reverse(groups)
		if again := Admit(groups, tenant); !again.equal(a) {
			t.Fatalf("second Admit returned %v, want %v", again, a)
		}
	})
}

func TestQuotaKey(t *testing.T) {
	for want, addresses := range map[string][]string{
		"u/10.0.0.1":                            {"10.0.0.1", "10.0.0.2"},
		"u/10.0.0.2,fd00::1":                    {"fd00::1", "::ffff:10.0.0.2", "elb.example"},
		"u/elb.example":                         {"ELB.example", "nlb.example"},
		"u/":                                    {"fe80::1%eth0"},
		"u/" + netip.IPv6Unspecified().String(): {"::"},
	} {
		if got := quotaKey(&v1alpha1.Target{UID: "u", Addresses: addresses}); got != want {
			t.Errorf("%q is %s, want %s", addresses, got, want)
		}
	}
}
