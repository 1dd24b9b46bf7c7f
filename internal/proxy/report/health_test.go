package report

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// checkedTenants returns n tenants, each with one target and its own health check. If shared is
// true, every tenant also uses sharedCheck.
func checkedTenants(n int, shared bool) *lb.Config {
	p := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}
	for i := range n {
		p.Tenants[checkedTenant(i)] = checked(i, shared)
	}
	return p
}

func checkedTenant(i int) lb.TenantID { return lb.TenantID(fmt.Sprintf("t%d", i)) }
func ownCheck(i int) lb.Check         { return lb.Check{Kind: lb.CheckTCP, Port: uint16(1000 + i)} }

var sharedCheck = lb.Check{Kind: lb.CheckHTTP, Port: 10256}

func checked(i int, shared bool) *lb.Snapshot {
	s := &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{"g": {ID: "g", Targets: []lb.Target{
		{UID: "u", Name: "n", TargetGroup: "nodes-0", GroupUID: "g", Address: targetAddr(i)},
	}}}}
	s.Pools["own"] = &lb.Pool{ID: "own", Group: "g", Check: ownCheck(i)}
	if shared {
		s.Pools["shared"] = &lb.Pool{ID: "shared", Group: "g", Check: sharedCheck}
	}
	return s
}

func targetAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }

func TestOnlyAffectedTenantsAreReevaluated(t *testing.T) {
	const tenants = 20
	x, now := newContentBuilder(nil, nil), time.Now()
	p := checkedTenants(tenants, false)
	p.Health = lb.Health{}
	for i := range tenants - 1 { // The last tenant has no health check result yet.
		p.Health[ownCheck(i)] = lb.HealthStatuses{targetAddr(i): lb.Healthy}
	}
	evaluated := func(next *lb.Config) []lb.TenantID {
		before := map[lb.TenantID]*tenantHealth{}
		maps.Copy(before, x.tenants)
		x.build(&State{Config: next}, now, true)
		var out []lb.TenantID
		for id, h := range x.tenants {
			if before[id] != h {
				out = append(out, id)
			}
		}
		slices.Sort(out)
		return out
	}
	last := []lb.TenantID{checkedTenant(tenants - 1)}
	if got := evaluated(p); len(got) != tenants {
		t.Fatalf("first call evaluated %v, want all tenants", got)
	}
	if got := evaluated(p); !slices.Equal(got, last) {
		t.Errorf("with a pending result: evaluated %v, want the last tenant", got)
	}
	next := *p
	next.Health = lb.Health{ownCheck(tenants - 1): {targetAddr(tenants - 1): lb.Healthy}}
	maps.Copy(next.Health, p.Health)
	if got := evaluated(&next); !slices.Equal(got, last) {
		t.Errorf("with a new result: evaluated %v, want the last tenant", got)
	}
	if got := evaluated(&next); len(got) > 0 {
		t.Errorf("without changes: evaluated %v, want none", got)
	}
}

func TestIncrementalHealthMatchesFullEvaluation(t *testing.T) {
	const tenants = 8
	r := rand.New(rand.NewPCG(1, 2))
	x, now := newContentBuilder(nil, nil), time.Now()
	p := checkedTenants(tenants, true)
	for step := range 2000 {
		next := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}, Health: lb.Health{}}
		maps.Copy(next.Tenants, p.Tenants)
		maps.Copy(next.Health, p.Health)
		i := r.IntN(tenants)
		switch check := []lb.Check{ownCheck(i), sharedCheck}[r.IntN(2)]; r.IntN(3) {
		case 0:
			delete(next.Tenants, checkedTenant(i))
		case 1:
			next.Tenants[checkedTenant(i)] = checked(i, r.IntN(2) == 0)
		default:
			statuses := lb.HealthStatuses{}
			maps.Copy(statuses, next.Health[check])
			// Leave out the Unchecked status. Whether an unchecked target is reported depends on earlier
			// updates, so a report built from scratch would differ.
			statuses[targetAddr(i)] = []lb.HealthStatus{lb.Healthy, lb.Unhealthy}[r.IntN(2)]
			next.Health[check] = statuses
		}
		p, now = next, now.Add(2*UncheckedGracePeriod)
		x.build(&State{Config: p}, now, r.IntN(2) == 0)
		now = now.Add(2 * UncheckedGracePeriod)
		got, _ := x.build(&State{Config: p}, now, false)
		fresh := newContentBuilder(nil, nil)
		fresh.build(&State{Config: p}, now.Add(-2*UncheckedGracePeriod), true)
		want, _ := fresh.build(&State{Config: p}, now, true)
		for i := range tenants {
			g, w := got[string(checkedTenant(i))], want[string(checkedTenant(i))]
			if g == nil || w == nil {
				if g != w {
					t.Fatalf("step %d, tenant %d: got %+v, want %+v", step, i, g, w)
				}
			} else if g.diff(w) != diffNone {
				t.Fatalf("step %d, tenant %d: got %+v, want %+v", step, i, g, w)
			}
		}
	}
}

func TestFailuresOfOneTargetAreMerged(t *testing.T) {
	x := newContentBuilder(func(lb.Probe) string { return "connection refused" }, nil)
	snapshot := &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{"g": {ID: "g", Targets: []lb.Target{
		{UID: "u1", Name: "n1", TargetGroup: "nodes-0", GroupUID: "g1", Address: netip.MustParseAddr("10.0.0.1")},
		{UID: "u2", Name: "n2", TargetGroup: "nodes-0", GroupUID: "g1", Address: netip.MustParseAddr("10.0.0.2")},
	}}}}
	health := lb.Health{}
	for i := range 1000 {
		check := lb.Check{Kind: lb.CheckTCP, Port: uint16(1000 + i)}
		id := lb.PoolID(fmt.Sprint(i))
		snapshot.Pools[id] = &lb.Pool{ID: id, Group: "g", Port: check.Port, Check: check}
		health[check] = lb.HealthStatuses{netip.MustParseAddr("10.0.0.1"): lb.Unhealthy, netip.MustParseAddr("10.0.0.2"): lb.Healthy}
	}
	got, _ := x.build(&State{Config: &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"shop": snapshot}, Health: health}}, time.Now(), true)
	c := got["shop"]
	if len(c.Targets) != 1 || c.Truncated || c.Targets[0].Message != "connection refused; and 999 more health checks have the same result" {
		t.Errorf("targets = %+v, truncated = %v; want one merged entry", c.Targets, c.Truncated)
	}
}

func TestTruncationKeepsGoneEntries(t *testing.T) {
	c := &content{}
	for i := range 600 {
		c.Targets = append(c.Targets, v1alpha1.ReportedTarget{Target: fmt.Sprint("n", i), State: v1alpha1.ReportedUnhealthy})
	}
	c.Targets = append(c.Targets, v1alpha1.ReportedTarget{Target: "last", State: v1alpha1.ReportedGone})
	c.finish()
	if !c.Truncated || len(c.Targets) != MaxEntries || c.Targets[0].Target != "last" {
		t.Errorf("truncated = %v, targets = %d, first = %+v; want a full list that starts with Gone", c.Truncated, len(c.Targets), c.Targets[0])
	}
}

func TestManyRejectedPortsDoNotTruncateReport(t *testing.T) {
	c := &content{Rejected: []v1alpha1.FrontendProblem{{LoadBalancer: "web", Port: 80}}}
	for port := range int32(1000) {
		c.Rejected = append(c.Rejected, v1alpha1.FrontendProblem{LoadBalancer: "sip", Port: port + 1})
	}
	c.finish()
	if want := []v1alpha1.FrontendProblem{{LoadBalancer: "sip"}, {LoadBalancer: "web", Port: 80}}; c.Truncated || !slices.Equal(c.Rejected, want) {
		t.Errorf("truncated = %v, rejected = %+v; want %+v", c.Truncated, c.Rejected, want)
	}
}

func TestForbiddenTargetIsReportedWithoutItsAddress(t *testing.T) {
	s := &lb.Snapshot{Forbidden: []lb.ForbiddenTarget{{Target: lb.Target{UID: "u", Address: targetAddr(1)}, Message: "in use"}}}
	want := []v1alpha1.ReportedTarget{{TargetUID: "u", Check: lb.PolicyCheck, State: v1alpha1.ReportedUnhealthy, Message: "in use"}}
	if got := newContentBuilder(nil, nil).evaluateTenant(s, nil, nil, time.Now(), nil).entries; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
