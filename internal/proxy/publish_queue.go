package proxy

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"k8s.io/apimachinery/pkg/util/sets"
)

// heldUpdate is an Update that waits for the HTTP data plane.
type heldUpdate struct {
	report.Update
	// awaited is the HTTP request that must be confirmed first.
	awaited int
	// The announcer learns of these changes when the wait ends.
	layer4Frontends, httpFrontends []lb.FrontendChange
}

// publishQueue owns what the loop has applied but not yet published: the Updates that wait for the HTTP
// data plane, and the frontend changes for the announcer. Only the loop's goroutine uses it.
type publishQueue struct {
	// held queues the Updates that wait for the HTTP data plane, oldest first.
	held []heldUpdate
	// unannounced holds the changes that the announcer has yet to receive, and announcedHTTP the HTTP
	// frontends that it has received.
	unannounced   []lb.FrontendChange
	announcedHTTP sets.Set[lb.FrontendID]
}

func newPublishQueue() *publishQueue {
	return &publishQueue{announcedHTTP: sets.New[lb.FrontendID]()}
}

// hold queues an Update and the changes that led to it, until the HTTP request awaited is confirmed.
func (q *publishQueue) hold(update report.Update, changes lb.Changes, awaited int) {
	q.held = append(q.held, heldUpdate{Update: update, awaited: awaited, httpFrontends: changes.HTTPFrontends})
	q.queueLayer4Frontends(changes.Frontends)
}

// takeDue removes and returns the Updates that may now be reported to the hub: those whose HTTP changes the
// data plane has confirmed, or all of them once the grace period is over. It also queues their frontends for
// the announcer.
func (q *publishQueue) takeDue(unconfirmed *httpChanges) []heldUpdate {
	n := len(q.held)
	if unconfirmed.inGracePeriod() {
		n = slices.IndexFunc(q.held, func(held heldUpdate) bool { return held.awaited > unconfirmed.confirmed })
	}
	due := q.held[:n]
	q.held = slices.Clone(q.held[n:])

	for _, held := range due {
		q.unannounced = append(q.unannounced, held.layer4Frontends...)
		q.queueHTTPFrontends(held.httpFrontends)
	}
	return due
}

// takeAll removes all Updates at shutdown. Their frontends are never announced.
func (q *publishQueue) takeAll() []heldUpdate {
	all := q.held
	q.held = nil
	return all
}

// takeUnannounced removes the changes that are ready for the announcer.
func (q *publishQueue) takeUnannounced() []lb.FrontendChange {
	changes := q.unannounced
	q.unannounced = nil
	return changes
}

// queueLayer4Frontends adds each change to the next announcement, or to the newest held Update if its
// address has a held change. Otherwise, replacing an address's last layer 4 frontend with an HTTP one
// would withdraw the address in between.
func (q *publishQueue) queueLayer4Frontends(changes []lb.FrontendChange) {
	if len(changes) == 0 {
		return
	}
	heldAddresses := sets.New[netip.Addr]()
	for _, held := range q.held {
		for _, change := range slices.Concat(held.layer4Frontends, held.httpFrontends) {
			heldAddresses.Insert(change.ID.Address)
		}
	}

	newest := &q.held[len(q.held)-1]
	for _, change := range changes {
		if heldAddresses.Has(change.ID.Address) {
			newest.layer4Frontends = append(newest.layer4Frontends, change)
		} else {
			q.unannounced = append(q.unannounced, change)
		}
	}
}

// queueHTTPFrontends adds changes of HTTP frontends to the next announcement.
func (q *publishQueue) queueHTTPFrontends(changes []lb.FrontendChange) {
	for _, change := range changes {
		if change.New != nil {
			q.announcedHTTP.Insert(change.ID)
		} else {
			q.announcedHTTP.Delete(change.ID)
		}
	}
	q.unannounced = append(q.unannounced, changes...)
}

// unservedHTTPPorts returns one problem for each HTTP frontend that the announcer knows and that accepts no
// connections. A port with an unconfirmed change still serves its previous settings. The monitor and the
// announcer use the result to leave such addresses to the peers.
func (q *publishQueue) unservedHTTPPorts(httpProblems []lb.Problem, unconfirmed *httpChanges) []lb.Problem {
	if len(httpProblems) == 0 && unconfirmed.settled() {
		return nil
	}
	rejected := map[lb.ObjectRef]lb.Problem{}
	for _, p := range httpProblems {
		rejected[p.Object] = p
	}

	var unserved []lb.Problem
	for id := range q.announcedHTTP {
		if p, ok := rejected[portRef(id)]; ok {
			unserved = append(unserved, p)
		} else if unconfirmed.neverServed(id) {
			unserved = append(unserved, pendingPort(id))
		}
	}
	return unserved
}
