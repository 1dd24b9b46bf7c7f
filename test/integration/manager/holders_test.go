package manager_test

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func (h *hub) waitForHolders(name, want string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: name}}, want, func(a *v1alpha1.Address) error {
		var out []string
		for _, x := range a.Spec.Holders {
			out = append(out, fmt.Sprintf("%s/%s %s", x.Namespace, x.Name, strings.Join(x.Ports, " ")))
		}
		if got := strings.Join(out, ", "); got != want || a.Spec.Phase != v1alpha1.AddressAllocated {
			return fmt.Errorf("got phase %s and holders %s", a.Spec.Phase, got)
		}
		return nil
	})
}
