package resolve

import (
	"context"
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/lb"
)

// limiter bounds concurrent lookups, in total and per tenant. A free slot goes to the waiting
// tenant with the fewest running lookups, so names that time out delay only their own tenant.
type turns struct {
	max, share int

	mu      sync.Mutex
	all     int
	of      map[lb.TenantID]int
	waiting map[lb.TenantID][]*turn
}

// waiter is a queued lookup. ready is closed when it may start.
type turn struct{ granted chan struct{} }

func newTurns(n int) *turns {
	return &turns{max: n, share: max(n/4, 1), of: map[lb.TenantID]int{}, waiting: map[lb.TenantID][]*turn{}}
}

// acquire waits for a slot, which the caller must release by calling done. It returns false if ctx
// is done first.
func (t *turns) take(ctx context.Context, tenant lb.TenantID) (done func(), ok bool) {
	me := &turn{granted: make(chan struct{})}
	t.mu.Lock()
	t.waiting[tenant] = append(t.waiting[tenant], me)
	t.grant()
	t.mu.Unlock()
	done = func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.all--
		if t.of[tenant]--; t.of[tenant] == 0 {
			delete(t.of, tenant)
		}
		t.grant()
	}
	select {
	case <-me.granted:
		return done, true
	case <-ctx.Done():
	}
	t.mu.Lock()
	i := slices.Index(t.waiting[tenant], me)
	if i >= 0 {
		t.remove(tenant, i)
	}
	t.mu.Unlock()
	if i < 0 { // A slot was assigned concurrently with the cancellation, so release it.
		done()
	}
	return nil, false
}

// dispatch starts as many queued lookups as the limits allow. The caller must hold t.mu.
func (t *turns) grant() {
	for t.all < t.max {
		var next lb.TenantID
		some := false
		for tenant := range t.waiting {
			if n := t.of[tenant]; n < t.share && (!some || n < t.of[next]) {
				next, some = tenant, true
			}
		}
		if !some {
			return
		}
		me := t.waiting[next][0]
		t.remove(next, 0)
		t.all++
		t.of[next]++
		close(me.granted)
	}
}

func (t *turns) remove(tenant lb.TenantID, i int) {
	if t.waiting[tenant] = slices.Delete(t.waiting[tenant], i, i+1); len(t.waiting[tenant]) == 0 {
		delete(t.waiting, tenant)
	}
}
