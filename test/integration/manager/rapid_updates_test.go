package manager_test

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testRapidUpdates checks that the manager's rate limiting does not lose the last of many rapid
// changes.
func testRapidUpdates(h *hub) {
	const changes = 60
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.248/30")
	p := h.startFakeProxy("1")
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(l, "Programmed=True")
	address := h.address(l)
	for i := range changes {
		patch := fmt.Sprintf(`{"spec":{"ports":[{"name":"http","protocol":"TCP","port":%d,"targetPort":80}]}}`, 1000+i)
		if err := h.API.Patch(h.t.Context(), l, client.RawPatch(types.MergePatchType, []byte(patch))); err != nil {
			h.t.Fatal(err)
		}
	}
	last := fmt.Sprintf("[TCP/%d]", 1000+changes-1)
	kubetest.Wait(h.t, h.API, address, "the last port", func(a *v1alpha1.Address) error {
		if got := fmt.Sprint(a.Spec.Holders[0].Ports); got != last {
			return fmt.Errorf("ports %s", got)
		}
		return nil
	})
	p.catchUp()
	h.waitFor(l, "Programmed=True", "Ready=True")
}
