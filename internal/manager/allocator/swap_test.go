package allocator

import (
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
)

func TestServicesSwapAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		// Service i starts with address i. requested and want hold the index of an address for each.
		requested, want []int
		changeFirst     func(*ipam.Request)
	}{
		"two":             {requested: []int{1, 0}, want: []int{1, 0}},
		"three":           {requested: []int{1, 2, 0}, want: []int{1, 2, 0}},
		"older bystander": {requested: []int{1, 2, 1}, want: []int{0, 2, 1}},
		"holder stays":    {requested: []int{1, 1}, want: []int{0, 1}},
		"other tenant": {
			requested:   []int{1, 0},
			want:        []int{0, 1},
			changeFirst: func(n *ipam.Request) { n.Namespace = "t1" },
		},
		"other namespace without consent": {
			requested:   []int{1, 0},
			want:        []int{0, 1},
			changeFirst: func(n *ipam.Request) { n.Settings.ServiceNamespace = "other" },
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := newAllocator(t, newStore(1, 0), ignore, "192.0.2.0/24")
			address := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}) }
			allocate := func(service, requested int) Result {
				n := newRequest(3 * service) // of the same tenant
				n.OriginKind = v1alpha1.OriginService
				n.Addresses = []netip.Addr{address(requested)}
				if service == 0 && c.changeFirst != nil {
					c.changeFirst(&n)
				}
				result, err := k.Allocate(t.Context(), n)
				if err != nil {
					t.Fatal(err)
				}
				return result
			}

			for i := range c.requested {
				allocate(i, i)
			}
			for i, requested := range c.requested {
				allocate(i, requested)
			}

			for i, requested := range c.requested {
				result := allocate(i, requested)
				if want := address(c.want[i]).String(); !slices.Equal(result.Addresses(), []string{want}) {
					t.Errorf("Service %d has %v (%s), want %s", i, result.Addresses(), result.Message, want)
				}
			}
		})
	}
}
