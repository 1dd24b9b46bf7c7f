package addresspool

import (
	"fmt"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestCIDRsSkipZeroAnd255(t *testing.T) {
	for text, want := range map[string]int64{"10.0.0.0/23": 508, "fd00::100/126": 4, "10.0.0.252/30": 3, "10.0.0.8/30": 4, "10.0.0.0/32": 1, "10.0.0.255-10.0.1.0": 2, "fd00::/126": 3} {
		for _, unit := range []v1alpha1.Granularity{v1alpha1.GranularityAddress, v1alpha1.GranularityPort} {
			l := ipam.New()
			l.SetPools([]ipam.Pool{Convert(&v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: v1alpha1.AddressPoolSpec{Ranges: []string{text}, Granularity: unit}})})
			if got := l.CountsOf("p").Free; unit == v1alpha1.GranularityAddress && got != want {
				t.Errorf("%s: got %d free addresses, want %d", text, got, want)
			}
			n := ipam.Request{Owner: ipam.Owner{Tenant: "a", Quota: ipam.NoQuota}, Pools: []string{"p"}, Ports: []ipam.Port{{Protocol: "TCP", Number: 80}}}
			for i := range want + 1 {
				n.Name = fmt.Sprint(i)
				for _, s := range l.Decide(n, nil).Steps {
					l.Set(s.Entry)
				}
			}
			if got := l.CountsOf("p").Allocated; got != want {
				t.Errorf("%s by %s: got %d allocations, want %d", text, unit, got, want)
			}
		}
	}
}
