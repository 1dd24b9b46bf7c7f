package explain

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
)

func TestPublicAddressLeadsToHubService(t *testing.T) {
	o := &inspect.Objects{}
	o.Addresses = []*v1alpha1.Address{{Spec: v1alpha1.AddressSpec{
		Address:  "198.19.0.1",
		Phase:    v1alpha1.AddressAllocated,
		Public:   []v1alpha1.PublicAddress{{IP: "203.0.113.7", Hostname: "lb.example.net"}},
		External: &v1alpha1.AddressExternal{ServiceName: "external"},
	}}}
	for _, e := range []Explanation{Address(o, netip.MustParseAddr("203.0.113.7")), PublicHostname(o, "lb.example.net")} {
		text := fmt.Sprint(e.Subject, e.Stages)
		if !strings.Contains(text, "Service fairlead-system/external") || strings.Contains(text, "198.19.0.1") {
			t.Errorf("got %s, want the hub's Service and no internal address", text)
		}
	}
}
