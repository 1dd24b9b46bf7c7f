package resolve

import (
	"context"
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/model/lb"
)

// limiter bounds concurrent DNS lookups, in total and per tenant. The tenant with the fewest
// running lookups goes next, so one tenant's slow lookups do not delay other tenants.
type limiter struct {
	max, maxPerTenant int

	mu              sync.Mutex
	running         int
	runningByTenant map[lb.TenantID]int
	waiting         map[lb.TenantID][]*waiter
}

// waiter is a queued lookup. ready is closed when it may start.
type waiter struct{ ready chan struct{} }

func newLimiter(n int) *limiter {
	return &limiter{max: n, maxPerTenant: max(n/4, 1), runningByTenant: map[lb.TenantID]int{}, waiting: map[lb.TenantID][]*waiter{}}
}

// acquire waits until the concurrency limits allow the tenant another DNS lookup. The caller must
// call done after the lookup. ok is false if ctx is done first.
func (t *limiter) acquire(ctx context.Context, tenant lb.TenantID) (done func(), ok bool) {
	w := &waiter{ready: make(chan struct{})}
	t.mu.Lock()
	t.waiting[tenant] = append(t.waiting[tenant], w)
	t.dispatch()
	t.mu.Unlock()
	done = func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.running--
		t.runningByTenant[tenant]--
		if t.runningByTenant[tenant] == 0 {
			delete(t.runningByTenant, tenant)
		}
		t.dispatch()
	}
	select {
	case <-w.ready:
		return done, true
	case <-ctx.Done():
	}
	t.mu.Lock()
	i := slices.Index(t.waiting[tenant], w)
	if i >= 0 {
		t.remove(tenant, i)
	}
	t.mu.Unlock()
	if i < 0 { // A slot was assigned concurrently with the cancellation, so release it.
		done()
	}
	return nil, false
}

// dispatch starts as many queued DNS lookups as the limits allow. The tenant with the fewest running lookups
// goes first, so that one tenant's slow names cannot hold up the others. The caller must hold t.mu.
func (t *limiter) dispatch() {
	for t.running < t.max {
		var next lb.TenantID
		found := false
		for tenant := range t.waiting {
			if n := t.runningByTenant[tenant]; n < t.maxPerTenant && (!found || n < t.runningByTenant[next]) {
				next, found = tenant, true
			}
		}
		if !found {
			return
		}
		w := t.waiting[next][0]
		t.remove(next, 0)
		t.running++
		t.runningByTenant[next]++
		close(w.ready)
	}
}

func (t *limiter) remove(tenant lb.TenantID, i int) {
	t.waiting[tenant] = slices.Delete(t.waiting[tenant], i, i+1)
	if len(t.waiting[tenant]) == 0 {
		delete(t.waiting, tenant)
	}
}
