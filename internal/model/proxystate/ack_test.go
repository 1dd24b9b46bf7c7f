package proxystate

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"pgregory.net/rapid"
)

// serving returns a live, up-to-date proxy with the given changes applied.
func serving(name string, change ...func(*Proxy)) *Proxy {
	p := &Proxy{
		Name: name, Pool: "edge", InstanceID: "b", Live: true, Renewed: true, Reported: true, ReportsCurrent: true,
		Applied: Vector{LoadBalancers: 10, TargetGroups: 10, Addresses: 10, Classes: 10, Tenants: 10}, Reports: map[string]*v1alpha1.ProxyReport{},
	}
	for _, f := range change {
		f(p)
	}
	return p
}

func unreachable(p *Proxy)  { p.Live = false }
func outOfService(p *Proxy) { p.OutOfService = true }
func starting(p *Proxy)     { p.Reported = false }
func behind(p *Proxy) {
	p.Applied[LoadBalancers], p.Applied[Addresses], p.Applied[TargetGroups] = 9, 9, 9
}
func staleReports(p *Proxy) { p.ReportsCurrent = false }
func unconfirmed(p *Proxy)  { p.UnconfirmedNamespaces = []string{"prod"} }

func unverified(p *Proxy) { p.Renewed = false }
func frozen(p *Proxy)     { p.HubChanged, p.Applied = v1alpha1.ReasonHubRestored, Vector{} }
func resynced(p *Proxy)   { p.HubChanged = v1alpha1.ReasonHubRestored }

func report(r v1alpha1.ProxyReport) func(*Proxy) {
	return func(p *Proxy) { p.Reports["prod"] = &r }
}

func TestProgrammed(t *testing.T) {
	rejected := report(v1alpha1.ProxyReport{Rejected: []v1alpha1.FrontendProblem{
		{LoadBalancer: "web", Port: 80, Problem: v1alpha1.Problem{Reason: "PortNotPermitted"}},
		{LoadBalancer: "other", Port: 81, Problem: v1alpha1.Problem{Reason: "PortInUse"}},
	}})
	for name, c := range map[string]struct {
		proxies  []*Proxy
		done     bool
		waiting  []string
		problems int
	}{
		"no proxy":                         {},
		"one":                              {proxies: []*Proxy{serving("a")}, done: true},
		"all live":                         {proxies: []*Proxy{serving("a"), serving("b")}, done: true},
		"one behind":                       {proxies: []*Proxy{serving("a"), serving("b", behind)}, waiting: []string{"b"}},
		"unreachable proxy does not block": {proxies: []*Proxy{serving("a"), serving("b", behind, unreachable)}, done: true},
		"all unreachable":                  {proxies: []*Proxy{serving("a", unreachable)}},
		"fenced proxy does not block":      {proxies: []*Proxy{serving("a"), serving("b", behind, outOfService)}, done: true},
		"starting proxy does not block":    {proxies: []*Proxy{serving("a"), serving("b", starting)}, done: true},
		"only a starting proxy":            {proxies: []*Proxy{serving("a", starting)}},
		"stale reports":                    {proxies: []*Proxy{serving("a", staleReports)}, waiting: []string{"a"}},
		"its report could not be written":  {proxies: []*Proxy{serving("a", unconfirmed)}, waiting: []string{"a"}},
		"no renewal observed":              {proxies: []*Proxy{serving("a"), serving("b", unverified)}, waiting: []string{"b"}},
		"frozen proxy":                     {proxies: []*Proxy{serving("a"), serving("b", frozen)}, waiting: []string{"b"}},
		"frozen starting proxy":            {proxies: []*Proxy{serving("a"), serving("b", frozen, starting)}, waiting: []string{"b"}},
		"resynchronized proxy":             {proxies: []*Proxy{serving("a", resynced)}, done: true},
		"frozen unreachable proxy":         {proxies: []*Proxy{serving("a"), serving("b", frozen, unreachable)}, done: true},
		"its report is truncated":          {proxies: []*Proxy{serving("a", report(v1alpha1.ProxyReport{Truncated: true}))}, waiting: []string{"a"}},
		"refused":                          {proxies: []*Proxy{serving("a", rejected), serving("b", rejected)}, done: true, problems: 1},
	} {
		t.Run(name, func(t *testing.T) {
			got := EvaluateProgrammed("prod", "web", Vector{LoadBalancers: 10, TargetGroups: 10, Addresses: 10, Classes: 10, Tenants: 10}, c.proxies)
			var waiting []string
			for _, w := range got.Waiting {
				waiting = append(waiting, w.Proxy)
			}
			if got.Done() != c.done || !slices.Equal(waiting, c.waiting) || len(got.Problems) != c.problems {
				t.Errorf("%+v", got)
			}
		})
	}
}

// A proxy's report of rejected ports is ignored until that proxy confirms that it has applied the
// LoadBalancer.
func TestRejections(t *testing.T) {
	rejected := report(v1alpha1.ProxyReport{Rejected: []v1alpha1.FrontendProblem{{LoadBalancer: "web", Port: 80}, {LoadBalancer: "other", Port: 81}}})
	truncated := report(v1alpha1.ProxyReport{Truncated: true})
	restarting := func(p *Proxy) { p.Reported, p.Restarting = false, true }
	for _, change := range []func(*Proxy){unreachable, outOfService, starting, behind, staleReports, unconfirmed, unverified, frozen, truncated, restarting} {
		if got, known := serving("a", rejected, change).Rejections("prod", "web", Vector{LoadBalancers: 10, TargetGroups: 10, Addresses: 10, Classes: 10, Tenants: 10}); known {
			t.Errorf("%+v", got)
		}
	}
	want := []Problem{{Protocol: "TCP", Port: 80}}
	if got, known := serving("a", rejected, resynced).Rejections("prod", "web", Vector{LoadBalancers: 10, TargetGroups: 10, Addresses: 10, Classes: 10, Tenants: 10}); !known || !slices.Equal(got, want) {
		t.Errorf("%v %+v", known, got)
	}
}

// A port that a proxy rejected must still be reported after a manager restart or a hub restore.
func TestProblemsSurviveRestartAndHubChange(t *testing.T) {
	rejected := report(v1alpha1.ProxyReport{Rejected: []v1alpha1.FrontendProblem{{LoadBalancer: "web", Port: 80, Problem: v1alpha1.Problem{Reason: "PortInUse"}}}})
	for _, change := range []func(*Proxy){unverified, frozen, resynced} {
		if p := EvaluateProgrammed("prod", "web", Vector{}, []*Proxy{serving("a", rejected, change)}); len(p.Problems) != 1 {
			t.Errorf("%+v", p)
		}
	}
}

func TestFindBlockers(t *testing.T) {
	names := func(proxies []*Proxy) (out []string) {
		for _, p := range proxies {
			out = append(out, p.Name)
		}
		return out
	}
	got := FindBlockers([]*Proxy{
		serving("a"), serving("b", frozen), serving("c", frozen, unreachable), serving("d", frozen, outOfService), serving("e", resynced),
		serving("f", unverified), serving("g", unverified, unreachable), serving("h", unverified, outOfService), serving("i", unverified, starting),
	})
	if !slices.Equal(names(got.Frozen), []string{"b", "c"}) || !slices.Equal(names(got.Unverified), []string{"f", "i"}) || got.None() {
		t.Errorf("got frozen %v, unverified %v", names(got.Frozen), names(got.Unverified))
	}
	if none := FindBlockers([]*Proxy{serving("a"), serving("b", unreachable)}); !none.None() {
		t.Errorf("%+v", none)
	}
	for name, c := range map[string]struct {
		proxies      []*Proxy
		noneReported bool
	}{
		"none":                    {nil, true},
		"registered":              {[]*Proxy{{Name: "a"}}, true},
		"one has reported":        {[]*Proxy{{Name: "a"}, {Name: "b", InstanceID: "b"}}, false},
		"fenced before reporting": {[]*Proxy{{Name: "a", OutOfService: true}}, false},
		"decommissioned":          {[]*Proxy{serving("a", outOfService)}, false},
	} {
		if got := FindBlockers(c.proxies); got.NoneReported != c.noneReported || !got.None() {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if text := FrozenMessage(got.Frozen); !strings.Contains(text, "configuration: b.") || !strings.Contains(text, "c is unreachable") || !strings.Contains(text, "fairlead fence c") {
		t.Error(text)
	}
}

func TestUnconfirmedNamespaceDoesNotBlockOthers(t *testing.T) {
	p := EvaluateProgrammed("test", "web", Vector{}, []*Proxy{serving("a", unconfirmed)})
	if !p.Done() {
		t.Errorf("%+v", p)
	}
}

func TestReleased(t *testing.T) {
	address := Release{Name: "192.0.2.1", UID: "u", Version: 10, Namespaces: []string{"prod"}}
	reports := func(uid string, state v1alpha1.ReportedState, open int64) func(*Proxy) {
		return report(v1alpha1.ProxyReport{Truncated: true, Addresses: []v1alpha1.ReportedAddress{{Name: "192.0.2.1", UID: uid, State: state, OpenConnections: open}}})
	}
	gone := reports("u", v1alpha1.ReportedGone, 0)
	for name, c := range map[string]struct {
		proxies []*Proxy
		change  func(*Release)
		waiting []string
	}{
		"no proxy":                          {},
		"gone":                              {proxies: []*Proxy{serving("a", gone)}},
		"no report":                         {proxies: []*Proxy{serving("a")}, waiting: []string{"a"}},
		"different Address UID":             {proxies: []*Proxy{serving("a", reports("v", v1alpha1.ReportedGone, 0))}, waiting: []string{"a"}},
		"open connections":                  {proxies: []*Proxy{serving("a", reports("u", v1alpha1.ReportedDraining, 3))}, waiting: []string{"a"}},
		"gone in an earlier release":        {proxies: []*Proxy{serving("a", gone, behind)}, waiting: []string{"a"}},
		"unreachable proxy blocks":          {proxies: []*Proxy{serving("a", gone), serving("b", unreachable)}, waiting: []string{"b"}},
		"unreachable after confirming":      {proxies: []*Proxy{serving("a", gone, unreachable)}},
		"unreachable proxy is ignored":      {proxies: []*Proxy{serving("a", gone), serving("b", unreachable)}, change: func(r *Release) { r.IgnoreUnreachable = true }},
		"fenced proxy does not block":       {proxies: []*Proxy{serving("a", gone), serving("b", unreachable, outOfService)}},
		"frozen proxy blocks":               {proxies: []*Proxy{serving("a", gone, frozen)}, waiting: []string{"a"}},
		"starting proxy blocks":             {proxies: []*Proxy{serving("a", gone), serving("b", starting)}, waiting: []string{"b"}},
		"stale reports":                     {proxies: []*Proxy{serving("a", gone, staleReports)}, waiting: []string{"a"}},
		"report could not be written":       {proxies: []*Proxy{serving("a", gone, unconfirmed)}, waiting: []string{"a"}},
		"no renewal seen yet":               {proxies: []*Proxy{serving("a", gone, func(p *Proxy) { p.Renewed = false })}, waiting: []string{"a"}},
		"the namespace is gone":             {proxies: []*Proxy{serving("a")}, change: func(r *Release) { r.Namespaces = nil }},
		"namespace deleted, proxy behind":   {proxies: []*Proxy{serving("a", behind)}, change: func(r *Release) { r.Namespaces = nil }, waiting: []string{"a"}},
		"one of two namespaces unconfirmed": {proxies: []*Proxy{serving("a", gone)}, change: func(r *Release) { r.Namespaces = []string{"prod", "test"} }, waiting: []string{"a"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := address
			if c.change != nil {
				c.change(&r)
			}
			var waiting []string
			for _, w := range PendingRelease(r, c.proxies) {
				waiting = append(waiting, w.Proxy)
			}
			if !slices.Equal(waiting, c.waiting) {
				t.Errorf("waits for %v, want %v", waiting, c.waiting)
			}
		})
	}
}

func TestRemoved(t *testing.T) {
	m := Removal{Namespace: "prod", GroupUID: "g", TargetUID: "t", Address: "10.0.0.1", Version: 10}
	reports := func(target string, state v1alpha1.ReportedState) func(*Proxy) {
		return report(v1alpha1.ProxyReport{Targets: []v1alpha1.ReportedTarget{{GroupUID: "g", TargetUID: target, Address: "10.0.0.1", State: state}}})
	}
	for name, c := range map[string]struct {
		proxies []*Proxy
		removed bool
	}{
		"no proxy":                            {removed: true},
		"gone":                                {proxies: []*Proxy{serving("a", reports("t", v1alpha1.ReportedGone))}, removed: true},
		"draining":                            {proxies: []*Proxy{serving("a", reports("t", v1alpha1.ReportedDraining))}},
		"different target UID":                {proxies: []*Proxy{serving("a", reports("u", v1alpha1.ReportedGone))}},
		"unhealthy":                           {proxies: []*Proxy{serving("a", reports("t", v1alpha1.ReportedUnhealthy))}},
		"unreachable proxy blocks":            {proxies: []*Proxy{serving("a", reports("t", v1alpha1.ReportedGone)), serving("b", unreachable)}},
		"decommissioned proxy does not block": {proxies: []*Proxy{serving("a", reports("t", v1alpha1.ReportedGone)), serving("b", unreachable, outOfService)}, removed: true},
		"behind":                              {proxies: []*Proxy{serving("a", reports("t", v1alpha1.ReportedGone), behind)}},
		"no renewal seen yet":                 {proxies: []*Proxy{serving("a", reports("t", v1alpha1.ReportedGone), unverified)}},
		"unreachable after confirming":        {proxies: []*Proxy{serving("a", reports("t", v1alpha1.ReportedGone), unverified, unreachable)}, removed: true},
	} {
		if got := len(PendingRemoval(m, c.proxies)) == 0; got != c.removed {
			t.Errorf("%s: removed is %v", name, got)
		}
	}
}

// The manager waits indefinitely for a proxy that never ran, so the message must say how to end the
// wait.
func TestPendingReasonForProxyThatNeverRan(t *testing.T) {
	starting := serving("b", starting)
	for want, p := range map[string]*Proxy{"has not reported its status yet": starting, "has never connected to this hub (start the proxy, mark it as out of service with spec.fenced, or delete its Proxy object)": {Name: "b", Pool: "edge"}} {
		released, removed := PendingRelease(Release{Name: "x", UID: "u"}, []*Proxy{p}), PendingRemoval(Removal{Namespace: "prod"}, []*Proxy{p})
		if len(released) != 1 || released[0].Reason != want || len(removed) != 1 || removed[0].Reason != want {
			t.Errorf("want %q: %+v, %+v", want, released, removed)
		}
	}
	fenced := &Proxy{Name: "b", Pool: "edge", OutOfService: true}
	if len(PendingRelease(Release{Name: "x", UID: "u"}, []*Proxy{fenced})) > 0 || len(PendingRemoval(Removal{Namespace: "prod"}, []*Proxy{fenced})) > 0 {
		t.Error("a fenced proxy blocks the release or removal")
	}
}

func TestLiveness(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(0, 0).Add(time.Duration(s) * time.Second) }
	l := NewLiveness()
	l.ObserveInitial("a", "1", at(0))
	if !l.Live("a", at(29)) || l.Live("a", at(30)) || l.Renewed("a") || l.Live("b", at(0)) {
		t.Error("want a Lease from the initial list to be live for 30s and not renewed")
	}
	if l.Observe("a", "1", at(20)) {
		t.Error("an unchanged Lease counted as a renewal")
	}
	if !l.Observe("a", "2", at(25)) || !l.Live("a", at(54)) || !l.Renewed("a") {
		t.Error("want the timeout to restart when a renewal is observed")
	}
	l.Observe("b", "1", at(40))
	if next, ok := l.NextExpiry(at(41)); !ok || next != at(55) || !l.Renewed("b") {
		t.Errorf("got next expiry %v, want 55s", next)
	}
	l.Forget("a")
	if l.Live("a", at(41)) {
		t.Error("a deleted lease is live")
	}
	if _, ok := l.NextExpiry(at(90)); ok {
		t.Error("got a next expiry, want none after all Leases expired")
	}
}

// A change that still waits for the proxies' acknowledgement must keep waiting if a proxy that has
// not reported joins, or if the required version increases.
func TestAcknowledgementIsMonotonic(t *testing.T) {
	proxy := rapid.Custom(func(t *rapid.T) *Proxy {
		p := serving(rapid.StringMatching(`[a-z]{1,3}`).Draw(t, "name"))
		p.Live, p.Renewed, p.Reported = rapid.Bool().Draw(t, "live"), rapid.Bool().Draw(t, "renewed"), rapid.Bool().Draw(t, "reported")
		p.ReportsCurrent, p.OutOfService = rapid.Bool().Draw(t, "settled"), rapid.Bool().Draw(t, "out")
		p.Applied[Addresses] = Version(rapid.Uint64Range(0, 4).Draw(t, "addresses"))
		p.Applied[LoadBalancers] = Version(rapid.Uint64Range(0, 4).Draw(t, "loadbalancers"))
		if rapid.Bool().Draw(t, "gone") {
			report(v1alpha1.ProxyReport{Addresses: []v1alpha1.ReportedAddress{{Name: "x", UID: "u", State: v1alpha1.ReportedGone}}})(p)
		}
		return p
	})
	rapid.Check(t, func(t *rapid.T) {
		proxies := rapid.SliceOfN(proxy, 0, 4).Draw(t, "proxies")
		need := Vector{Addresses: Version(rapid.Uint64Range(0, 4).Draw(t, "need")), LoadBalancers: 2}
		more := maps.Clone(need)
		more[Addresses]++
		release := Release{Name: "x", UID: "u", Version: need[Addresses], Namespaces: []string{"prod"}}
		result := EvaluateProgrammed("prod", "web", need, proxies)
		if higher := EvaluateProgrammed("prod", "web", more, proxies); higher.Done() && !result.Done() {
			t.Fatal("a later version is acknowledged, but an earlier one is not")
		}
		unreported := &Proxy{Name: "mute", Live: true, Renewed: true}
		if len(PendingRelease(release, append(slices.Clone(proxies), unreported))) == 0 {
			t.Fatal("released although a proxy has not reported")
		}
		if len(PendingRelease(release, proxies)) == 0 {
			for _, p := range proxies {
				if !p.OutOfService && (p.Reports["prod"] == nil || p.Applied[Addresses] < release.Version) {
					t.Fatalf("released although %s has not confirmed it", p.Name)
				}
			}
		}
		if result.Done() {
			for _, p := range proxies {
				if p.Live && !p.OutOfService && p.Reported && (!p.Renewed || !p.Applied.Reaches(need)) {
					t.Fatalf("programmed, though %s is behind", p.Name)
				}
			}
		}
		permuted := slices.Clone(proxies)
		slices.Reverse(permuted)
		if back := EvaluateProgrammed("prod", "web", need, permuted); back.Done() != result.Done() {
			t.Fatal("the order of proxies matters")
		}
	})
}

func TestVersions(t *testing.T) {
	v := ParseVector(v1alpha1.ResourceVersions{LoadBalancers: "12", TargetGroups: "x"})
	if !maps.Equal(v, Vector{LoadBalancers: 12}) {
		t.Errorf("%+v", v)
	}
	if _, err := ParseVersion("-1"); err == nil {
		t.Error("ParseVersion(-1) succeeded, want an error")
	}
	if got := (Vector{LoadBalancers: 1, TargetGroups: 5}).Max(Vector{LoadBalancers: 2, TargetGroups: 4, Tenants: 1}); !maps.Equal(got, Vector{LoadBalancers: 2, TargetGroups: 5, Tenants: 1}) {
		t.Errorf("%+v", got)
	}
	if got := FormatWaiting([]Waiting{{Proxy: "a", Reason: "x"}, {Proxy: "b", Reason: "x"}, {Proxy: "c", Reason: "x"}, {Proxy: "d", Reason: "x"}}); got != "a x; b x; c x; 1 more" {
		t.Error(got)
	}
}
