package gateway_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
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

func TestNamespaceWithMostPortsLosesListenerSets(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {allowedListeners: {namespaces: {from: All}}}`)
		s.stop()
		add := func(namespace string, firstPort int32) *gwv1.ListenerSet {
			set := &gwv1.ListenerSet{}
			set.Namespace, set.Name = namespace, fmt.Sprint("from-", firstPort)
			set.Spec.ParentRef = gwv1.ParentGatewayReference{Namespace: new(gwv1.Namespace("shop")), Name: "edge"}
			for port := firstPort; port < firstPort+62; port++ {
				name := gwv1.SectionName(fmt.Sprint("p", port))
				set.Spec.Listeners = append(set.Spec.Listeners, gwv1.ListenerEntry{Name: name, Protocol: gwv1.HTTPProtocolType, Port: port})
			}
			s.must(s.tenant.Create(s.Context(), set))
			s.advance(time.Second)
			return set
		}
		expect := func(set *gwv1.ListenerSet, want string) {
			s.Helper()
			s.refresh(set)
			s.expectCondition(set.Status.Conditions, "Accepted", want, nil)
		}

		var newest *gwv1.ListenerSet
		for i := range int32(8) {
			newest = add("noisy", 10000+100*i)
		}
		quiet := add("quiet", 8000)
		s.start()

		expect(quiet, "True/Accepted")
		expect(newest, "False/Invalid")
		if got := len(s.loadBalancer().Spec.Ports); got != 1+8*62 {
			s.Errorf("got %d ports, want %d", got, 1+8*62)
		}
	})
}
