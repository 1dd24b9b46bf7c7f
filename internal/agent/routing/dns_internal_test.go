package routing

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowHostsDelayNeitherReconcilesNorOtherNamespaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const healthy = "sso.example.com"
		c := newHostCache(func(ctx context.Context, _, host string) ([]netip.Addr, error) {
			if host == healthy+"." {
				return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
			}
			<-ctx.Done()
			return nil, ctx.Err()
		})

		start := time.Now()
		for i := range 1000 {
			if answer := c.lookup(t.Context(), "evil", fmt.Sprintf("h%d.example.com", i)); answer.Known {
				t.Fatalf("got %+v, want no answer", answer)
			}
		}
		if waited := time.Since(start); waited > maxLookupWait {
			t.Errorf("waited %v, want at most %v", waited, maxLookupWait)
		}

		c.lookup(t.Context(), "shop", healthy)
		synctest.Wait()
		if answer := c.lookup(t.Context(), "shop", healthy); len(answer.Addresses) != 1 {
			t.Errorf("got %+v, want an address", answer)
		}

		time.Sleep(lookupTimeout) // fake clock
		if answer := c.lookup(t.Context(), "evil", "h0.example.com"); answer.Known {
			t.Errorf("got %+v after a timeout, want no answer", answer)
		}
	})
}
