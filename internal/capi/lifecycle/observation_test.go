package lifecycle

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
)

func TestLook(t *testing.T) {
	plain := func(change ...func(*ack.Proxy)) *ack.Proxy {
		p := &ack.Proxy{
			Name: "edge-1", Live: true, Renewed: true, Reported: true, Settled: true, Through: ack.Vector{ack.TargetGroups: 7, ack.Addresses: 7},
			Reports: map[string]*v1alpha1.ProxyReport{},
		}
		for _, f := range change {
			f(p)
		}
		return p
	}
	says := func(state v1alpha1.ReportedState, change ...func(*v1alpha1.ReportedMember)) func(*ack.Proxy) {
		return func(p *ack.Proxy) {
			e := v1alpha1.ReportedMember{GroupUID: "g", TargetUID: "m", Address: "10.0.0.1", Check: "HTTPS:6443/readyz", State: state, Message: "status 503."}
			for _, f := range change {
				f(&e)
			}
			p.Reports["ns"] = &v1alpha1.ProxyReport{Members: []v1alpha1.ReportedMember{e}}
		}
	}
	silent := func(p *ack.Proxy) { p.Live = false }
	asked := Asked{Removal: ack.Removal{Namespace: "ns", GroupUID: "g", TargetUID: "m", Address: "10.0.0.1", Version: 7}}
	nowhere := asked
	nowhere.Address = ""
	byHTTP := asked
	byHTTP.Counts = func(check string) bool { return check == "HTTP:80/" }
	for name, c := range map[string]struct {
		m                        Asked
		proxies                  []*ack.Proxy
		live, healthy, unhealthy int
	}{
		"none":                        {asked, nil, 0, 0, 0},
		"one":                         {asked, []*ack.Proxy{plain()}, 1, 1, 0},
		"one proxy reports unhealthy": {asked, []*ack.Proxy{plain(says(v1alpha1.ReportedUnhealthy)), plain()}, 2, 1, 1},
		"health check pending":        {asked, []*ack.Proxy{plain(says(v1alpha1.ReportedUnchecked))}, 1, 0, 0},
		"report for another target":   {asked, []*ack.Proxy{plain(says(v1alpha1.ReportedUnhealthy, func(e *v1alpha1.ReportedMember) { e.TargetUID = "n" }))}, 1, 1, 0},
		"report for another group":    {asked, []*ack.Proxy{plain(says(v1alpha1.ReportedUnhealthy, func(e *v1alpha1.ReportedMember) { e.GroupUID = "h" }))}, 1, 1, 0},
		"report for another check":    {byHTTP, []*ack.Proxy{plain(says(v1alpha1.ReportedUnhealthy))}, 1, 1, 0},
		"TargetGroup not applied":     {asked, []*ack.Proxy{plain(func(p *ack.Proxy) { p.Through[ack.TargetGroups] = 6 })}, 1, 0, 0},
		"reports not received yet":    {asked, []*ack.Proxy{plain(func(p *ack.Proxy) { p.Settled = false })}, 1, 0, 0},
		"report write failed":         {asked, []*ack.Proxy{plain(func(p *ack.Proxy) { p.Held = []string{"ns"} })}, 1, 0, 0},
		"report truncated":            {asked, []*ack.Proxy{plain(func(p *ack.Proxy) { p.Reports["ns"] = &v1alpha1.ProxyReport{Truncated: true} })}, 1, 0, 0},
		"lease expired":               {asked, []*ack.Proxy{plain(silent)}, 0, 0, 0},
		"is fenced":                   {asked, []*ack.Proxy{plain(func(p *ack.Proxy) { p.Out = true })}, 0, 0, 0},
		"starts":                      {asked, []*ack.Proxy{plain(func(p *ack.Proxy) { p.Reported = false })}, 0, 0, 0},
		"frozen after a hub restore":  {asked, []*ack.Proxy{plain(func(p *ack.Proxy) { p.HubChanged, p.Through[ack.Addresses] = "HubRestored", 0 })}, 0, 0, 0},
		"target without an address":   {nowhere, []*ack.Proxy{plain()}, 1, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := Look(c.m, c.proxies)
			if s.Live != c.live || s.Healthy != c.healthy || s.Unhealthy != c.unhealthy || s.Gone {
				t.Errorf("%+v", s)
			}
			if s.Unhealthy > 0 && s.Why != "edge-1: HTTPS:6443/readyz status 503" {
				t.Errorf("unexpected UnhealthyReason %q", s.Why)
			}
		})
	}
	out := asked
	out.Draining = true
	if s := Look(out, []*ack.Proxy{plain(says(v1alpha1.ReportedGone)), plain(silent)}); s.Gone || len(s.Against) != 1 {
		t.Errorf("got %+v, want the unreachable proxy to block the drain", s)
	}
	if s := Look(out, []*ack.Proxy{plain(says(v1alpha1.ReportedGone))}); !s.Gone {
		t.Errorf("got %+v, want the target to be drained", s)
	}
}
