package simulation

import (
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// sink receives watch results. It must not modify the objects.
type sink interface {
	// onList receives a complete, consistent list.
	onList(k kind, all []client.Object, version string)
	onEvent(k kind, e event)
	onBookmark(k kind, version string)
}

// watchObserver is a watch consumer that is notified when its watches open and end.
type watchObserver interface {
	// opened is called when a watch resumes, and lost when a watch ends.
	opened(k kind)
	lost(k kind)
}

// hubIdentifier is a watch consumer that must read the hub's UID before it receives events.
type hubIdentifier interface{ identifyHub() bool }

// link is one process's connection to the API server.
type link struct {
	w    *World
	into sink
	// cut simulates a network partition, which blocks all requests and watch events.
	cut bool
	// kinds lists the watched resources.
	kinds []kind
	at    [kinds]int64
	up    [kinds]bool
	have  [kinds]bool
	// hub holds, for each watch, how often the hub had been restored or replaced when the watch
	// opened.
	hub [kinds]int
	// late holds, for each watch, the time until which its events are delayed.
	late [kinds]time.Time
}

func newLink(w *World, into sink, ks ...kind) *link { return &link{w: w, into: into, kinds: ks} }

func (l *link) closeWatches() {
	for _, k := range l.kinds {
		l.closeWatch(k)
	}
}

func (l *link) closeWatch(k kind) {
	if d, ok := l.into.(watchObserver); ok && l.up[k] {
		d.lost(k)
	}
	l.up[k] = false
}

// relist makes all watches start over with a list.
func (l *link) relist() { l.up, l.have = [kinds]bool{}, [kinds]bool{} }

// syncedWith reports whether all watches have synced with the given incarnation of the hub. Each
// restore or replacement starts a new incarnation.
func (l *link) syncedWith(incarnation int) bool {
	for _, k := range l.kinds {
		if !l.have[k] || l.hub[k] != incarnation {
			return false
		}
	}
	return true
}

// synced reports whether all initial lists are complete.
func (l *link) synced() bool {
	for _, k := range l.kinds {
		if !l.have[k] {
			return false
		}
	}
	return true
}

// pump advances one watch: it connects, lists, or delivers a bookmark or up to n events. It returns
// false if there was nothing to do.
func (l *link) pump(k kind, n int) bool {
	if l.cut || time.Now().Before(l.late[k]) {
		return false
	}
	if m, ok := l.into.(hubIdentifier); ok && !m.identifyHub() {
		return false
	}
	s := l.w.server
	if !l.up[k] {
		if l.have[k] && l.at[k] > s.version && l.w.n(2) == 0 {
			return false // The watch waits for a resource version that the server has not reached.
		}
		l.up[k], l.hub[k] = true, l.w.incarnation
		if l.have[k] && l.at[k] >= s.floor[k] && l.at[k] <= s.version {
			if d, ok := l.into.(watchObserver); ok {
				d.opened(k)
			}
			return true // The watch resumes without a list.
		}
		l.at[k], l.have[k] = s.version, true
		l.into.onList(k, s.list(k), strconv.FormatInt(s.version, 10))
		return true
	}
	log := s.log[k]
	i := len(log)
	for i > 0 && log[i-1].version > l.at[k] {
		i--
	}
	if i == len(log) {
		if l.at[k] == s.version {
			return false
		}
		l.at[k] = s.version
		l.into.onBookmark(k, strconv.FormatInt(s.version, 10))
		return true
	}
	for ; i < len(log) && n > 0; i, n = i+1, n-1 {
		l.at[k] = log[i].version
		l.into.onEvent(k, log[i])
	}
	return true
}

// request sends a write. If it times out, the write may have been dropped, applied, or delayed
// until later.
func (l *link) request(write func() (client.Object, error)) (client.Object, error) {
	l.w.interleave()
	if l.cut {
		return nil, apierrors.NewServerTimeout(loadBalancers.resource(), "write", 1)
	}
	if l.w.faulty() {
		switch l.w.n(3) {
		case 0:
			_, _ = write()
		case 1:
			l.w.delayed = append(l.w.delayed, write)
		}
		return nil, apierrors.NewTimeoutError("simulated loss of the response", 1)
	}
	return write()
}

func (l *link) get(k kind, key types.NamespacedName) (client.Object, error) {
	l.w.interleave()
	if l.cut || l.w.faulty() {
		return nil, apierrors.NewServerTimeout(k.resource(), "get", 1)
	}
	return l.w.server.get(k, key)
}

func (l *link) list(k kind) ([]client.Object, error) {
	l.w.interleave()
	if l.cut || l.w.faulty() {
		return nil, apierrors.NewServerTimeout(k.resource(), "list", 1)
	}
	return l.w.server.list(k), nil
}

// uid returns the UID of the hub's kube-system namespace.
func (l *link) uid() (string, error) {
	l.w.interleave()
	if l.cut || l.w.faulty() {
		return "", apierrors.NewServerTimeout(namespaceKind.resource(), "get", 1)
	}
	return l.w.server.uid, nil
}

func (l *link) create(o client.Object) (client.Object, error) {
	o = deepCopy(o)
	return l.request(func() (client.Object, error) { return l.w.server.create(o) })
}

func (l *link) update(o client.Object) (client.Object, error) {
	o = deepCopy(o)
	return l.request(func() (client.Object, error) { return l.w.server.update(o) })
}
