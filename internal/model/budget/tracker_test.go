package budget

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"fairlead.dev/fairlead/internal/model/lb"
)

// diffTrackers compares multisets by their counts, because their fields depend on the order of insertion.
func diffTrackers(want, got *tracker) string {
	return cmp.Diff(want, got,
		cmp.Exporter(func(reflect.Type) bool { return true }),
		cmp.Comparer(haveSameCounts[hostKey]),
		cmp.Comparer(haveSameCounts[scopedAudience]),
	)
}

func haveSameCounts[T comparable](a, b multiset[T]) bool {
	return maps.Equal(maps.Collect(a.all), maps.Collect(b.all))
}

func trackerWith(routes ...*lb.Route) *tracker {
	tr := newTracker()
	for _, route := range routes {
		tr.change(measure(route, bothPorts), 1)
	}
	return tr
}

func keyFor(hostname string) hostKey { return keyOf(&lb.Route{}, hostname) }

// mergedBytes returns the memory for the rules of host, if another Route has the other hosts.
func mergedBytes(host lb.VirtualHost, others ...lb.VirtualHost) int64 {
	return trackerWith(routeWith(host), routeWith(others...)).merged[keyFor(host.Name)].bytes
}

func TestLineageLeadsFromAHostToUnlistedHosts(t *testing.T) {
	for name, want := range map[string][]string{
		"a.example.com": {"a.example.com", "*.example.com", "*.com", "unlisted hosts"},
		"*.com":         {"*.com", "unlisted hosts"},
		"":              {"unlisted hosts"},
	} {
		var got []string
		for key := range keyFor(name).lineage() {
			got = append(got, key.String())
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}

func TestHostPaysForEachCopyOfInheritedRules(t *testing.T) {
	inherited := prefixes(100)
	oneCopy := mergedBytes(lb.VirtualHost{Name: "a.test", Rules: inherited})
	refused := []*lb.Rule{lb.DenyHost("", "")}

	for name, c := range map[string]struct {
		from       string
		descendant lb.VirtualHost
		copies     int64
	}{
		"host below a wildcard":          {"*.com", lb.VirtualHost{Name: "a.com"}, 1},
		"unrelated host":                 {"*.com", lb.VirtualHost{Name: "a.test"}, 0},
		"same wildcard":                  {"*.com", lb.VirtualHost{Name: "*.com"}, 1},
		"narrower wildcard":              {"*.com", lb.VirtualHost{Name: "*.a.com"}, 2},
		"host beside unlisted hosts":     {"", lb.VirtualHost{Name: "a.com"}, 0},
		"wildcard beside unlisted hosts": {"", lb.VirtualHost{Name: "*.com"}, 1},
		"refused host":                   {"*.com", lb.VirtualHost{Name: "a.com", Rules: refused}, 0},
		"refused alias":                  {"*.com", lb.VirtualHost{Name: "a.com", Rules: refused, AliasOf: new("a.test")}, 1},
		"refused wildcard":               {"*.com", lb.VirtualHost{Name: "*.a.com", Rules: refused}, 2},
	} {
		source := lb.VirtualHost{Name: c.from, Depth: lb.AnyLabels, Rules: inherited}
		if got := mergedBytes(c.descendant, source) / oneCopy; got != c.copies {
			t.Errorf("%s: got %d copies, want %d", name, got, c.copies)
		}
	}
}

func TestAliasPaysOnlyForTheDenialsOfOtherRoutes(t *testing.T) {
	original := lb.VirtualHost{Name: "a.test", Rules: denials(1)}
	alias := lb.VirtualHost{Name: "a.net", AliasOf: new("a.test")}

	if mergedBytes(alias, original) == 0 {
		t.Error("the denials of another Route are free")
	}
	if got := trackerWith(routeWith(alias, original)).merged[keyFor(alias.Name)].bytes; got != 0 {
		t.Errorf("got %d bytes for the denials of its own Route, want none", got)
	}
}

func TestChangeComputesOnlyTheHostsThatItAffects(t *testing.T) {
	existing := append(subdomains(3, lb.VirtualHost{}), lb.VirtualHost{Name: "a.net", AliasOf: new("a.test")})
	for name, c := range map[string]struct {
		added  lb.VirtualHost
		others int
	}{
		"wildcard with rules":       {lb.VirtualHost{Name: "*.example.com", Rules: prefixes(1)}, 3},
		"wildcard that is an alias": {lb.VirtualHost{Name: "*.example.com", AliasOf: new("b.test")}, 3},
		"empty wildcard":            {lb.VirtualHost{Name: "*.example.com"}, 0},
		"restricted original":       {lb.VirtualHost{Name: "a.test", Rules: denials(1)}, 1},
		"open original":             {lb.VirtualHost{Name: "a.test", Rules: prefixes(1)}, 0},
	} {
		result := trackerWith(routeWith(existing...)).change(measure(routeWith(c.added), bothPorts), 1)
		if got := result.affected - 1; got != c.others {
			t.Errorf("%s: computed %d other hosts, want %d", name, got, c.others)
		}
	}
}

func TestTrackerAlwaysNamesTheFirstOfTheSlowestHosts(t *testing.T) {
	hosts := slices.Concat(onHost("a.test", prefixes(1)), subdomains(5, lb.VirtualHost{Rules: prefixes(2)}))
	f := measure(routeWith(hosts...), bothPorts)
	for range 100 { // The tracker visits the hosts in random order.
		if got := newTracker().change(f, 1).slowestHost.String(); got != "h0.example.com" {
			t.Fatalf("got %s, want h0.example.com", got)
		}
	}
}

func TestTrackerKeepsARouteOnlyWithinBothLimits(t *testing.T) {
	route := routeWith(
		lb.VirtualHost{Name: "a.test", Rules: denials(1)},
		lb.VirtualHost{Name: "a.net", AliasOf: new("a.test")},
		lb.VirtualHost{Name: "b.test", Listener: httpsListener, Passthrough: oneShare},
	)
	needed := costAlone(route, bothPorts)

	for name, c := range map[string]struct {
		limit          cost
		want           *tracker
		computesNoHost bool
	}{
		"exact fit":             {limit: needed, want: trackerWith(route)},
		"one byte less":         {limit: cost{needed.bytes - 1, needed.time}, want: newTracker()},
		"one nanosecond less":   {limit: cost{needed.bytes, needed.time - 1}, want: newTracker()},
		"far too little memory": {limit: cost{1, needed.time}, want: newTracker(), computesNoHost: true},
	} {
		tr := newTracker()
		result := tr.tryAdd(measure(route, bothPorts), c.limit)
		if diff := diffTrackers(c.want, tr); diff != "" {
			t.Errorf("%s: the tracker differs (-want +got):\n%s", name, diff)
		}
		if (result.affected == 0) != c.computesNoHost {
			t.Errorf("%s: computed %d hosts, want none: %t", name, result.affected, c.computesNoHost)
		}
	}
}

func TestOnlyDecryptedAndForwardedHostsCopyTheirListener(t *testing.T) {
	certificates := []string{"a"}
	for name, c := range map[string]struct {
		listener    lb.RouteListener
		passthrough []lb.Share
		want        bool
	}{
		"decrypted and forwarded": {lb.RouteListener{Passthrough: true, Certificates: certificates}, oneShare, true},
		"not decrypted":           {lb.RouteListener{Passthrough: true}, oneShare, false},
		"listener for requests":   {lb.RouteListener{Certificates: certificates}, oneShare, false},
		"host for requests":       {lb.RouteListener{Passthrough: true, Certificates: certificates}, nil, false},
	} {
		c.listener.ListenerID = httpsListener
		gateway := &lb.Route{Listeners: []lb.RouteListener{c.listener}}
		route := routeWith(lb.VirtualHost{Name: "a.test", Listener: httpsListener, Passthrough: c.passthrough})

		apart := trackerWith(gateway).totalBytes() + trackerWith(route).totalBytes()
		if got := trackerWith(gateway, route).totalBytes() > apart; got != c.want {
			t.Errorf("%s: the Routes cost more together than apart: %t, want %t", name, got, c.want)
		}
	}
}
