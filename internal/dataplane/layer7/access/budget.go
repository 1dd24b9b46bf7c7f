package access

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/util/fairshare"
)

const (
	// maxChecks is the number of places in a waitingRoom. A request takes another for each placeBytes.
	maxChecks  = 1024
	placeBytes = 16 << 10

	// A timeBudget allows work for one part in budgetShare of the time. It can save up for budgetWindow.
	budgetShare  = 4
	budgetWindow = 8 * time.Second
	// maxBudgetWait is how long a request waits for a timeBudget.
	maxBudgetWait = 10 * time.Second
)

var errTooManyWaiting = errors.New("too many requests are waiting for their checks")

// user is the Route and the client of a request. The users of a tenant divide its budgets, first by Route.
type user struct {
	route  string
	client netip.Prefix
}

// path returns the group of all clients of the Route, followed by u.
func (u user) path() []user { return []user{{route: u.route}, u} }

type userKey struct{}

// withUser returns a context whose work counts toward a Route and a client.
func withUser(ctx context.Context, route string, client netip.Addr) context.Context {
	return context.WithValue(ctx, userKey{}, user{route: route, client: fairshare.Client(client)})
}

func userOf(ctx context.Context) user {
	u, _ := ctx.Value(userKey{}).(user) // Contexts without a user share the zero value.
	return u
}

// waitingRoom bounds the number and the memory of a tenant's requests that wait for something.
type waitingRoom struct {
	mu    sync.Mutex
	taken fairshare.Tracker[user, context.CancelCauseFunc]
}

// enter registers a request of size bytes that is about to wait for a password hash or an authenticator. If the
// tenant has too many waiting, it evicts the newest requests of a Route or client that has more: their contexts end
// with the cause errTooManyWaiting. If there is no such Route or client, enter returns that error. Otherwise, wait
// with the new context, and then call leave.
func (w *waitingRoom) enter(ctx context.Context, size int) (_ context.Context, leave func(), _ error) {
	places, path := 1+size/placeBytes, userOf(ctx).path()
	w.mu.Lock()
	defer w.mu.Unlock()

	for w.taken.Held()+places > maxChecks {
		displaced := w.taken.Victim(0, path...).Newest()
		if displaced == nil {
			return nil, nil, errTooManyWaiting
		}
		displaced.Item(errTooManyWaiting)
		displaced.Remove()
	}

	ctx, cancel := context.WithCancelCause(ctx)
	entry := w.taken.Add(cancel, places, path...)
	return ctx, func() {
		cancel(nil)
		w.mu.Lock()
		defer w.mu.Unlock()
		entry.Remove()
	}, nil
}

// timeBudget bounds the processor time that the proxy spends on one kind of work for a tenant: hashing
// passwords, or matching paths. It is unrelated to package budget, which limits Envoy's configuration.
type timeBudget struct {
	// turn has an element while a request uses the budget. Only that request may call wait and charge.
	turn chan struct{}
	// notBefore is when the tenant has paid for its last work.
	notBefore time.Time

	mu sync.Mutex
	// queues has an entry for each element of the paths of the waiting users.
	queues map[user]*queue
}

// queue lets one request at a time advance toward the turn.
type queue struct {
	head chan struct{}
	// length includes the request at the head.
	length int
}

func newTimeBudget() timeBudget {
	return timeBudget{turn: make(chan struct{}, 1), queues: map[user]*queue{}}
}

// takeTurn waits until the request may use the budget, and returns false if ctx ends first. Otherwise, call
// release after the work. A request first waits behind those of its client, and then behind the other clients
// of its Route. Routes therefore alternate, and so do their clients, however many requests each one sends.
func (b *timeBudget) takeTurn(ctx context.Context) (release func(), ok bool) {
	path := slices.Compact(userOf(ctx).path()) // If the client is unknown, both elements are equal.
	var held []chan struct{}
	release = func() {
		for _, semaphore := range slices.Backward(held) {
			<-semaphore
		}
		b.leaveQueues(path)
	}

	queues := b.joinQueues(path)
	slices.Reverse(queues)
	for _, semaphore := range append(queues, b.turn) {
		if !acquire(ctx, semaphore) {
			release()
			return nil, false
		}
		held = append(held, semaphore)
	}
	return release, true
}

// joinQueues adds a request to the queues of its Route and its client, and returns their semaphores
// for takeTurn to acquire. A tenant's requests hash passwords or match paths one at a time, in turns.
// Each queue lets only one request compete for the next turn, so a flood from one client or for one
// Route cannot starve the others. The caller must call leaveQueues afterward.
func (b *timeBudget) joinQueues(path []user) (heads []chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range path {
		if b.queues[u] == nil {
			b.queues[u] = &queue{head: make(chan struct{}, 1)}
		}
		b.queues[u].length++
		heads = append(heads, b.queues[u].head)
	}
	return heads
}

// leaveQueues undoes joinQueues. It deletes empty queues, so that past clients take no memory.
func (b *timeBudget) leaveQueues(path []user) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range path {
		b.queues[u].length--
		if b.queues[u].length == 0 {
			delete(b.queues, u)
		}
	}
}

// wait delays a tenant's password hashing or path matching until its earlier work is paid for, so that it uses
// only its share of the proxy's processor time. It returns false if ctx ends first. The caller must hold the
// turn from takeTurn.
func (b *timeBudget) wait(ctx context.Context) bool {
	delay := time.Until(b.notBefore)
	if delay <= 0 {
		return true
	}
	select {
	case <-time.After(delay):
		return true
	case <-ctx.Done():
		return false
	}
}

// charge records the processor time used since start, which can make wait delay the tenant's next
// request. Idle time offsets it, up to budgetWindow.
func (b *timeBudget) charge(start time.Time) {
	b.notBefore = later(b.notBefore, start.Add(-budgetWindow)).Add(budgetShare * time.Since(start))
}

func acquire(ctx context.Context, semaphore chan<- struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}
