package budget

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// rules returns count rules, in which each path is format with a number.
func rules(count int, pathType lb.PathType, format string) (out []*lb.Rule) {
	for i := range count {
		match := lb.Match{PathType: pathType, Path: fmt.Sprintf(format, i)}
		out = append(out, &lb.Rule{Match: match, Backend: lb.BackendID{Pool: "app"}})
	}
	return out
}

func prefixes(count int) []*lb.Rule { return rules(count, lb.PathPrefix, "/%d") }

// denials returns restricted rules.
func denials(count int) (out []*lb.Rule) {
	for _, rule := range prefixes(count) {
		out = append(out, rule.Denied())
	}
	return out
}

// subdomains returns count copies of template with names below example.com.
func subdomains(count int, template lb.VirtualHost) (hosts []lb.VirtualHost) {
	for i := range count {
		template.Name = fmt.Sprintf("h%d.example.com", i)
		hosts = append(hosts, template)
	}
	return hosts
}

func onHost(name string, list []*lb.Rule) []lb.VirtualHost {
	return []lb.VirtualHost{{Name: name, Rules: list}}
}

func candidate(name string, created int64, hosts []lb.VirtualHost) Candidate {
	return Candidate{
		Route:   &lb.Route{Name: name, Hosts: hosts, Backends: map[lb.PoolID]lb.Backend{"app": {}}},
		Ports:   Ports{Plain: 1, TLS: 1},
		Created: time.Unix(created, 0),
	}
}

func decide(limit int64, candidates ...Candidate) *Admission {
	a := NewAdmission()
	a.SetLimit(limit)
	for _, c := range candidates {
		a.Set(c)
	}
	a.Decide()
	return a
}

func TestAdmissionLeavesMemoryForOtherNamespaces(t *testing.T) {
	// Each of these Routes needs several MiB, and 100 of them exceed the default budget.
	route := func(namespace string, number int, standing Standing) Candidate {
		name := fmt.Sprint(namespace, number)
		c := candidate(name, int64(number), onHost(name+".example.com", prefixes(300)))
		c.Namespace = namespace
		c.Standing = standing
		return c
	}
	fill := func(namespace string) (a *Admission, admitted int) {
		a = NewAdmission()
		for ; ; admitted++ {
			a.Set(route(namespace, admitted, Waiting))
			a.Decide()
			if a.Result(fmt.Sprint(namespace, admitted)).Rejection != "" {
				return a, admitted
			}
		}
	}
	rejection := func(a *Admission, c Candidate) string {
		a.Set(c)
		a.Decide()
		return a.Result(c.Route.Name).Rejection
	}

	control, all := fill("")
	if rejection(control, route("quiet", 1000, Waiting)) == "" {
		t.Fatal("Routes without a namespace have not filled the budget")
	}

	a, admitted := fill("noisy")
	if admitted < all*3/4 || admitted > all*4/5+1 {
		t.Errorf("one namespace got %d Routes, want four fifths of %d", admitted, all)
	}
	if got := a.Result(fmt.Sprint("noisy", admitted)).Rejection; !strings.Contains(got, "namespace noisy has used up its share") {
		t.Errorf("got the rejection %q", got)
	}

	for i := range admitted {
		a.Set(route("noisy", i, Unchanged))
	}
	for i := range 5 {
		if got := rejection(a, route("quiet", 1000+i, Waiting)); got != "" {
			t.Fatalf("a Route of another namespace is rejected: %s", got)
		}
		a.Set(route("quiet", 1000+i, Unchanged))
	}
	if got := rejection(a, route("noisy", admitted-1, Edited)); got != "" {
		t.Errorf("an edit has ended the service of a Route: %s", got)
	}
}

func TestAdmissionRejectsOnlyTheNewerRoute(t *testing.T) {
	const tooLarge, tooSlow = "MiB", "matching one request"
	expressions := func(count int, format string) []lb.VirtualHost {
		return onHost("a.example.com", rules(count, lb.PathRegex, format))
	}
	slowWildcard := onHost("*.example.com", rules(1, lb.PathRegex, "/[ab]*a[ab]{12}c%d"))
	onListener := lb.VirtualHost{Listener: lb.ListenerID{Port: 80}}
	listenerDefault := lb.VirtualHost{Listener: onListener.Listener, Rules: prefixes(256)}
	aliases := subdomains(768, lb.VirtualHost{AliasOf: new("a.test")})

	for _, c := range []struct {
		name         string
		older, newer []lb.VirtualHost
		want         string
	}{
		{"hosts inherit a wildcard", onHost("*.example.com", prefixes(256)), subdomains(768, lb.VirtualHost{}), tooLarge},
		{"default rules of a listener", subdomains(768, onListener), []lb.VirtualHost{listenerDefault}, tooLarge},
		{"rules for unlisted hosts", subdomains(768, lb.VirtualHost{}), onHost("", prefixes(256)), ""},
		{"unrelated wildcard", subdomains(768, lb.VirtualHost{}), onHost("*.test", prefixes(256)), ""},
		{"aliases copy denials", onHost("a.test", denials(256)), aliases, tooLarge},
		{"aliases copy no open rules", onHost("a.test", prefixes(256)), aliases, ""},
		{"one slow expression", nil, expressions(1, "/[ab]*a[ab]{400}c%d"), tooSlow},
		{"inherited slow expression", slowWildcard, expressions(1, "/[ab]*a[ab]{12}d%d"), tooSlow},
		{"ordinary expressions", nil, expressions(256, `(?i)(?:/api%d(/|$)(.*)).*`), ""},
		{"too many rules on one host", onHost("a.test", prefixes(3000)), onHost("a.test", prefixes(3000)), tooSlow},
	} {
		t.Run(c.name, func(t *testing.T) {
			older, newer := candidate("older", 1, c.older), candidate("newer", 2, c.newer)
			for _, a := range []*Admission{decide(DefaultBytes, older, newer), decide(DefaultBytes, newer, older)} {
				if got := a.Result("older"); got.Route != older.Route {
					t.Errorf("the older Route is not served: %s", got.Rejection)
				}
				got := a.Result("newer").Rejection
				if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
					t.Errorf("got the rejection %q, want %q", got, c.want)
				}
			}
		})
	}
}

func TestDefaultBudgetHoldsOrdinaryIngresses(t *testing.T) {
	var all []Candidate
	for i := range 2000 {
		name := fmt.Sprintf("web%d.example.com", i)
		paths := prefixes(2)
		alias := lb.VirtualHost{Name: fmt.Sprintf("web%d.tenant.lb.example.net", i), AliasOf: &name, Rules: paths}
		all = append(all, candidate(name, int64(i), append(onHost(name, paths), alias)))
	}

	a := decide(DefaultBytes, all...)
	for _, c := range all {
		if rejection := a.Result(c.Route.Name).Rejection; rejection != "" {
			t.Fatalf("%s: %s", c.Route.Name, rejection)
		}
	}
}

func TestGrowingRouteDisplacesNoOther(t *testing.T) {
	grown := candidate("grown", 1, onHost("a.test", prefixes(100)))
	grown.Standing = Edited
	a := decide(1<<20, grown, candidate("newer", 2, onHost("b.test", prefixes(100))))

	if a.Result("grown").Rejection == "" || a.Result("newer").Rejection != "" {
		t.Errorf("got %+v and %+v, want only the grown Route rejected", a.Result("grown"), a.Result("newer"))
	}
}

func TestRejectedRouteFailsClosedWithinTheBudget(t *testing.T) {
	for _, c := range []struct {
		name                       string
		hosts, rules               int
		wantRules                  int
		wantHostRefused, wantOlder bool
	}{
		{name: "by rule", hosts: 1, rules: 2, wantRules: 2},
		{name: "by host", hosts: 4, rules: 256, wantRules: 4, wantHostRefused: true},
		{name: "in the other Routes", hosts: 1000, rules: 1, wantOlder: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			older := candidate("older", 1, slices.Concat(onHost("*.example.com", prefixes(1)), onHost("other.test", prefixes(1))))
			hosts := subdomains(c.hosts, lb.VirtualHost{Rules: slices.Concat(denials(c.rules), prefixes(256))})
			a := decide(1<<20, older, candidate("heavy", 2, hosts))

			var replacements []*lb.Rule
			if route := a.Result("heavy").Route; route != nil {
				for _, host := range route.Hosts {
					replacements = append(replacements, host.Rules...)
				}
			}
			forwards := slices.ContainsFunc(replacements, func(rule *lb.Rule) bool { return !rule.RefusesAll() })
			if forwards || len(replacements) != c.wantRules || lb.RefusesHost(replacements) != c.wantHostRefused {
				t.Errorf("got %d replacements, want %d denials", len(replacements), c.wantRules)
			}

			served := a.Result("older").Route.Hosts
			if got := lb.RefusesHost(served[0].Rules); got != c.wantOlder {
				t.Errorf("the older wildcard refuses its requests: %t, want %t", got, c.wantOlder)
			}
			if lb.RefusesHost(served[1].Rules) {
				t.Error("an unrelated host refuses its requests")
			}
		})
	}
}

func TestTrackerBoundsMergedRules(t *testing.T) {
	refused := []*lb.Rule{lb.DenyHost("", "")}
	var attachments []lb.Attachment
	var footprints []*footprint
	tr := newTracker()
	for i, hosts := range [][]lb.VirtualHost{
		subdomains(20, lb.VirtualHost{AliasOf: new("a.test")}),
		{{Name: "*.example.com", AliasOf: new("b.test"), Rules: denials(30)}},
		onHost("*.test", denials(40)),
		onHost("b.test", denials(50)),
		onHost("*.com", denials(60)),
		onHost("refused.example.com", refused),
	} {
		route := candidate(fmt.Sprint(i), 0, hosts).Route
		attachments = append(attachments, lb.Attachment{Route: route})
		footprints = append(footprints, measure(route, Ports{Plain: 1}))
		tr.change(footprints[i], 1)
	}

	var merged int64
	for _, host := range lb.MergeHosts(attachments, lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }}) {
		merged += int64(len(host.Rules)) * ruleBytes
	}
	if got := tr.totalBytes(); got < merged || got > 3*merged {
		t.Errorf("got %d bytes, want between one and three times %d", got, merged)
	}

	for _, f := range footprints {
		tr.remove(f)
	}
	if left := len(tr.merged) + len(tr.descendants) + len(tr.aliases) + len(tr.originals); tr.totalBytes() != 0 || left > 0 {
		t.Errorf("an empty tracker has %d bytes and %d entries", tr.totalBytes(), left)
	}
}

func TestEndpointsPerBackendLimitsOnlyTheLargest(t *testing.T) {
	for _, c := range []struct {
		sizes []int
		want  int
	}{
		{nil, math.MaxInt},
		{[]int{90, 10}, math.MaxInt},
		{[]int{500, 10, 500}, 45},
		{slices.Repeat([]int{5}, 200), 1},
	} {
		if got := EndpointsPerBackend(c.sizes, 100); got != c.want {
			t.Errorf("%v: got %d, want %d", c.sizes, got, c.want)
		}
	}
}

func TestHostsPayOnceForEachCertificate(t *testing.T) {
	const limit = 5 << 20
	shared := subdomains(100, lb.VirtualHost{Certificate: "wildcard"})
	if rejection := decide(limit, candidate("web", 1, shared)).Result("web").Rejection; rejection != "" {
		t.Errorf("hosts with one certificate were rejected: %s", rejection)
	}

	separate := slices.Clone(shared)
	for i := range separate {
		separate[i].Certificate = separate[i].Name
	}
	if decide(limit, candidate("web", 1, separate)).Result("web").Rejection == "" {
		t.Error("hosts with their own certificates were admitted")
	}
}

func TestAdmissionDecidesAgainOnlyIfAResultCanChange(t *testing.T) {
	route := func(name string, created int64) Candidate {
		return candidate(name, created, onHost(name+".test", prefixes(10)))
	}
	roomForOne := trackerWith(route("a", 1).Route).totalBytes()
	roomForTwo := trackerWith(route("a", 1).Route, route("b", 2).Route).totalBytes()

	edited := route("a", 1)
	edited.Standing = Edited
	onMorePorts := route("a", 1)
	onMorePorts.Ports.Plain++
	grown := candidate("a", 1, onHost("a.test", prefixes(11)))

	// Each case starts with the Routes a and b. It applies newLimit, deleted and set in that order.
	for name, c := range map[string]struct {
		limit, newLimit int64
		deleted         string
		set             Candidate
		changed         []string
	}{
		"same Route":               {limit: roomForOne, set: route("a", 1)},
		"same limit":               {limit: roomForOne, newLimit: roomForOne},
		"unknown Route deleted":    {limit: roomForOne, deleted: "c"},
		"winner deleted":           {limit: roomForOne, deleted: "a", changed: []string{"b"}},
		"winner edited":            {limit: roomForOne, set: edited, changed: []string{"a", "b"}},
		"winner recreated":         {limit: roomForOne, set: route("a", 3), changed: []string{"a", "b"}},
		"winner on more ports":     {limit: roomForOne, set: onMorePorts, changed: []string{"a", "b"}},
		"winner grown":             {limit: roomForOne, set: grown, changed: []string{"a", "b"}},
		"second loser":             {limit: roomForOne, set: route("c", 3), changed: []string{"c"}},
		"higher limit, same Route": {limit: roomForOne, newLimit: roomForTwo, set: route("a", 1), changed: []string{"b"}},
		"one byte less":            {limit: roomForTwo, newLimit: roomForTwo - 1, changed: []string{"b"}},
		"first loser":              {limit: roomForTwo, set: route("c", 3), changed: []string{"c"}},
		"reordered while all fit":  {limit: roomForTwo, set: edited},
		"replaced while all fit":   {limit: roomForTwo, deleted: "a", set: route("c", 3)},
	} {
		t.Run(name, func(t *testing.T) {
			a := decide(c.limit, route("a", 1), route("b", 2))
			before := a.tracker
			if c.newLimit != 0 {
				a.SetLimit(c.newLimit)
			}
			if c.deleted != "" {
				a.Delete(c.deleted)
			}
			if c.set.Route != nil {
				a.Set(c.set)
			}

			stale := a.stale
			if got := slices.Sorted(slices.Values(a.Decide())); !slices.Equal(got, c.changed) {
				t.Errorf("got new results for %q, want %q", got, c.changed)
			}
			if len(c.changed) == 0 && (stale || a.tracker != before) {
				t.Error("all Routes were computed again")
			}
		})
	}
}

func TestDeletedRouteHasNoResult(t *testing.T) {
	a := decide(DefaultBytes, candidate("web", 1, nil))
	a.Delete("web")
	if got := a.Result("web"); got != (Result{}) || !a.Empty() {
		t.Errorf("got %+v, want no result and no Routes", got)
	}
}

func TestRejectedRoutesExhaustADecision(t *testing.T) {
	a := NewAdmission()
	a.SetLimit(1 << 20)
	d := newDecision(a.maxWork())
	d.wastedHosts = maxWastedHosts

	for i, step := range []struct {
		rules int
		want  string
	}{{1, ""}, {1, ""}, {256, "MiB"}, {1, "too many other routes"}} {
		route := routeWith(lb.VirtualHost{Name: "a.test", Rules: prefixes(step.rules)})
		got := a.admitUnlessExhausted(d, newEntry(Candidate{Route: route, Ports: bothPorts}))
		if (got == "") != (step.want == "") || !strings.Contains(got, step.want) {
			t.Errorf("Route %d: got the rejection %q, want %q", i, got, step.want)
		}
	}
}
