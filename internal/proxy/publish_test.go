package proxy

import (
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
)

func TestAddressStaysAnnouncedWhenItsPortChangesToHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t).run()
		w.http.change(func() { w.http.latency = 300 * time.Millisecond })

		w.layer4.Spec.Selector = nil
		w.layer4.Spec.Ports = []clusterv1.Port{{Port: 80, Mode: "HTTP"}}
		w.update(w.layer4)
		advance(time.Second)

		w.expectListeners()
		w.expectAnnounced(layer4Address, httpAddress)
	})
}
