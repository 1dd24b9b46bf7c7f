//go:build long

package neighbors

import (
	"os"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/test/framework/slowpeer"
)

const (
	// smallLimit keeps the attacks short. A burst needs largeLimit.
	smallLimit, largeLimit = 256 << 20, 1 << 30
	neighborRequests       = 2000
)

func TestNoisyNeighbor(t *testing.T) {
	if os.Getenv(guestEnv) != "" {
		testInGuest(t)
		return
	}

	for _, attack := range slowpeer.Attacks() {
		t.Run(attack.Name, func(t *testing.T) {
			limit := int64(smallLimit)
			if attack.IsBurst {
				limit = largeLimit
			}
			p := startProxy(t, limit, "")
			peak := p.expectIsolation(attack, target(quiet, attackedRoute), neighborRequests)

			// Envoy itself resets complete responses, once its heap is half full.
			isLimited := p.plane.BufferUsage()[noisy].Resets > 0 || p.plane.Usage()[noisy].Rejected > 0 || peak.Heap > limit/2
			if !isLimited {
				t.Error("the attack has not reached a limit")
			}
		})
	}

	t.Run("other Route of the tenant", func(t *testing.T) {
		p := startProxy(t, smallLimit, "")
		p.expectIsolation(slowpeer.Downloads(), target(noisy, otherRoute), neighborRequests)

		warned := p.plane.Shortages()
		if !warned[layer7.RouteRef(noisy, attackedRoute)] || warned[layer7.RouteRef(noisy, otherRoute)] {
			t.Errorf("got warnings for %v, want one for the attacked Route only", warned)
		}
	})

	// Envoy keeps the heap that the streams have freed, although its overload manager no longer counts it.
	t.Run("downloads after streams", func(t *testing.T) {
		p := startProxy(t, 2*smallLimit, "")
		slowpeer.Streams().Run(t.Context(), target(noisy, attackedRoute), p.limit).Close()
		p.expectIsolation(slowpeer.Downloads(), target(quiet, attackedRoute), neighborRequests)
	})

	for _, attack := range []slowpeer.Attack{slowpeer.Downloads(), slowpeer.Uploads()} {
		t.Run("control with "+attack.Name, func(t *testing.T) {
			p := startProxy(t, smallLimit, "")
			p.stop()
			if p.attack(attack).Total() < smallLimit {
				t.Error("Envoy stays below its limit without the proxy")
			}
		})
	}
}
