package budget

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRejectedRouteClosesOnlyHostsOfItsOwner(t *testing.T) {
	older := candidate("older", 1, []lb.VirtualHost{
		{Name: "own.example.com", Owner: "rival", Rules: prefixes(1)},
		{Name: "own.test", Owner: "rival", Rules: prefixes(1)},
		{Name: "shop.example.com", Owner: "shop", Rules: prefixes(1)},
		{Name: "*.com", Owner: "shop", Rules: prefixes(1)},
	})
	restricted := lb.VirtualHost{Owner: "rival", Rules: denials(1)}
	wildcard := restricted
	wildcard.Name = "*.example.com"
	a := decide(1<<20, older, candidate("heavy", 2, append(subdomains(1000, restricted), wildcard, restricted)))

	var refused []string
	for _, host := range a.Result("older").Route.Hosts {
		if lb.RefusesHost(host.Rules) {
			refused = append(refused, host.Name)
		}
	}
	if want := []string{"own.example.com"}; !slices.Equal(refused, want) {
		t.Errorf("got the refused hosts %q, want %q", refused, want)
	}
}

func TestRejectedRouteStillRestrictsAliasesOfUnservedHosts(t *testing.T) {
	heavy := candidate("heavy", 1, onHost("b.test", prefixes(1000)))
	heavy.Route.Unserved = onHost("a.test", denials(1))

	got := decide(1<<20, heavy).Result("heavy")
	if got.Rejection == "" || got.Route == nil || len(got.Route.Unserved) != 1 {
		t.Errorf("got %+v, want a rejection that keeps the denials", got)
	}
}

func TestRejectedRouteIsReplacedOnlyIfItRestrictsAccess(t *testing.T) {
	for name, c := range map[string]struct {
		rule lb.Rule
		want bool
	}{
		"open":              {lb.Rule{}, false},
		"restricted":        {lb.Rule{Sources: oneRange}, true},
		"restricted canary": {lb.Rule{Sources: oneRange, Match: lb.Match{Canary: true}}, false},
	} {
		heavy := candidate("heavy", 1, onHost("a.test", append(prefixes(256), forwarding(c.rule))))
		got := decide(1<<20, heavy).Result("heavy")
		if got.Rejection == "" || (got.Route != nil) != c.want {
			t.Errorf("%s: got %+v, want a rejection, with a replacement: %t", name, got, c.want)
		}
	}
}

func TestHostsThatShareARuleShareItsDenial(t *testing.T) {
	hosts := refuseRules(routeWith(subdomains(2, lb.VirtualHost{Rules: allowListed(prefixes(1))})...)).Hosts
	if hosts[0].Rules[0] != hosts[1].Rules[0] {
		t.Error("each host has its own copy")
	}
}

func TestExhaustedDecisionTriesNoReplacements(t *testing.T) {
	refusals := lazyRefusals(routeWith(lb.VirtualHost{Name: "a.test", Rules: denials(1)}), bothPorts)()
	for wasted, want := range map[int]bool{2 * maxWastedHosts: true, 2*maxWastedHosts + 1: false} {
		d := &decision{tracker: newTracker(), wastedHosts: wasted}
		if got := d.firstThatFits(refusals, cost{DefaultBytes, maxMatchTime}) != nil; got != want {
			t.Errorf("after %d hosts: got a replacement: %t, want %t", wasted, got, want)
		}
	}
}

func TestUnprotectedHostClosesTheHostsThatShareItsRequests(t *testing.T) {
	open := prefixes(1)
	// These hosts keep every replacement from fitting.
	ballast := subdomains(100, lb.VirtualHost{Owner: "ballast", Rules: denials(1)})

	for name, c := range map[string]struct {
		unprotected string
		admitted    lb.VirtualHost
		closed      bool
	}{
		"same host":                  {"a.test", lb.VirtualHost{Name: "a.test", Rules: open}, true},
		"same host without rules":    {"a.test", lb.VirtualHost{Name: "a.test"}, false},
		"other host":                 {"a.test", lb.VirtualHost{Name: "b.test", Rules: open}, false},
		"its wildcard":               {"a.test", lb.VirtualHost{Name: "*.test", Rules: open}, true},
		"wildcard of another owner":  {"a.test", lb.VirtualHost{Name: "*.test", Owner: "shop", Rules: open}, false},
		"unlisted hosts":             {"a.test", lb.VirtualHost{Rules: open}, true},
		"its alias":                  {"a.test", lb.VirtualHost{Name: "a.net", AliasOf: new("a.test"), Rules: open}, true},
		"alias of its wildcard":      {"a.test", lb.VirtualHost{Name: "a.net", AliasOf: new("*.test"), Rules: open}, true},
		"alias of another host":      {"a.test", lb.VirtualHost{Name: "a.net", AliasOf: new("b.test"), Rules: open}, false},
		"alias with its name":        {"a.net", lb.VirtualHost{Name: "a.net", AliasOf: new("b.test"), Rules: open}, true},
		"descendant":                 {"*.test", lb.VirtualHost{Name: "a.test", Rules: open}, true},
		"subdomain of another owner": {"*.test", lb.VirtualHost{Name: "a.test", Owner: "shop", Rules: open}, false},
		"listed host":                {"", lb.VirtualHost{Name: "a.test", Rules: open}, false},
		"listed host on a listener":  {"", lb.VirtualHost{Name: "a.test", Listener: httpsListener, Rules: open}, true},
	} {
		t.Run(name, func(t *testing.T) {
			heavy := candidate("heavy", 2, slices.Concat(ballast, onHost(c.unprotected, denials(1))))
			got := decide(1<<20, candidate("older", 1, []lb.VirtualHost{c.admitted}), heavy).Result("older")

			closed := lb.RefusesHost(got.Route.Hosts[0].Rules)
			if closed != c.closed || (got.Warning != "") != c.closed {
				t.Errorf("got closed: %t and the warning %q, want both: %t", closed, got.Warning, c.closed)
			}
		})
	}
}

func TestUnprotectedHostsRecordNoUnusedPatterns(t *testing.T) {
	for _, name := range []string{"a.b.test", ""} {
		route := &lb.Route{Name: "heavy", Hosts: onHost(name, denials(1))}
		u := unprotectedHosts{names: map[hostKey]string{}, patterns: map[hostKey]string{}}
		u.add(newVariant(route, bothPorts), newTracker())

		if len(u.patterns) > 0 {
			t.Errorf("%q: got the patterns %v, want none", name, u.patterns)
		}
		if got := u.overlap(keyFor(name), "", lb.ListenerID{}); got != route.Name {
			t.Errorf("%q: the host overlaps the Route %q, want its own", name, got)
		}
	}
}
