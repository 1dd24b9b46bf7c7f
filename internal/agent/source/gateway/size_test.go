package gateway_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestOversizedRouteIsRejectedAndFailsClosed(t *testing.T) {
	const listenerCount = 32
	var listeners []string
	for i := range listenerCount {
		listeners = append(listeners, fmt.Sprintf("{name: l%d, protocol: HTTP, port: %d}", i, 8000+i))
	}
	header := `{name: a, value: ` + strings.Repeat("b", 4000) + `}`
	largeRule := `{filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [` + header + `]}}], ` + webBackend + `}, `

	for _, c := range []struct {
		name, lastRule string
		wantDenials    int
	}{
		{"open", `{` + webBackend + `}`, 0},
		{"restricted", adminRule, listenerCount},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.patch(s.gateway, `spec: {listeners: [`+strings.Join(listeners, ", ")+`]}`)
				s.patch(s.route, `spec: {rules: [`+strings.Repeat(largeRule, 15)+c.lastRule+`]}`)

				s.expectRoute("Accepted", "False/UnsupportedValue", "too large")
				if got := len(deniedHosts(s.servedRoute())); got != c.wantDenials {
					s.Errorf("got %d denials, want %d", got, c.wantDenials)
				}
			})
		})
	}
}

func TestRejectedUpdateStillRemovesHostnamesAndMatches(t *testing.T) {
	const (
		keptRule    = `{matches: [{path: {value: /kept}}], ` + webBackend + `}`
		removedRule = `{matches: [{path: {value: /removed}}], ` + webBackend + `}`
	)
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.route, `spec: {hostnames: [a.example.com, b.example.com], rules: [`+keptRule+`, `+removedRule+`]}`)
		s.hub.setFaults(rejectTimeouts())
		s.patch(s.route, `spec: {hostnames: [a.example.com], rules: [`+keptRule+`, `+rejectedRule+`]}`)

		host := s.servedRoute().Spec.VirtualHosts[0]
		if !slices.Equal(host.Hostnames, []string{"a.example.com"}) || len(host.Rules) != 1 || host.Rules[0].Path.Value != "/kept" {
			s.Errorf("got the hostnames %v with %d rules, want only a.example.com/kept", host.Hostnames, len(host.Rules))
		}
	})
}
