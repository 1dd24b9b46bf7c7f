package translate

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// rejectIdleTimeouts is the Check function of a data plane without idle timeouts.
func rejectIdleTimeouts(s *lb.Snapshot) []lb.Problem {
	var out []lb.Problem
	for _, f := range s.Frontends {
		if f.IdleTimeout > 0 {
			out = append(out, lb.Problem{
				Object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(f.ID.Tenant), Name: f.ID.LoadBalancer, Port: f.ID.Port, Protocol: f.ID.Protocol},
				Field:  "spec.idleTimeout", Reason: clusterv1.ReasonNotSupported, Message: "idle timeouts are not supported",
			})
		}
	}
	return out
}

// shopObjects returns the LoadBalancer shop/web with its class, two TargetGroups and an Address.
func shopObjects() (*clusterv1.LoadBalancer, []metav1.Object) {
	l := validLoadBalancer()
	group := func(app, address string) *v1alpha1.TargetGroup {
		return &v1alpha1.TargetGroup{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: app, Labels: map[string]string{"app": app}},
			Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: app, UID: app, Addresses: []string{address}}}},
		}
	}
	return l, []metav1.Object{
		validClass(), l, group("web", "10.0.0.1"), group("db", "10.0.0.2"),
		&v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.7"}, Spec: v1alpha1.AddressSpec{
			Address: "192.0.2.7", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated,
			Holders: []v1alpha1.Holder{{Namespace: "shop", Name: "web", Ports: []string{"TCP/80", "TCP/443"}}},
		}},
	}
}

func TestRejectedFrontendKeepsLastGoodConfig(t *testing.T) {
	l, objects := shopObjects()
	b := New(Options{ProxyPool: "edge", Check: rejectIdleTimeouts})
	for _, o := range objects {
		b.Set(o)
	}
	good := b.Config()
	b.SetLastGood(good)

	// This update sets an unsupported idle timeout and changes the selector. Neither change may take
	// effect.
	bad := l.DeepCopy()
	bad.Spec.IdleTimeout = duration(time.Minute)
	bad.Spec.Selector.MatchLabels["app"] = "db"
	b.Set(bad)
	kept := b.Config()
	s := kept.Tenants["shop"]
	if c := lb.Diff(good, kept); !c.Empty() {
		t.Fatalf("got changes %+v, want none", c)
	}
	if len(s.Rejected) != 2 || s.Rejected[0].Field != "spec.idleTimeout" {
		t.Fatalf("%+v", s.Rejected)
	}

	// Although its update was rejected, the frontend still follows changes to the targets that its
	// last valid selector matches.
	moved := objects[2].(*v1alpha1.TargetGroup).DeepCopy()
	moved.Spec.Targets[0].Addresses = []string{"10.0.0.9"}
	b.Set(moved)
	g := b.Config().Tenants["shop"].Groups["IPv4:app=web"]
	if len(g.Targets) != 1 || g.Targets[0].Address.String() != "10.0.0.9" {
		t.Fatalf("%+v", g)
	}

	// Each of these changes must stop the traffic instead of falling back to the previous
	// configuration.
	for name, withdraw := range map[string]metav1.Object{
		"release":    &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.7"}, Spec: v1alpha1.AddressSpec{Address: "192.0.2.7", ProxyPool: "edge", Phase: v1alpha1.AddressReleasing}},
		"suspension": &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop"}, Spec: v1alpha1.TenantSpec{Suspend: true}},
		"permission": &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop"}, Spec: v1alpha1.TenantSpec{Classes: []string{"core"}}},
		"deletion": func() metav1.Object {
			x := bad.DeepCopy()
			x.DeletionTimestamp = &metav1.Time{}
			return x
		}(),
	} {
		deleted := New(Options{ProxyPool: "edge", Check: rejectIdleTimeouts, LastGood: good})
		for _, o := range append(slices.Clone(objects), bad, withdraw) {
			deleted.Set(o)
		}
		if p := deleted.Config(); len(p.Listeners) > 0 {
			t.Errorf("%s: still served: %+v", name, p.Listeners)
		}
	}

	// Once the spec is fixed, the new selector takes effect and the old one is dropped from the
	// cache.
	fixed := bad.DeepCopy()
	fixed.Spec.IdleTimeout = nil
	b.Set(fixed)
	s = b.Config().Tenants["shop"]
	if len(s.Rejected) > 0 || len(s.Groups) != 1 || s.Groups["IPv4:app=db"] == nil {
		t.Fatalf("%+v", s)
	}
	if n := b.namespaces["shop"]; len(n.selections) != 1 || len(n.retained) != 0 {
		t.Errorf("leaked selections: %v %v", n.selections, n.retained)
	}
}

func TestRejectedNewFrontendIsOmitted(t *testing.T) {
	l, objects := shopObjects()
	l.Spec.IdleTimeout = duration(time.Minute)
	b := New(Options{ProxyPool: "edge", Check: rejectIdleTimeouts})
	for _, o := range objects {
		b.Set(o)
	}
	p := b.Config()
	if s := p.Tenants["shop"]; len(p.Listeners) > 0 || len(s.Rejected) != 2 {
		t.Fatalf("%+v", s)
	}
}

// If a port has two addresses and the data plane rejects one, the other must still be served.
func TestRejectedAddressDoesNotAffectOthers(t *testing.T) {
	_, objects := shopObjects()
	six := objects[4].(*v1alpha1.Address).DeepCopy()
	six.Name, six.Spec.Address = "fd00-7", "fd00::7"
	check := func(s *lb.Snapshot) []lb.Problem {
		var out []lb.Problem
		for _, f := range s.Frontends {
			if f.ID.Address.Is6() {
				out = append(out, lb.Problem{Object: lb.ObjectRef{
					Kind: lb.KindLoadBalancer, Namespace: "shop", Name: f.ID.LoadBalancer, Port: f.ID.Port, Protocol: f.ID.Protocol, Address: f.ID.Address,
				}, Field: "spec.ipFamilies", Reason: clusterv1.ReasonNotSupported})
			}
		}
		return out
	}
	b := New(Options{ProxyPool: "edge", Check: check})
	for _, o := range append(objects, six) {
		b.Set(o)
	}
	p := b.Config()
	if len(p.Listeners) != 2 || !p.Listeners[0].Socket.Address.Is4() || !p.Listeners[1].Socket.Address.Is4() || len(p.Tenants["shop"].Rejected) != 2 {
		t.Errorf("%+v", p.Listeners)
	}
}

func TestPreferSameZoneRequiresProxyZone(t *testing.T) {
	l, objects := shopObjects()
	l.Spec.TrafficDistribution = clusterv1.PreferSameZone
	for zone, want := range map[string]int{"": 1, "east": 0} {
		b := New(Options{ProxyPool: "edge", Zone: zone})
		for _, o := range objects {
			b.Set(o)
		}
		s := b.Config().Tenants["shop"]
		if len(s.Frontends) != 2 || len(s.Rejected) != want || want > 0 && s.Rejected[0].Effect != lb.Degraded {
			t.Errorf("zone %q: %+v", zone, s.Rejected)
		}
		for _, p := range s.Pools {
			if p.Zone != zone {
				t.Errorf("zone %q: %+v", zone, p)
			}
		}
	}
}

func TestGroupIDRoundTrip(t *testing.T) {
	for _, l := range []*metav1.LabelSelector{
		nil, {MatchLabels: map[string]string{"a/b": "c", "d": ""}},
		{MatchExpressions: []metav1.LabelSelectorRequirement{
			{Key: "x", Operator: "In", Values: []string{"2", "1"}}, {Key: "y", Operator: "NotIn", Values: []string{"1"}},
			{Key: "z", Operator: "Exists"}, {Key: "w", Operator: "DoesNotExist"},
		}},
	} {
		x := validLoadBalancer()
		x.Spec.Selector = l
		s, err := Selector(x)
		if err != nil {
			t.Fatal(err)
		}
		for want := range families {
			f, key, ok := parseGroupID(groupID(want, selectionKey(s)))
			again, err := parseSelectionKey(key)
			if !ok || f != want || err != nil || selectionKey(again) != key {
				t.Errorf("%v: %v %q, %v, %v", l, f, key, again, err)
			}
		}
	}
}

func TestBlockedFamilyIsRestrictedInsteadOfDrained(t *testing.T) {
	l, objects := shopObjects()
	b := New(Options{ProxyPool: "edge"})
	for _, o := range objects {
		b.Set(o)
	}
	blocked := l.DeepCopy()
	blocked.Spec.SourceRanges = []string{"2001:db8::/32"}
	b.Set(blocked)
	if f := b.Config().Tenants["shop"].Frontends; len(f) == 0 || len(f[0].Sources) != 1 || !f[0].Sources[0].Addr().IsMulticast() {
		t.Errorf("got %+v, want a frontend that allows no client", f)
	}
}

func TestBlockingTheOnlyFamilyIsATrafficFailure(t *testing.T) {
	l, _ := shopObjects()
	l.Spec.SourceRanges, l.Spec.IPFamilies = []string{"::/0"}, []clusterv1.IPFamily{clusterv1.IPv4}
	f := &validator{}
	if f.validateSourceRanges(l); len(f.problems) != 1 || !clusterv1.IsTrafficFailure(f.problems[0].Reason) {
		t.Errorf("got %+v, want a traffic failure", f.problems)
	}
}

func TestRejectedFrontendFollowsSourceRanges(t *testing.T) {
	l, objects := shopObjects()
	b := New(Options{ProxyPool: "edge", Check: rejectIdleTimeouts})
	for _, o := range objects {
		b.Set(o)
	}
	b.SetLastGood(b.Config())
	bad := l.DeepCopy()
	bad.Spec.IdleTimeout, bad.Spec.SourceRanges = duration(time.Minute), []string{"198.51.100.0/24"}
	b.Set(bad)
	if f := b.Config().Tenants["shop"].Frontends[0]; len(f.Sources) != 1 || f.IdleTimeout != 0 {
		t.Errorf("got %+v, want the previous frontend with the new source range", f)
	}
}
