package resolve

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

var errUnreachable = errors.New("DNS server is unreachable")

type fakeDNS struct {
	latency time.Duration
	// hangs makes lookups of unknown names time out.
	hangs bool

	mu            sync.Mutex
	names         map[string][]netip.Addr
	unreachable   bool
	calls         map[string]int
	inFlight, max int
}

func (z *fakeDNS) lookup(ctx context.Context, name string) ([]netip.Addr, error) {
	z.mu.Lock()
	z.calls[name]++
	z.inFlight++
	z.max = max(z.max, z.inFlight)
	latency := z.latency
	if z.hangs && z.names[name] == nil {
		latency = time.Hour
	}
	z.mu.Unlock()
	select {
	case <-time.After(latency):
	case <-ctx.Done():
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	z.inFlight--
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if z.unreachable || z.names[name] == nil {
		return nil, errUnreachable
	}
	return z.names[name], nil
}

func (z *fakeDNS) set(name string, addresses ...string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.names[name] = nil
	for _, a := range addresses {
		z.names[name] = append(z.names[name], netip.MustParseAddr(a))
	}
}

func (z *fakeDNS) setUnreachable(unreachable bool) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.unreachable = unreachable
}

func (z *fakeDNS) count(name string) int {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.calls[name]
}

func singleTenant(names ...string) map[lb.TenantID][]string {
	return map[lb.TenantID][]string{"shop": names}
}

// withResolver runs f with a Resolver, a fake DNS server and a fake clock.
func withResolver(t *testing.T, o Options, f func(t *testing.T, r *Resolver, z *fakeDNS)) {
	synctest.Test(t, func(t *testing.T) {
		z := &fakeDNS{names: map[string][]netip.Addr{}, calls: map[string]int{}}
		o.Lookup = z.lookup
		r := New(o)
		defer func() {
			r.Close()
			synctest.Wait()
		}()
		f(t, r, z)
	})
}

// advance moves the fake clock forward and waits for the work that became due.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func expectAddresses(t *testing.T, r *Resolver, name string, addresses ...string) {
	t.Helper()
	var got []string
	for _, a := range r.Addresses()[name] {
		got = append(got, a.String())
	}
	if !slices.Equal(got, addresses) {
		t.Errorf("%s resolved to %v, want %v", name, got, addresses)
	}
}

func TestNameIsResolvedImmediatelyAndRefreshed(t *testing.T) {
	withResolver(t, Options{}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		z.set("elb.example", "10.0.0.2", "::ffff:10.0.0.1", "fd00::1", "10.0.0.2")
		r.SetNames(singleTenant("elb.example"))
		synctest.Wait()
		<-r.Changed()
		expectAddresses(t, r, "elb.example", "10.0.0.1", "10.0.0.2", "fd00::1")
		z.set("elb.example", "10.0.0.1", "10.0.0.2", "10.0.0.3")
		advance(12 * time.Second)
		<-r.Changed()
		expectAddresses(t, r, "elb.example", "10.0.0.1", "10.0.0.2", "10.0.0.3", "fd00::1")
		advance(45 * time.Second)
		<-r.Changed()
		expectAddresses(t, r, "elb.example", "10.0.0.1", "10.0.0.2", "10.0.0.3")
		before := r.Addresses()
		advance(time.Minute)
		if now := r.Addresses(); fmt.Sprintf("%p", now) != fmt.Sprintf("%p", before) {
			t.Error("Addresses returned a new map although nothing changed")
		}
		select {
		case <-r.Changed():
			t.Error("Changed was signaled although nothing changed")
		default:
		}
	})
}

func TestRotatingAnswersAreMerged(t *testing.T) {
	withResolver(t, Options{}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		z.set("elb.example", "10.0.0.1")
		r.SetNames(singleTenant("elb.example"))
		advance(time.Second)
		z.set("elb.example", "10.0.0.2")
		advance(12 * time.Second)
		<-r.Changed()
		for i := range 20 {
			z.set("elb.example", fmt.Sprintf("10.0.0.%d", 1+i%2))
			advance(12 * time.Second)
			expectAddresses(t, r, "elb.example", "10.0.0.1", "10.0.0.2")
		}
		if len(r.Changed()) > 0 {
			t.Error("Changed was signaled although the answers only rotated")
		}
	})
}

func TestFailedLookupKeepsAddresses(t *testing.T) {
	withResolver(t, Options{}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		z.set("elb.example", "10.0.0.1")
		r.SetNames(singleTenant("elb.example"))
		synctest.Wait()
		<-r.Changed()
		z.setUnreachable(true)
		advance(time.Hour)
		expectAddresses(t, r, "elb.example", "10.0.0.1")
		<-r.Changed() // The new lookup error is signaled too.
		if err := r.Err("elb.example"); !errors.Is(err, errUnreachable) {
			t.Errorf("Err() = %v, want errUnreachable", err)
		}
		z.set("elb.example", "10.0.0.9")
		z.setUnreachable(false)
		advance(34 * time.Second)
		expectAddresses(t, r, "elb.example", "10.0.0.9")
		if err := r.Err("elb.example"); err != nil {
			t.Errorf("Err() = %v, want nil", err)
		}
	})
}

func TestUnresolvedNameIsRetriedWithBackoff(t *testing.T) {
	withResolver(t, Options{}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		r.SetNames(singleTenant("elb.example"))
		advance(20 * time.Second)
		if n := z.count("elb.example"); n < 4 || n > 6 {
			t.Errorf("got %d lookups in 20s, want 4 to 6", n)
		}
		advance(time.Hour)
		if n := z.count("elb.example"); n > 150 {
			t.Errorf("got %d lookups in an hour, want at most 150", n)
		}
		z.set("elb.example", "10.0.0.1")
		advance(34 * time.Second)
		expectAddresses(t, r, "elb.example", "10.0.0.1")
	})
}

func TestRemovedNamesAreNotResolved(t *testing.T) {
	withResolver(t, Options{}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		z.set("a.example", "10.0.0.1")
		z.set("b.example", "10.0.0.2")
		r.SetNames(singleTenant("a.example", "b.example"))
		synctest.Wait()
		for range 100 {
			r.SetNames(singleTenant("b.example"))
			synctest.Wait()
		}
		expectAddresses(t, r, "a.example")
		expectAddresses(t, r, "b.example", "10.0.0.2")
		advance(time.Minute)
		if n := z.count("a.example"); n != 1 {
			t.Errorf("got %d lookups of the removed name, want 1", n)
		}
		if n := z.count("b.example"); n < 6 || n > 8 {
			t.Errorf("got %d lookups in a minute, want 6 to 8", n)
		}
	})
}

func TestLookupsAreBoundedInNumberAndTime(t *testing.T) {
	withResolver(t, Options{Concurrency: 20, Timeout: time.Second}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		z.latency = time.Minute
		var names []string
		for i := range 50 {
			names = append(names, fmt.Sprintf("n%d.example", i))
		}
		r.SetNames(singleTenant(names...))
		advance(11 * time.Second)
		if z.max != 5 {
			t.Errorf("got %d concurrent lookups, want 5", z.max)
		}
		for _, name := range names {
			if z.count(name) == 0 {
				t.Errorf("%s was never looked up", name)
			}
		}
	})
}

func TestCacheSurvivesRestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state", "edge-1.names")
	withResolver(t, Options{File: file}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		z.set("elb.example", "10.0.0.1", "fd00::1")
		z.set("nlb.example", "10.0.0.2")
		r.SetNames(singleTenant("elb.example", "nlb.example"))
		advance(2 * time.Second)
		r.SetNames(singleTenant("elb.example"))
	})
	withResolver(t, Options{File: file}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		z.setUnreachable(true)
		expectAddresses(t, r, "elb.example")
		r.SetNames(singleTenant("elb.example", "nlb.example"))
		expectAddresses(t, r, "elb.example", "10.0.0.1", "fd00::1")
		expectAddresses(t, r, "nlb.example")
		advance(time.Hour)
		expectAddresses(t, r, "elb.example", "10.0.0.1", "fd00::1")
		z.set("elb.example", "10.0.0.1")
		z.setUnreachable(false)
		advance(time.Minute)
		expectAddresses(t, r, "elb.example", "10.0.0.1")
	})
	if err := os.WriteFile(file, []byte("rubbish"), 0o600); err != nil {
		t.Fatal(err)
	}
	withResolver(t, Options{File: file}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		r.SetNames(singleTenant("elb.example"))
		expectAddresses(t, r, "elb.example")
	})
}

func TestSystemResolver(t *testing.T) {
	r := New(Options{})
	defer r.Close()
	r.SetNames(singleTenant("localhost"))
	<-r.Changed()
	if got := r.Addresses()["localhost"]; !slices.Contains(got, netip.MustParseAddr("127.0.0.1")) {
		t.Errorf("localhost resolved to %v, want it to include 127.0.0.1", got)
	}
}
