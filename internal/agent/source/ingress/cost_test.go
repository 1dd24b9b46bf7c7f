package ingress_test

import (
	"fmt"
	"runtime"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
)

func TestWildcardsDoNotEachVisitAllOlderHosts(t *testing.T) {
	const hosts = 1000
	withHosts := func(namespace, format string) *networkingv1.Ingress {
		ing := ingressIn(namespace, "wide")
		for i := range hosts {
			ing.Spec.Rules = append(ing.Spec.Rules, networkingv1.IngressRule{Host: fmt.Sprintf(format, i)})
		}
		return ing
	}

	run(t, func(f *fixture) {
		f.start()
		f.createInOrder(withHosts("first", "a.%d.test"))

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f.createInOrder(withHosts("second", "*.%d.test"))
		runtime.ReadMemStats(&after)
		if got := after.Mallocs - before.Mallocs; got > hosts*hosts {
			f.Errorf("got %d allocations, want fewer than one for each pair of hosts", got)
		}
	})
}
