package lb

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"
)

func TestRulesForUnknownClients(t *testing.T) {
	office := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	refused := Rule{Sources: NoClients(netip.IPv4Unspecified()), DeniedSources: AllClients()}
	password := &BasicAuth{}
	for name, c := range map[string]struct {
		rule, want Rule
		effect     UnknownClientEffect
	}{
		"unrestricted": {},
		"everyone":     {Rule{Sources: AllClients()}, Rule{Sources: AllClients()}, NoEffect},
		"allow list":   {Rule{Sources: office}, refused, RequestsRefused},
		"deny list":    {Rule{DeniedSources: office}, refused, RequestsRefused},
		"exemption":    {Rule{ClientLimits: &ClientLimits{Exempt: office}}, Rule{ClientLimits: &ClientLimits{}}, LimitsShared},
		"address or password": {
			Rule{Sources: office, BasicAuth: password, SatisfyAny: true},
			Rule{BasicAuth: password, SatisfyAny: true},
			AuthenticationRequired,
		},
	} {
		original := &Route{Hosts: []VirtualHost{{Rules: []*Rule{&c.rule}}}}
		before := c.rule.Audience()

		route, effect := original.ForUnknownClients()
		if got := route.Hosts[0].Rules[0]; effect != c.effect || !reflect.DeepEqual(got, &c.want) {
			t.Errorf("%s: got %+v and effect %d, want %+v and %d", name, got, effect, c.want, c.effect)
		}
		if original.Hosts[0].Rules[0].Audience() != before {
			t.Errorf("%s: the original has changed", name)
		}
	}
}

func TestBlockListRefusesUnknownClients(t *testing.T) {
	host := VirtualHost{Block: &Block{Sources: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}}
	route, _ := (&Route{Hosts: []VirtualHost{host}, Unlisted: &host}).ForUnknownClients()
	for _, block := range []*Block{route.Hosts[0].Block, route.Unlisted.Block} {
		if !slices.Equal(block.Sources, AllClients()) {
			t.Errorf("got %v, want all clients to be blocked", block.Sources)
		}
	}
}

func TestEveryAddressListHandlesUnknownClients(t *testing.T) {
	handled := []string{"Block.Sources", "Rule.Sources", "Rule.DeniedSources", "ClientLimits.Exempt"}
	seen := map[reflect.Type]bool{}

	var visit func(name string, kind reflect.Type)
	visit = func(name string, kind reflect.Type) {
		switch {
		case kind == reflect.TypeFor[netip.Prefix]():
			if !slices.Contains(handled, name) {
				t.Errorf("Route.ForUnknownClients does not handle %s", name)
			}
		case kind.Kind() == reflect.Pointer || kind.Kind() == reflect.Slice:
			visit(name, kind.Elem())
		case kind.Kind() == reflect.Struct && !seen[kind]:
			seen[kind] = true
			for _, field := range reflect.VisibleFields(kind) {
				visit(kind.Name()+"."+field.Name, field.Type)
			}
		}
	}
	visit("", reflect.TypeFor[Route]())
}
