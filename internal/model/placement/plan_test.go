package placement

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// parseNode parses a name that is followed by properties, addresses and announced subnets.
func parseNode(text string) Node {
	phases := map[string]Phase{"serving": Serving, "unreachable": Unreachable, "connections": HandedOver, "drained": Drained}
	words := strings.Fields(text)

	n := Node{Name: words[0], Ready: true}
	for _, word := range words[1:] {
		switch {
		case phases[word] != Absent:
			n.Proxy.Phase = phases[word]
		case word == "standby" || word == "draining":
			n.State = State(word)
		case word == "failed":
			n.Ready = false
		case word == "cordoned":
			n.Cordoned = true
		case word == "hubChanged":
			n.Proxy.HubChanged = true
		case word == "fenced":
			n.Proxy.Fenced = true
		case strings.HasPrefix(word, "router"):
			n.Proxy.Routers = append(n.Proxy.Routers, word)
		case strings.HasPrefix(word, "zone"):
			n.Zone = word
		case strings.Contains(word, "/"):
			n.Proxy.Subnets = append(n.Proxy.Subnets, netip.MustParsePrefix(word))
		default:
			n.Addresses = append(n.Addresses, netip.MustParseAddr(word))
		}
	}
	return n
}

func TestPlanKeepsBoundedSetOfProxies(t *testing.T) {
	type states map[string]State
	const peered = " serving router1 10.0.1.0/24"
	for name, c := range map[string]struct {
		input Input
		nodes string
		want  states
	}{
		"small hub has no labels": {
			input: Input{Limit: 3},
			nodes: "a, b failed, c cordoned drained",
		},
		"no limit removes the labels": {
			input: Input{Limit: 0},
			nodes: "a standby, b draining drained",
			want:  states{"a": Active, "b": Active},
		},
		"spreads over zones": {
			input: Input{Limit: 2},
			nodes: "a zone1, b zone1, c zone2",
			want:  states{"b": Standby},
		},
		"spreads over subnets": {
			input: Input{Limit: 2},
			nodes: "a 10.0.1.1, b 10.0.1.2, c 10.0.2.1",
			want:  states{"b": Standby},
		},
		"new node displaces no proxy": {
			input: Input{Limit: 1},
			nodes: "a, b serving",
			want:  states{"a": Standby},
		},
		"empty zone gets a proxy": {
			input: Input{Limit: 2},
			nodes: "a zone1 serving, b zone1 serving, c zone2 standby",
			want:  states{"c": Active},
		},
		"replaces unusable nodes before it drains them": {
			input: Input{Limit: 3},
			nodes: "a failed unreachable, b cordoned drained, c fenced serving, d standby, e standby, f standby",
			want:  states{"d": Active, "e": Active, "f": Active},
		},
		"keeps a failed node without a replacement": {
			input: Input{Limit: 1},
			nodes: "a failed standby, b failed unreachable",
		},
		"crashing proxy does not move": {
			input: Input{Limit: 1},
			nodes: "a standby, b unreachable",
		},
		"drains a surplus proxy": {
			input: Input{Limit: 1},
			nodes: "a serving, b serving",
			want:  states{"b": Draining},
		},
		"removes only drained proxies on ready nodes": {
			input: Input{Limit: 1},
			nodes: "a serving, b draining connections, c draining unreachable, d draining drained failed, e draining drained",
			want:  states{"e": Standby},
		},
		"restarts a proxy that did not clean up": {
			input: Input{Limit: 1},
			nodes: "a serving, b standby unreachable",
			want:  states{"b": Draining},
		},
		"keeps a proxy that a restored hub needs": {
			input: Input{Limit: 1},
			nodes: "a serving, b standby unreachable hubChanged",
			want:  states{"b": Active},
		},
		"announced subnets exceed the limit": {
			input: Input{Limit: 2},
			nodes: "a serving 10.0.1.0/24, b serving 10.0.2.0/24, c standby 10.0.2.3, d standby 10.0.2.4",
			want:  states{"c": Active},
		},
		"unused range gets the nearest node": {
			input: Input{Limit: 1, Layer2: []netip.Addr{netip.MustParseAddr("10.0.1.200")}},
			nodes: "a 10.0.1.1, b 10.0.1.130",
			want:  states{"a": Standby},
		},
		"keeps proxies whose addresses are in use": {
			input: Input{Limit: 1, KeepProxies: true},
			nodes: "a serving, b serving, c draining drained, d standby",
			want:  states{"c": Active},
		},
		"removes surplus BGP proxies that have the same sessions": {
			input: Input{Limit: 2, BGP: true},
			nodes: "a" + peered + ", b" + peered + ", c" + peered + ", d draining drained, e",
			want:  states{"c": Draining, "d": Standby, "e": Standby},
		},
		"keeps BGP proxies while a chosen one has no session": {
			input: Input{Limit: 2, BGP: true},
			nodes: "a" + peered + ", b serving 10.0.1.0/24, c draining drained, d standby",
			want:  states{"c": Active},
		},
		"keeps BGP proxies if the router refuses a node": {
			input: Input{Limit: 2, BGP: true},
			nodes: "a" + peered + ", b" + peered + ", c" + peered + ", d serving 10.0.1.0/24",
		},
		"keeps BGP proxies that have different routers": {
			input: Input{Limit: 2, BGP: true},
			nodes: "a" + peered + ", b" + peered + ", c serving router2 10.0.1.0/24",
		},
		"keeps a cordoned BGP proxy that has its own router": {
			input: Input{Limit: 2, BGP: true},
			nodes: "a" + peered + ", b" + peered + ", c cordoned serving router2 10.0.1.0/24",
		},
		"keeps BGP proxies that cannot relay": {
			input: Input{Limit: 1, BGP: true},
			nodes: "a serving router1, b serving router1",
		},
		"replaces a failed BGP proxy": {
			input: Input{Limit: 2, BGP: true},
			nodes: "a" + peered + ", b failed unreachable, c standby",
			want:  states{"c": Active},
		},
		"keeps a cordoned BGP proxy until its replacement has a session": {
			input: Input{Limit: 2, BGP: true},
			nodes: "a" + peered + ", b cordoned" + peered + ", c serving 10.0.1.0/24, d standby",
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := c.input
			for text := range strings.SplitSeq(c.nodes, ",") {
				in.Nodes = append(in.Nodes, parseNode(text))
			}

			got := states{}
			for _, change := range Plan(in) {
				got[change.Node] = change.State
			}
			if !maps.Equal(got, c.want) {
				t.Fatalf("got changes %q, want %q", got, c.want)
			}

			for i, n := range in.Nodes {
				if state, changed := got[n.Name]; changed {
					in.Nodes[i].State = state
				}
			}
			slices.Reverse(in.Nodes)
			if changes := Plan(in); len(changes) > 0 {
				t.Errorf("a second plan has the changes %v, want none", changes)
			}
		})
	}
}

func TestProxyHasRoutersOnlyWithAllSessions(t *testing.T) {
	sessions := []v1alpha1.BGPSession{{Peer: "10.0.0.2", Established: true}, {Peer: "10.0.0.1", Established: true}}
	proxy := &v1alpha1.Proxy{Status: v1alpha1.ProxyStatus{Announcement: &v1alpha1.ProxyAnnouncement{BGPSessions: sessions}}}
	if got := NewProxy(proxy).Routers; !slices.Equal(got, []string{"10.0.0.1", "10.0.0.2"}) {
		t.Errorf("got the routers %q, want both in order", got)
	}

	sessions[1].Established = false
	if got := NewProxy(proxy).Routers; len(got) > 0 {
		t.Errorf("got the routers %q while a session is down", got)
	}
}

func TestSurplusIsReportedOnlyIfSessionsDiffer(t *testing.T) {
	for third, want := range map[string]bool{"c serving router1": false, "c serving router2": true, "c serving cordoned": false} {
		in := Input{Limit: 2, BGP: true}
		for _, text := range []string{"a serving router1", "b serving router1", third} {
			in.Nodes = append(in.Nodes, parseNode(text+" 10.0.1.0/24"))
		}
		if got := KeepsSurplusForBGP(in); got != want {
			t.Errorf("%s: got %t, want %t", third, got, want)
		}
	}
}

func TestPlanAvoidsNodesThatExternalLoadBalancersSkip(t *testing.T) {
	nodes := []Node{{Name: "a", Ready: true, Excluded: true}, {Name: "b", Ready: true}}
	changes := Plan(Input{Nodes: nodes, Limit: 1, External: true})
	if len(changes) != 1 || changes[0].Node != "a" || changes[0].State != Standby {
		t.Errorf("got %+v, want only a on standby", changes)
	}
}
