package install

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestJoinNarrowsSharedSubnets(t *testing.T) {
	withFixture(t, func(f *fixture) {
		addNode := func(api *fakeAPI, address string) {
			api.add(&corev1.Node{
				ObjectMeta: metav1.ObjectMeta{Name: address},
				Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}},
			})
		}
		addNode(f.hubAPI, "10.7.0.2")
		f.addTenant("other", "") // It has 10.9.0.0/24.
		for _, address := range []string{"10.7.0.3", "10.8.0.3", "10.9.0.3"} {
			addNode(f.clusterAPI, address)
		}

		for replaced, want := range map[bool]string{
			false: "10.7.0.3/32 10.8.0.0/24 10.9.0.3/32",
			true:  "10.7.0.0/24 10.8.0.0/24 10.9.0.0/24",
		} {
			cidrs, err := f.hub.proposeOwnCIDRs(f.ctx, f.cluster, JoinOptions{NodesGetReplaced: replaced})
			f.must(err)
			if got := strings.Join(cidrs, " "); got != want {
				f.Errorf("with NodesGetReplaced %t: got %s, want %s", replaced, got, want)
			}
		}
	})
}
