package gateway

import (
	"errors"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/apimachinery/pkg/util/sets"
)

// allGateways stands for the GatewayClasses, Gateways, ListenerSets and certificates, which every reconcile
// processes.
var allGateways = graph.ObjectRef{}

// pendingWork is what the last reconcile for an object has left to do.
type pendingWork struct {
	// at is when to return to the object. It is zero if only a watch event or failed requires that.
	at time.Time
	// failed makes the next reconcile return to the object.
	failed bool
	// incomplete is true if the hub may lack some of the object's desired state.
	incomplete bool
}

// requeueSet holds the objects that need another reconcile. Concurrent tasks write to it through an outcome. Its
// own methods can be called between steps.
type requeueSet struct {
	mu      sync.Mutex
	pending map[graph.ObjectRef]pendingWork
	// errs holds the errors of the current reconcile.
	errs []error
}

// begin starts a reconcile, which records the pending work for refs again.
func (a *requeueSet) begin(refs sets.Set[graph.ObjectRef]) {
	a.errs = nil
	for ref := range refs {
		a.forget(ref)
	}
}

func (a *requeueSet) forget(ref graph.ObjectRef) { delete(a.pending, ref) }

// due returns the objects that must be processed again without a watch event, because their last reconcile
// failed or their requeue delay has ended.
func (a *requeueSet) due() (refs []graph.ObjectRef) {
	now := time.Now()
	for ref, f := range a.pending {
		expired := !f.at.IsZero() && !f.at.After(now)
		if f.failed || expired {
			refs = append(refs, ref)
		}
	}
	return refs
}

// nextDelay returns the controller's RequeueAfter: the time until the first object is due again, or 0 if none has
// requested a delay.
func (a *requeueSet) nextDelay() (delay time.Duration) {
	now := time.Now()
	for _, f := range a.pending {
		if !f.at.IsZero() {
			delay = syncer.Soonest(delay, max(f.at.Sub(now), time.Millisecond))
		}
	}
	return delay
}

// isIncomplete reports whether the hub may lack some of the desired state of any object.
func (a *requeueSet) isIncomplete() bool {
	for _, f := range a.pending {
		if f.incomplete {
			return true
		}
	}
	return false
}

func (a *requeueSet) err() error { return errors.Join(a.errs...) }

// outcome records the results of a reconcile for one object. It is safe for concurrent use.
type outcome struct {
	requeues *requeueSet
	ref      graph.ObjectRef
}

// record calls edit while the requeueSet is locked.
func (o outcome) record(edit func(*pendingWork)) {
	o.requeues.mu.Lock()
	defer o.requeues.mu.Unlock()
	f := o.requeues.pending[o.ref]
	edit(&f)
	o.requeues.pending[o.ref] = f
}

func (o outcome) markIncomplete() {
	o.record(func(f *pendingWork) { f.incomplete = true })
}

// requeue requests another reconcile after at most the given delay. It ignores 0.
func (o outcome) requeue(after time.Duration) {
	if after == 0 {
		return
	}
	at := time.Now().Add(after)
	o.record(func(f *pendingWork) {
		if f.at.IsZero() || at.Before(f.at) {
			f.at = at
		}
	})
}

// requeueNow requests another reconcile at once, for work that this one omits.
func (o outcome) requeueNow() {
	o.record(func(f *pendingWork) {
		f.at = time.Now()
		f.incomplete = true
	})
}

// fail makes the reconcile return err, so that the controller repeats it with backoff. It ignores nil.
func (o outcome) fail(err error) {
	if err == nil {
		return
	}
	o.record(func(f *pendingWork) {
		f.failed = true
		if len(o.requeues.errs) < maxErrors {
			o.requeues.errs = append(o.requeues.errs, err)
		}
	})
}
