package gateway

import (
	"maps"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"
)

// maxPostponement limits how long an object waits for one new node port after another. A route could
// otherwise keep its previous backend indefinitely, even after the ReferenceGrant for that is deleted.
const maxPostponement = 30 * time.Second

// postponements holds the time since which the write of each hub object has been postponed.
type postponements map[objectID]time.Time

func (p postponements) isOverdue(o client.Object) bool {
	since, postponed := p[idOf(o)]
	return postponed && time.Since(since) >= maxPostponement
}

// update records when each LoadBalancer or Route in d began to wait for a backend, and forgets those that no longer
// wait. isOverdue uses these times to limit the wait for new node ports.
func (p postponements) update(d *desired) {
	record := func(o client.Object) {
		id := idOf(o)
		if !d.isPostponed(o) {
			delete(p, id)
		} else if p[id].IsZero() {
			p[id] = time.Now()
		}
	}
	for _, l := range d.loadBalancers {
		record(l)
	}
	for _, r := range d.routes {
		record(r)
	}

	// No reconcile mentions the objects that were deleted while they waited.
	maps.DeleteFunc(p, func(_ objectID, since time.Time) bool { return time.Since(since) > 2*maxPostponement })
}
