package ingress

import (
	"container/list"
	"sync"
	"time"
)

const (
	// reservationPeriod is how long a namespace keeps a host that it no longer lists, so that it can
	// recreate its Ingress.
	reservationPeriod = 10 * time.Minute
	// maxReservations limits the reservations of one namespace, which could otherwise fill the agent's
	// memory by changing its hosts. A host that a Route records keeps its owner without a reservation.
	maxReservations = 20_000
)

// reservation assigns a claim to a namespace. The zero value stands for no owner.
type reservation struct {
	namespace string
	until     time.Time
}

// queuedReservation is a reservation with its place in the queue of its namespace.
type queuedReservation struct {
	reservation
	element *list.Element
}

// reservations covers the times at which the Routes in the cache do not show an owner: before the
// first write, and after the last Ingress is gone. It is safe for concurrent use.
type reservations struct {
	mu      sync.Mutex
	byClaim map[claim]queuedReservation
	// queues holds the claims of each namespace, in the order in which they expire.
	queues    map[string]*list.List
	nextSweep time.Time
}

// get returns the namespace for which the hostname c is reserved, or the zero value if there is none or the
// reservation has expired. A reservation keeps other namespaces off a host while no Route shows its owner:
// before the first write, and after the last Ingress is gone.
func (r *reservations) get(c claim) reservation {
	r.mu.Lock()
	defer r.mu.Unlock()

	current := r.byClaim[c].reservation
	if !time.Now().Before(current.until) {
		return reservation{}
	}
	return current
}

// reserve keeps the hostname c for a namespace for the next reservationPeriod, unless another namespace has reserved
// it. It returns the reservation in effect. A namespace that exceeds maxReservations loses its oldest one.
func (r *reservations) reserve(c claim, namespace string) reservation {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	current := r.byClaim[c].reservation
	if now.Before(current.until) && current.namespace != namespace {
		return current
	}

	if now.After(r.nextSweep) {
		r.removeExpired(now)
		r.nextSweep = now.Add(reservationPeriod)
	}

	renewed := reservation{namespace: namespace, until: now.Add(reservationPeriod)}
	r.remove(c)
	r.add(c, renewed)
	return renewed
}

// add stores a reservation for c, which must have none, and evicts the namespace's oldest one if it exceeds
// maxReservations. The caller must hold r.mu.
func (r *reservations) add(c claim, added reservation) {
	if r.byClaim == nil {
		r.byClaim = map[claim]queuedReservation{}
		r.queues = map[string]*list.List{}
	}
	queue := r.queues[added.namespace]
	if queue == nil {
		queue = list.New()
		r.queues[added.namespace] = queue
	}

	element := queue.PushBack(c)
	r.byClaim[c] = queuedReservation{reservation: added, element: element}
	if queue.Len() > maxReservations {
		r.remove(queue.Front().Value.(claim))
	}
}

// remove drops the reservation of the hostname c, and its entry in the namespace's expiry queue. The caller
// must hold r.mu.
func (r *reservations) remove(c claim) {
	old, found := r.byClaim[c]
	if !found {
		return
	}
	delete(r.byClaim, c)

	queue := r.queues[old.namespace]
	queue.Remove(old.element)
	if queue.Len() == 0 {
		delete(r.queues, old.namespace)
	}
}

func (r *reservations) removeExpired(now time.Time) {
	for c, old := range r.byClaim {
		if now.After(old.until) {
			r.remove(c)
		}
	}
}
