package translate

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func permittedTenant() *v1alpha1.Tenant {
	return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop"}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.0.0.0/8"}}}
}

func TestWithdrawnPermissionCoversDeletedObjects(t *testing.T) {
	for name, withdraw := range map[string]func(*v1alpha1.Tenant){
		"suspension":  func(x *v1alpha1.Tenant) { x.Spec.Suspend = true },
		"deletion":    func(x *v1alpha1.Tenant) { x.DeletionTimestamp = &metav1.Time{Time: time.Unix(1, 0)} },
		"classes":     func(x *v1alpha1.Tenant) { x.Spec.Classes = []string{"other"} },
		"targetCIDRs": func(x *v1alpha1.Tenant) { x.Spec.TargetCIDRs = nil },
	} {
		_, objects := shopObjects()
		b := New(Options{ProxyPool: "edge"})
		for _, o := range append(objects, permittedTenant()) {
			b.Set(o)
		}
		class := b.Config().Tenants["shop"].Frontends[0].Class
		for _, o := range objects {
			b.Delete(o)
		}
		before, tenant := b.Config(), permittedTenant()
		withdraw(tenant)
		b.Set(tenant)
		mayDrain := func(p *lb.Permission) bool {
			return p.AllowsFrontend(class, true) && p.AllowsTarget(netip.MustParseAddr("10.0.0.1"))
		}
		if c := lb.Diff(before, b.Config()); c.Empty() || !mayDrain(c.Permissions[0].Old) || mayDrain(c.Permissions[0].New) {
			t.Errorf("%s: got changes %+v, want one that ends the drain", name, c)
		}
	}
}

func TestTenantLimitsDrainTimeouts(t *testing.T) {
	l, objects := shopObjects()
	l.Spec.DrainTimeout = duration(0)
	objects[2].(*v1alpha1.TargetGroup).Spec.Targets[0].DrainTimeout = duration(0)
	b := New(Options{ProxyPool: "edge"})
	for _, o := range objects {
		b.Set(o)
	}
	for want, limit := range map[time.Duration]*metav1.Duration{time.Hour: nil, time.Minute: duration(time.Minute), 0: duration(0)} {
		tenant := permittedTenant()
		tenant.Spec.MaxDrainTimeout = limit
		b.Set(tenant)
		s := b.Config().Tenants["shop"]
		pool := s.Pools[s.Frontends[0].Pool]
		target := s.Groups[pool.Group].Targets[0]
		warned := slices.ContainsFunc(s.Problems, func(p lb.Problem) bool { return p.Field == "spec.drainTimeout" })
		if pool.DrainTimeout != want || target.DrainTimeout != want || warned != (want > 0) {
			t.Errorf("limit %v: pool %v, target %v, warned %t; want %v", limit, pool.DrainTimeout, target.DrainTimeout, warned, want)
		}
	}
}
