package access

import (
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// neighbors returns ways to make a request differ from those of a noisy user.
func neighbors() map[string]func(*Policy, *Request) {
	return map[string]func(*Policy, *Request){
		"other Route":  func(p *Policy, _ *Request) { p.Route = "other" },
		"other client": func(_ *Policy, r *Request) { r.Client = netip.MustParseAddr("192.0.2.2") },
	}
}

func TestHangingAuthenticatorRequestsMakeRoomForNeighbors(t *testing.T) {
	const places = 64
	f := newFixture(t)
	arrived, end := make(chan struct{}), make(chan struct{})
	f.serve(lb.Backend{}, func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Hang") != "" {
			arrived <- struct{}{}
			<-end
		}
	})
	defer close(end)
	policy := Policy{Tenant: blue, Route: "noisy", External: &lb.ExternalAuth{Backend: authBackend}}

	for name, change := range neighbors() {
		f.checker.tenants = map[lb.TenantID]*tenant{}
		hanging := newRequest("Hang", "yes")
		hanging.Size = (places - 1) * placeBytes
		displaced := make(chan int, maxChecks/places)
		for range maxChecks / places {
			go func() { displaced <- f.decide(policy, hanging).Status }()
			<-arrived
		}
		f.equal("the noisy user", f.decide(policy, newRequest()).Status, http.StatusServiceUnavailable)

		p, r := policy, newRequest()
		change(&p, &r)
		f.equal(name, f.decide(p, r).Status, 0)
		select {
		case status := <-displaced:
			f.equal("the displaced request", status, http.StatusServiceUnavailable)
		case <-time.After(10 * time.Second):
			t.Errorf("%s: no request has left", name)
		}
	}
}

func TestWrongPasswordsDelayNeighborByOneHash(t *testing.T) {
	for name, change := range neighbors() {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			policy := f.passwords(blue, "ann:{PLAIN}secret")
			f.checker.hashing = make(chan struct{}, 1)
			threads := f.checker.hashing
			threads <- struct{}{}

			var mu sync.Mutex
			var statuses []int
			send := func(p Policy, r Request) {
				status := f.decide(p, r).Status
				mu.Lock()
				defer mu.Unlock()
				statuses = append(statuses, status)
			}
			for range maxChecks {
				go send(policy, login("ann", "wrong"))
			}
			synctest.Wait()
			p, r := policy, login("ann", "secret")
			change(&p, &r)
			go send(p, r)

			// Another tenant takes the only thread after each hash.
			for range 2 {
				synctest.Wait()
				go func() { threads <- struct{}{} }()
				synctest.Wait()
				<-threads
			}
			synctest.Wait()
			if !slices.Contains(statuses, 0) {
				t.Errorf("%s: got the statuses %v after two hashes, want the neighbor to be allowed", name, statuses)
			}

			<-threads
			synctest.Wait()
			f.equal("queues", len(f.checker.tenant(blue).passwords.queues), 0)
		})
	}
}
