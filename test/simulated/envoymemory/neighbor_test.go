//go:build long

package envoymemory

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/test/framework/poll"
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

	t.Run("concurrent requests", testConcurrentRequests)

	// With largeLimit, this burst comes within a few percent of the point at which Envoy refuses all tenants.
	t.Run("large headers", func(t *testing.T) {
		p := startProxy(t, 2*largeLimit, "")
		p.expectIsolation(slowpeer.HangingRequests(7), target(quiet, attackedRoute), neighborRequests)
		if p.plane.BufferUsage()[noisy].Resets == 0 {
			t.Error("the attack has not reached the tenant's share")
		}
	})

	// Envoy keeps the heap that the streams have freed, although its overload manager no longer counts it.
	t.Run("downloads after streams", func(t *testing.T) {
		p := startProxy(t, 2*smallLimit, "")
		slowpeer.Streams().Run(t.Context(), target(noisy, attackedRoute), p.limit).Close()
		p.expectIsolation(slowpeer.Downloads(), target(quiet, attackedRoute), neighborRequests)
	})

	t.Run("small pieces", func(t *testing.T) {
		p := startProxy(t, 2*smallLimit, "")
		p.expectIsolation(slowpeer.SmallPieces(), target(quiet, attackedRoute), neighborRequests)
		if p.plane.BufferUsage()[noisy].Resets == 0 {
			t.Error("the attack has not reached the limit for buffered bodies")
		}

		// These fit unless the bodies have taken the memory for buffers.
		t.Cleanup(slowpeer.Downloads().Open(t.Context(), target(quiet, attackedRoute), 100).Close)
		<-time.After(3 * time.Second)
		if resets := p.plane.BufferUsage()[quiet].Resets; resets > 0 {
			t.Errorf("the proxy has reset %d of the quiet tenant's 100 downloads", resets)
		}
	})

	t.Run("streams with decoys", func(t *testing.T) {
		p := startProxy(t, 2*smallLimit, "")
		neighbor := target(quiet, attackedRoute)
		p.expectIsolation(slowpeer.StreamsWithDecoys(neighbor.Host), neighbor, neighborRequests)

		warned := p.plane.Shortages()
		if !warned[layer7.RouteRef(noisy, attackedRoute)] || warned[layer7.RouteRef(quiet, attackedRoute)] {
			t.Errorf("got warnings for %v, want one for the noisy tenant only", warned)
		}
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

// testConcurrentRequests has a few clients take all requests of the Route that a further client uses.
func testConcurrentRequests(t *testing.T) {
	const quota = 2000
	p := startProxy(t, largeLimit, "")
	p.setQuota(quota)
	shared := target(noisy, attackedRoute)
	t.Cleanup(slowpeer.HangingRequests(0).Open(t.Context(), shared, quota/layer7.MaxStreams+1).Close)

	// The control is that Envoy refuses the requests above the quota.
	poll.Eventually(t, timeout, "the proxy to reset the heavy clients", func(context.Context) error {
		usage := p.plane.Usage()[noisy]
		if usage.Rejected == 0 || usage.Open > quota*4/5 || !p.plane.Shortages()[layer7.RouteRef(noisy, attackedRoute)] {
			return fmt.Errorf("the usage is %+v, with warnings for %v", usage, p.plane.Shortages())
		}
		return nil
	})
	if result := shared.SendDuring(t.Context(), neighborRequests, func() {}); result.Failed > 0 {
		t.Errorf("%d of %d requests failed, the first with: %v", result.Failed, result.Sent, result.FirstError)
	}
}
