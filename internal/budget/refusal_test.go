package budget

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/lb"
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
	for _, host := range a.Verdict("older").Route.Hosts {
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

	got := decide(1<<20, heavy).Verdict("heavy")
	if got.Rejection == "" || got.Route == nil || len(got.Route.Unserved) != 1 {
		t.Errorf("got %+v, want a rejection that keeps the denials", got)
	}
}
