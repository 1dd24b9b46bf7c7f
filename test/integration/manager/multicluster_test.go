package manager_test

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// testMultiClusterAddresses requests only one of two addresses. The manager adds the other to the
// LoadBalancer's spec, and must not remove it again.
func testMultiClusterAddresses(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("203.0.113.40/30", "2001:db8:77::/126")
	h.startFakeProxy("1").run()
	s := &v1alpha1.MultiClusterService{ObjectMeta: metav1.ObjectMeta{Name: h.name}, Spec: v1alpha1.MultiClusterServiceSpec{
		ClassName: h.name,
		Layer4: &v1alpha1.MultiClusterLayer4{
			Ports: []v1alpha1.MultiClusterPort{{Port: 80}}, Addresses: []string{"203.0.113.41"}, IPFamilies: []clusterv1.IPFamily{clusterv1.IPv4, clusterv1.IPv6},
		},
	}}
	h.Create(h.t, s)
	kubetest.Wait(h.t, h.API, s, "two addresses", func(s *v1alpha1.MultiClusterService) error {
		if len(s.Status.Addresses) != 2 {
			return fmt.Errorf("got the status %+v", s.Status)
		}
		return nil
	})
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: h.name}}
	l = h.waitFor(l, "Ready=True")
	if l.Generation != 2 {
		h.t.Errorf("the LoadBalancer has generation %d, want 2", l.Generation)
	}
	h.Delete(h.t, s)
}
