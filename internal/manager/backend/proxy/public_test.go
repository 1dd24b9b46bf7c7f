package proxy

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/api/meta"
)

func TestStatusFollowsExternalLoadBalancer(t *testing.T) {
	const host = "lb.example.net"
	for name, tc := range map[string]struct {
		hostname        string
		reasons         map[int32]string // by port
		ready, degraded string
	}{
		"new":          {"", nil, "Pending", "AsExpected"},
		"no address":   {"", map[int32]string{80: "Refused", 443: "Refused"}, "Refused", "AsExpected"},
		"working":      {host, map[int32]string{80: "", 443: ""}, "Ready", "AsExpected"},
		"new port":     {host, map[int32]string{80: ""}, "Pending", "AsExpected"},
		"on trial":     {host, map[int32]string{80: "", 443: "WaitingForService"}, "Pending", "AsExpected"},
		"one refused":  {host, map[int32]string{80: "", 443: "Refused"}, "Ready", "PartiallyServed"},
		"all refused":  {host, map[int32]string{80: "Refused", 443: "Refused"}, "Refused", "AsExpected"},
		"other holder": {host, map[int32]string{80: "", 443: "", 53: "Refused"}, "Ready", "AsExpected"},
	} {
		t.Run(name, func(t *testing.T) {
			f := healthy()
			f.alreadyProgrammed = true
			e := f.allocation.Entries[0].With(f.Ref(), []ipam.Port{{Protocol: "TCP", Number: 80}, {Protocol: "TCP", Number: 443}})
			e.External = &v1alpha1.AddressExternal{}
			for number, reason := range tc.reasons {
				state := v1alpha1.ExternalPort{Protocol: "TCP", Port: number, NodePort: 30000 + number, Reason: reason, Message: "cause"}
				e.External.Ports = append(e.External.Ports, state)
			}
			if tc.hostname != "" {
				e.Public = []v1alpha1.PublicAddress{{Hostname: tc.hostname}}
			}
			f.allocation.Entries[0] = e

			s := describe(f)
			if backend.JoinAddresses(s.Addresses) != tc.hostname || strings.Contains(fmt.Sprint(s), e.Address.String()) {
				t.Errorf("got %+v, want only the address %q", s, tc.hostname)
			}
			for kind, want := range map[string]string{clusterv1.ConditionReady: tc.ready, clusterv1.ConditionDegraded: tc.degraded} {
				if got := meta.FindStatusCondition(s.Conditions, kind).Reason; got != want {
					t.Errorf("%s has reason %s, want %s", kind, got, want)
				}
			}
		})
	}
}

func TestStatusOmitsAddressesWithoutNATMapping(t *testing.T) {
	nat, err := ipam.ParseNAT([]v1alpha1.NATMapping{{Private: "10.0.0.1", Public: "203.0.113.1"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	f := healthy()
	f.nat = map[string]ipam.NAT{"public": nat}
	if s := f.status(); len(s.Addresses) > 0 || s.Programmed.Reason != clusterv1.ReasonNoPublicAddress {
		t.Errorf("got %+v, want NoPublicAddress", s)
	}
	if direct := f.directOutcome(nil); direct == nil || direct.Reason != clusterv1.ReasonNotSupported {
		t.Errorf("got direct forwarding %+v, want NotSupported", direct)
	}

	f.allocation.Entries[0].Address = netip.IPv4Unspecified()
	hosts := f.withPublicHosts([]*proxystate.Proxy{{Addresses: parseAddresses([]string{"10.0.0.1", "10.0.0.2", "fd00::1"})}})
	if want := parseAddresses([]string{"203.0.113.1", "fd00::1"}); !slices.Equal(hosts[0].Addresses, want) {
		t.Errorf("got host addresses %v, want %v", hosts[0].Addresses, want)
	}
}
