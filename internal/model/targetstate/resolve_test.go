package targetstate

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"pgregory.net/rapid"
)

func TestAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		have  string // space-separated type=value pairs
		types []string
		own   []string
		want  string
	}{
		"no address yet":                        {"", nil, nil, ""},
		"InternalIP is preferred by default":    {"ExternalIP=203.0.113.4 InternalIP=10.0.0.4", nil, nil, "10.0.0.4"},
		"ExternalIP is preferred on request":    {"ExternalIP=203.0.113.4 InternalIP=10.0.0.4", []string{"ExternalIP", "InternalIP"}, nil, "203.0.113.4"},
		"no address of the requested type":      {"InternalIP=10.0.0.4", []string{"ExternalIP"}, nil, ""},
		"only ExternalIPs":                      {"ExternalIP=10.0.0.4 ExternalIP=10.0.0.5", nil, nil, "10.0.0.4"},
		"one of each family":                    {"InternalIP=10.0.0.4 InternalIP=fd00::4 InternalIP=10.0.0.5 InternalIP=fd00::5", nil, nil, "10.0.0.4 fd00::4"},
		"IPv6 first makes no difference":        {"InternalIP=fd00::4 InternalIP=10.0.0.4", nil, nil, "10.0.0.4 fd00::4"},
		"each family's best type":               {"ExternalIP=2001:db8::4 ExternalIP=203.0.113.4 InternalIP=10.0.0.4", nil, nil, "10.0.0.4 2001:db8::4"},
		"with a mask":                           {"InternalIP=10.0.0.4/24 InternalIP=fd00::4/64", nil, nil, "10.0.0.4 fd00::4"},
		"with brackets":                         {"InternalIP=[fd00::4]", nil, nil, "fd00::4"},
		"IPv4 written as IPv6":                  {"InternalIP=::ffff:10.0.0.4", nil, nil, "10.0.0.4"},
		"load balancer address is skipped":      {"InternalIP=192.0.2.7 InternalIP=10.0.0.4", nil, []string{"192.0.2.7", "api.example.com"}, "10.0.0.4"},
		"only the load balancer address":        {"InternalIP=192.0.2.7/32", nil, []string{"192.0.2.7"}, ""},
		"link-local, zoned, multicast, none":    {"InternalIP=169.254.0.4 InternalIP=fe80::4 InternalIP=fd00::4%eth0 InternalIP=224.0.0.1 InternalIP=0.0.0.0", nil, nil, ""},
		"loopback and another address":          {"InternalIP=127.0.0.1 ExternalIP=203.0.113.4", nil, nil, "203.0.113.4"},
		"loopback alone":                        {"InternalIP=127.0.77.4", nil, nil, "127.0.77.4"},
		"no address, but names":                 {"Hostname=cp-1 ExternalDNS=cp-1.example.com InternalDNS=CP-1.Internal.", nil, nil, "cp-1.internal"},
		"IP address is preferred over DNS name": {"InternalDNS=cp-1.internal ExternalIP=203.0.113.4", nil, nil, "203.0.113.4"},
		"Hostname on request":                   {"Hostname=cp-1", []string{"InternalIP", "Hostname"}, nil, "cp-1"},
		"IP address with a DNS type":            {"InternalDNS=10.0.0.4", nil, nil, "10.0.0.4"},
		"DNS name with an IP type":              {"InternalIP=cp-1.internal", nil, nil, ""},
		"malformed values":                      {"InternalIP=10.0.0 InternalDNS=cp_1", nil, nil, ""},
		"a type that is unknown":                {"WeirdIP=10.0.0.4", nil, nil, ""},
	} {
		var have []Address
		for _, s := range strings.Fields(c.have) {
			kind, value, _ := strings.Cut(s, "=")
			have = append(have, Address{kind, value})
		}
		if got := strings.Join(Addresses(have, c.types, MatchAddresses(c.own...)), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// For any input, the selected addresses are valid in a TargetGroup and exclude the load balancer's
// address.
func TestAddressesAreValidTargetAddresses(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		own := rapid.StringMatching(`(10\.0\.0\.[1-3]|fd00::[1-3])`).Draw(t, "own")
		var have []Address
		for range rapid.IntRange(0, 6).Draw(t, "n") {
			have = append(have, Address{
				rapid.SampledFrom([]string{"InternalIP", "ExternalIP", "InternalDNS", "ExternalDNS", "Hostname"}).Draw(t, "type"),
				rapid.OneOf(rapid.StringMatching(`(10\.0\.0\.[1-9]|fd00::[1-9]|127\.0\.0\.1|fe80::1)(/[0-9]{1,3})?`), rapid.StringMatching(`[a-zA-Z0-9._:/-]{0,20}`), rapid.String()).Draw(t, "value"),
			})
		}
		got := Addresses(have, rapid.SampledFrom([][]string{nil, {"Hostname", "InternalIP"}}).Draw(t, "types"), MatchAddresses(own))
		four, six := 0, 0
		for _, a := range got {
			switch ip, err := netip.ParseAddr(a); {
			case err != nil && (len(got) > 1 || len(a) > 253 || a == ""):
				t.Fatalf("got invalid addresses %q for input %v", got, have)
			case err != nil:
			case a == own || ip.String() != a || ip.IsLinkLocalUnicast():
				t.Fatalf("got invalid addresses %q for input %v", got, have)
			case ip.Is4():
				four++
			default:
				six++
			}
		}
		if four > 1 || six > 1 {
			t.Fatalf("got invalid addresses %q for input %v", got, have)
		}
	})
}

func TestPlace(t *testing.T) {
	target := func(name string, change ...func(*Resolved)) Resolved {
		r := Resolved{Name: name, UID: "uid-" + name, Addresses: []string{"10.0.0.4"}, State: serving}
		for _, f := range change {
			f(&r)
		}
		return r
	}
	show := func(groups [][]v1alpha1.Target) string {
		var out []string
		for _, g := range groups {
			var names []string
			for _, t := range g {
				names = append(names, fmt.Sprintf("%s:%s:%s", t.Name, t.State, strings.Join(t.Addresses, ",")))
			}
			out = append(out, strings.Join(names, " "))
		}
		return strings.Join(out, " | ")
	}
	weight := int32(3)
	have := [][]v1alpha1.Target{{{Name: "b", UID: "uid-b", Addresses: []string{"10.0.0.2"}, State: serving, Weight: &weight}}}
	got := Place(have, []Resolved{target("c"), target("b", func(r *Resolved) { r.Addresses, r.State = nil, draining }), target("a"), target("x", func(r *Resolved) { r.State = Absent })})
	if want := "a:Serving:10.0.0.4 b:Draining:10.0.0.2 c:Serving:10.0.0.4"; show(got) != want {
		t.Errorf("got %s, want %s", show(got), want)
	}
	if w := got[0][1].Weight; w == nil || *w != 3 {
		t.Errorf("weight = %v, want 3", w)
	}
	if show(have) != "b:Serving:10.0.0.2" {
		t.Errorf("Place modified its input: %s", show(have))
	}
	recreated := Place(have, []Resolved{{Name: "b", UID: "uid-new", State: serving}})
	if show(recreated) != "b:Serving:" || recreated[0][0].Weight != nil {
		t.Errorf("recreated target inherited the old address or weight: %s", show(recreated))
	}
	if got := Place(nil, nil); len(got) != 1 || len(got[0]) != 0 {
		t.Errorf("Place(nil, nil) = %v, want one empty group", got)
	}
}

// Adding or removing a target changes at most one group, and no group exceeds MaxTargets.
func TestTargetsStayInTheirGroups(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		alive := map[string]bool{}
		var groups [][]v1alpha1.Target
		place := func() {
			var all []Resolved
			for name := range alive {
				all = append(all, Resolved{Name: name, UID: "uid-" + name, State: serving})
			}
			groups = Place(groups, all)
		}
		for i := range rapid.IntRange(0, 350).Draw(t, "targets") {
			alive[fmt.Sprintf("m%03d", i)] = true
		}
		place()
		for range rapid.IntRange(1, 20).Draw(t, "changes") {
			name := fmt.Sprintf("m%03d", rapid.IntRange(0, 360).Draw(t, "which"))
			if alive[name] {
				delete(alive, name)
			} else {
				alive[name] = true
			}
			before := groups
			place()
			changed, total := 0, 0
			for i, g := range groups {
				if len(g) > MaxTargets {
					t.Fatalf("group %d has %d targets, want at most MaxTargets", i, len(g))
				}
				total += len(g)
				if i >= len(before) || !slices.EqualFunc(g, before[i], func(a, b v1alpha1.Target) bool { return a.UID == b.UID }) {
					changed++
				}
			}
			if changed > 1 || total != len(alive) {
				t.Fatalf("%d groups changed, %d of %d targets are placed", changed, total, len(alive))
			}
		}
	})
}

func TestMachineSelectorAndRole(t *testing.T) {
	lb := func(change ...func(*clusterv1.LoadBalancerSpec)) *clusterv1.LoadBalancer {
		l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Name: "my-cluster-control-plane-lb"}}
		for _, f := range change {
			f(&l.Spec)
		}
		return l
	}
	machine := labels.Set{ClusterNameLabel: "my-cluster", NameLabel: "my-cluster-control-plane-lb", ControlPlaneLabel: ""}
	named := func(s *clusterv1.LoadBalancerSpec) { s.ClusterName = "my-cluster" }
	empty := func(s *clusterv1.LoadBalancerSpec) { s.Selector = &metav1.LabelSelector{} }
	printed := func(s *clusterv1.LoadBalancerSpec) {
		s.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{ClusterNameLabel: "my-cluster", NameLabel: "my-cluster-control-plane-lb"}}
	}
	workers := func(s *clusterv1.LoadBalancerSpec) {
		s.Selector = &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: ControlPlaneLabel, Operator: metav1.LabelSelectorOpDoesNotExist}}}
	}
	broken := func(s *clusterv1.LoadBalancerSpec) {
		s.Selector = &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "a", Operator: "Like"}}}
	}
	for name, c := range map[string]struct {
		l       *clusterv1.LoadBalancer
		cluster string
		selects bool
		err     string
	}{
		"no selector":               {lb(named), "my-cluster", true, ""},
		"empty selector":            {lb(named, empty), "my-cluster", true, ""},
		"explicit default selector": {lb(printed), "my-cluster", true, ""},
		"different Cluster":         {lb(func(s *clusterv1.LoadBalancerSpec) { s.ClusterName = "other" }), "other", false, ""},
		"custom selector":           {lb(named, workers), "my-cluster", false, ""},
		"invalid selector":          {lb(named, broken), "my-cluster", false, "spec.selector"},
		"neither":                   {lb(), "", false, "spec.clusterName"},
	} {
		s, err := Selector(c.l)
		if (err == nil) != (c.err == "") || err != nil && !strings.HasPrefix(err.Error(), c.err) {
			t.Errorf("%s: %v", name, err)
		}
		if s.Matches(machine) != c.selects || ClusterName(c.l) != c.cluster {
			t.Errorf("%s: unexpected result: matches = %v, Cluster = %q", name, s.Matches(machine), ClusterName(c.l))
		}
	}
	for _, c := range []struct {
		cluster, controlPlane map[string]string
		spec, want            clusterv1.Role
	}{
		{nil, nil, "", clusterv1.RoleWorkload},
		{map[string]string{NameAnnotation: "my-cluster-control-plane-lb"}, nil, "", clusterv1.RoleControlPlane},
		{nil, map[string]string{NameAnnotation: "my-cluster-control-plane-lb"}, "", clusterv1.RoleControlPlane},
		{map[string]string{NameAnnotation: "another"}, map[string]string{NameAnnotation: "my-cluster-control-plane-lb"}, "", clusterv1.RoleWorkload},
		{map[string]string{NameAnnotation: "my-cluster-control-plane-lb"}, nil, clusterv1.RoleWorkload, clusterv1.RoleWorkload},
		{nil, nil, clusterv1.RoleControlPlane, clusterv1.RoleControlPlane},
		{map[string]string{clusterv1.ClassAnnotation: "edge"}, nil, "", clusterv1.RoleWorkload}, // With this annotation, the control plane uses another LoadBalancer, "prod-api".
	} {
		if got := RoleOf(lb(func(s *clusterv1.LoadBalancerSpec) { s.Role = c.spec }), ControlPlaneLoadBalancerName("prod", c.cluster, c.controlPlane)); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// Generated LoadBalancer names are unique and are valid label values.
func TestDefaultLoadBalancerName(t *testing.T) {
	class := map[string]string{clusterv1.ClassAnnotation: "edge"}
	if got := ControlPlaneLoadBalancerName("prod", class, nil); got != "prod-api" {
		t.Errorf("%q", got)
	}
	if got := ControlPlaneLoadBalancerName("prod", class, map[string]string{NameAnnotation: "mine"}); got != "mine" {
		t.Errorf("%q", got)
	}
	seen := map[string]bool{}
	for _, cluster := range []string{strings.Repeat("a", 59), strings.Repeat("a", 60), strings.Repeat("a", 61), strings.Repeat("a", 50) + "---------b"} {
		got := DefaultLoadBalancerName(cluster)
		if len(got) > 63 || !dnsName.MatchString(got) || seen[got] || got != DefaultLoadBalancerName(cluster) {
			t.Errorf("%s: %s", cluster, got)
		}
		seen[got] = true
	}
}

func TestNeedsLabel(t *testing.T) {
	of := func(pairs ...string) labels.Set {
		out := labels.Set{ClusterNameLabel: "my-cluster", ControlPlaneLabel: ""}
		for i := 0; i < len(pairs); i += 2 {
			out[pairs[i]] = pairs[i+1]
		}
		return out
	}
	worker := labels.Set{ClusterNameLabel: "my-cluster"}
	for name, c := range map[string]struct {
		machine  labels.Set
		deleting bool
		named    string
		want     bool
	}{
		"control plane Machine": {of(), false, "lb", true},
		"already labeled":       {of(NameLabel, "lb"), false, "lb", false},
		"different label value": {of(NameLabel, "old"), false, "lb", true},
		"a worker":              {worker, false, "lb", false},
		"different Cluster":     {of(ClusterNameLabel, "other"), false, "lb", false},
		"it is being deleted":   {of(), true, "lb", false},
		"no LoadBalancer name":  {of(), false, "", false},
	} {
		if got := NeedsLabel(c.machine, c.deleting, "my-cluster", c.named); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
