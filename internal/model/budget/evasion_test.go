package budget

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestSlowExpressionCountsWhereverItIs(t *testing.T) {
	const slow = "[ab]*a[ab]{400}c"
	for name, match := range map[string]lb.Match{
		"header":          {PathType: lb.PathPrefix, Path: "/", Headers: []lb.HeaderMatch{{Name: "x", Value: slow, Regex: true}}},
		"query":           {PathType: lb.PathPrefix, Path: "/", Query: []lb.HeaderMatch{{Name: "x", Value: slow, Regex: true}}},
		"after an anchor": {PathType: lb.PathRegex, Path: "^^/" + slow},
		"after a line":    {PathType: lb.PathRegex, Path: "(?m)^/" + slow},
		"alternative":     {PathType: lb.PathRegex, Path: "/ok$|/" + slow},
	} {
		rule := &lb.Rule{Match: match, Backend: lb.BackendID{Pool: "app"}}
		a := decide(DefaultBytes, candidate("slow", 1, onHost("a.test", []*lb.Rule{rule})))
		if got := a.Result("slow").Rejection; !strings.Contains(got, "matching one request") {
			t.Errorf("%s: got the rejection %q, want one for the time", name, got)
		}
	}
}

func TestEditedRouteCannotDisplaceNewerOne(t *testing.T) {
	grown := candidate("grown", 1, onHost("a.test", prefixes(3000)))
	grown.Standing = Edited
	newer := candidate("newer", 2, onHost("a.test", prefixes(3000)))

	a := decide(DefaultBytes, grown, newer)
	if a.Result("grown").Rejection == "" || a.Result("newer").Rejection != "" {
		t.Errorf("got the rejections %q and %q, want only the first", a.Result("grown").Rejection, a.Result("newer").Rejection)
	}
}

func TestTemplatesAndAffinityCountTowardMemory(t *testing.T) {
	template := strings.Repeat("${uri}", 170)
	header := lb.Header{Name: "x", Value: template, Template: true}
	for name, change := range map[string]func(*lb.Rule){
		"location": func(r *lb.Rule) { r.Response = &lb.Response{Status: 302, Location: lb.Template(template)} },
		"hash key": func(r *lb.Rule) { r.Affinity = &lb.Affinity{HashKey: lb.Template(template)} },
		"header":   func(r *lb.Rule) { r.RequestHeaders.Set = []lb.Header{header} },
	} {
		list := prefixes(256)
		for _, rule := range list {
			change(rule)
		}
		if a := decide(10<<20, candidate("large", 1, onHost("a.test", list))); a.Result("large").Rejection == "" {
			t.Errorf("%s: the Route is admitted", name)
		}
	}
}

func TestHostPaysForSharedTableAndRepeatedSlashes(t *testing.T) {
	root := &lb.Rule{Match: lb.Match{PathType: lb.PathPrefix, Path: "/"}, Backend: lb.BackendID{Pool: "app"}}
	for _, c := range []struct {
		rules []*lb.Rule
		// kib is slightly less than a host needs on two ports.
		kib int64
	}{{[]*lb.Rule{root}, 24}, {prefixes(1), 30}, {rules(1, lb.PathPrefix, "/a/%d"), 36}} {
		hosts := subdomains(100, lb.VirtualHost{Rules: c.rules})
		if a := decide(100*c.kib<<10, candidate("many", 1, hosts)); a.Result("many").Rejection == "" {
			t.Errorf("path %s: 100 hosts fit in %d KiB each", c.rules[0].Path, c.kib)
		}
	}
}

func TestForwardingHostsPayForTheTLSSettingsOfTheirListener(t *testing.T) {
	id := lb.ListenerID{Port: 443}
	hosts := subdomains(100, lb.VirtualHost{Listener: id, Passthrough: []lb.Share{{Weight: 1}}})
	for name, c := range map[string]struct {
		certificates []string
		bundle       string
		limit        int64
		fits         bool
	}{
		"passthrough":           {limit: 3 << 20, fits: true},
		"termination":           {certificates: []string{"a"}, limit: 3 << 20},
		"termination with room": {certificates: []string{"a"}, limit: 5 << 20, fits: true},
		"several certificates":  {certificates: []string{"a", "b", "c"}, limit: 5 << 20},
		"client certificates":   {certificates: []string{"a"}, bundle: strings.Repeat("a", 10_000), limit: 5 << 20},
	} {
		gateway := candidate("gateway", 1, nil)
		gateway.Route.Listeners = []lb.RouteListener{{ListenerID: id, Passthrough: true, Certificates: c.certificates, ClientCABundle: c.bundle}}

		rejection := decide(c.limit, gateway, candidate("hosts", 2, hosts)).Result("hosts").Rejection
		if fits := rejection == ""; fits != c.fits {
			t.Errorf("%s: got the rejection %q, want the hosts to fit: %t", name, rejection, c.fits)
		}
	}
}

func TestHostsPayForTheirCopiesOfTheSourceRanges(t *testing.T) {
	verifying := prefixes(1)
	verifying[0].ClientAuth = &lb.ClientAuth{CABundle: "ca"}
	listeners := candidate("route", 1, nil)
	for _, v := range subdomains(100, lb.VirtualHost{}) {
		listeners.Route.Listeners = append(listeners.Route.Listeners, lb.RouteListener{ListenerID: lb.ListenerID{Port: 443, Hostname: v.Name}})
	}

	for name, c := range map[string]struct {
		route Candidate
		fits  bool
	}{
		"shared table":        {route: candidate("route", 1, subdomains(100, lb.VirtualHost{Rules: prefixes(1)})), fits: true},
		"passthrough":         {route: candidate("route", 1, subdomains(100, lb.VirtualHost{Passthrough: []lb.Share{{Weight: 1}}}))},
		"client certificates": {route: candidate("route", 1, subdomains(100, lb.VirtualHost{Rules: verifying}))},
		"listeners":           {route: listeners},
	} {
		if rejection := decide(32<<20, c.route).Result("route").Rejection; rejection != "" {
			t.Errorf("%s: got the rejection %q without source ranges", name, rejection)
		}

		c.route.Ports.SourceRanges = 2000
		rejection := decide(32<<20, c.route).Result("route").Rejection
		if fits := rejection == ""; fits != c.fits {
			t.Errorf("%s: got the rejection %q, want the hosts to fit: %t", name, rejection, c.fits)
		}
	}
}
