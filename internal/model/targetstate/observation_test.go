package targetstate

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

func TestObserve(t *testing.T) {
	plain := func(change ...func(*proxystate.Proxy)) *proxystate.Proxy {
		p := &proxystate.Proxy{
			Name: "edge-1", Live: true, Renewed: true, Reported: true, ReportsCurrent: true, Applied: proxystate.Vector{proxystate.TargetGroups: 7, proxystate.Addresses: 7},
			Reports: map[string]*v1alpha1.ProxyReport{},
		}
		for _, f := range change {
			f(p)
		}
		return p
	}
	reports := func(state v1alpha1.ReportedState, change ...func(*v1alpha1.ReportedTarget)) func(*proxystate.Proxy) {
		return func(p *proxystate.Proxy) {
			e := v1alpha1.ReportedTarget{GroupUID: "g", TargetUID: "m", Address: "10.0.0.1", Check: "HTTPS:6443/readyz", State: state, Message: "status 503."}
			for _, f := range change {
				f(&e)
			}
			p.Reports["ns"] = &v1alpha1.ProxyReport{Targets: []v1alpha1.ReportedTarget{e}}
		}
	}
	expired := func(p *proxystate.Proxy) { p.Live = false }
	query := TargetQuery{Removal: proxystate.Removal{Namespace: "ns", GroupUID: "g", TargetUID: "m", Address: "10.0.0.1", Version: 7}}
	nowhere := query
	nowhere.Address = ""
	byHTTP := query
	byHTTP.IncludesCheck = func(check string) bool { return check == "HTTP:80/" }
	for name, c := range map[string]struct {
		m                        TargetQuery
		proxies                  []*proxystate.Proxy
		live, healthy, unhealthy int
	}{
		"none":                        {query, nil, 0, 0, 0},
		"one":                         {query, []*proxystate.Proxy{plain()}, 1, 1, 0},
		"one proxy reports unhealthy": {query, []*proxystate.Proxy{plain(reports(v1alpha1.ReportedUnhealthy)), plain()}, 2, 1, 1},
		"health check pending":        {query, []*proxystate.Proxy{plain(reports(v1alpha1.ReportedUnchecked))}, 1, 0, 0},
		"report for another target":   {query, []*proxystate.Proxy{plain(reports(v1alpha1.ReportedUnhealthy, func(e *v1alpha1.ReportedTarget) { e.TargetUID = "n" }))}, 1, 1, 0},
		"report for another group":    {query, []*proxystate.Proxy{plain(reports(v1alpha1.ReportedUnhealthy, func(e *v1alpha1.ReportedTarget) { e.GroupUID = "h" }))}, 1, 1, 0},
		"report for another check":    {byHTTP, []*proxystate.Proxy{plain(reports(v1alpha1.ReportedUnhealthy))}, 1, 1, 0},
		"TargetGroup not applied":     {query, []*proxystate.Proxy{plain(func(p *proxystate.Proxy) { p.Applied[proxystate.TargetGroups] = 6 })}, 1, 0, 0},
		"reports not received yet":    {query, []*proxystate.Proxy{plain(func(p *proxystate.Proxy) { p.ReportsCurrent = false })}, 1, 0, 0},
		"report write failed":         {query, []*proxystate.Proxy{plain(func(p *proxystate.Proxy) { p.UnconfirmedNamespaces = []string{"ns"} })}, 1, 0, 0},
		"report truncated":            {query, []*proxystate.Proxy{plain(func(p *proxystate.Proxy) { p.Reports["ns"] = &v1alpha1.ProxyReport{Truncated: true} })}, 1, 0, 0},
		"lease expired":               {query, []*proxystate.Proxy{plain(expired)}, 0, 0, 0},
		"out of service":              {query, []*proxystate.Proxy{plain(func(p *proxystate.Proxy) { p.OutOfService = true })}, 0, 0, 0},
		"starts":                      {query, []*proxystate.Proxy{plain(func(p *proxystate.Proxy) { p.Reported = false })}, 0, 0, 0},
		"frozen after a hub restore":  {query, []*proxystate.Proxy{plain(func(p *proxystate.Proxy) { p.HubChanged, p.Applied[proxystate.Addresses] = "HubRestored", 0 })}, 0, 0, 0},
		"target without an address":   {nowhere, []*proxystate.Proxy{plain()}, 1, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := Observe(c.m, c.proxies)
			if s.Live != c.live || s.Healthy != c.healthy || s.Unhealthy != c.unhealthy || s.Drained {
				t.Errorf("%+v", s)
			}
			if s.Unhealthy > 0 && s.UnhealthyReason != "edge-1: HTTPS:6443/readyz status 503" {
				t.Errorf("unexpected UnhealthyReason %q", s.UnhealthyReason)
			}
		})
	}
	out := query
	out.Draining = true
	if s := Observe(out, []*proxystate.Proxy{plain(reports(v1alpha1.ReportedGone)), plain(expired)}); s.Drained || len(s.PendingProxies) != 1 {
		t.Errorf("got %+v, want the unreachable proxy to block the drain", s)
	}
	if s := Observe(out, []*proxystate.Proxy{plain(reports(v1alpha1.ReportedGone))}); !s.Drained {
		t.Errorf("got %+v, want the target to be drained", s)
	}
}
