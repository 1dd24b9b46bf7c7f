package gateway

import (
	"errors"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/apimachinery/pkg/util/sets"
)

// allGateways is the subject that every pass has. It stands for the GatewayClasses, Gateways, ListenerSets
// and certificates.
var allGateways = graph.ObjectRef{}

// followUp is what the last pass for a subject has left to do.
type followUp struct {
	// at is when to return to the subject. It is zero if only a watch event or failed requires that.
	at time.Time
	// failed makes the next pass return to the subject.
	failed bool
	// incomplete is true if the hub may lack some of the subject's desired state.
	incomplete bool
}

// agenda holds the subjects that need another pass. Concurrent tasks write to it through an outcome. Its
// own methods can be called between steps.
type agenda struct {
	mu        sync.Mutex
	followUps map[graph.ObjectRef]followUp
	// errs holds the errors of the current pass.
	errs []error
}

// begin starts a pass, which records the dependencies of its subjects again.
func (a *agenda) begin(subjects sets.Set[graph.ObjectRef]) {
	a.errs = nil
	for subject := range subjects {
		a.forget(subject)
	}
}

func (a *agenda) forget(subject graph.ObjectRef) { delete(a.followUps, subject) }

// due returns the objects (subjects) that must be processed again without a watch event, because their last pass
// failed or their requeue delay has ended.
func (a *agenda) due() (subjects []graph.ObjectRef) {
	now := time.Now()
	for subject, f := range a.followUps {
		expired := !f.at.IsZero() && !f.at.After(now)
		if f.failed || expired {
			subjects = append(subjects, subject)
		}
	}
	return subjects
}

// nextDelay returns the controller's RequeueAfter: the time until the first subject is due again, or 0 if none has
// requested a delay.
func (a *agenda) nextDelay() (delay time.Duration) {
	now := time.Now()
	for _, f := range a.followUps {
		if !f.at.IsZero() {
			delay = syncer.Soonest(delay, max(f.at.Sub(now), time.Millisecond))
		}
	}
	return delay
}

// isIncomplete reports whether the hub may lack some of the desired state of any subject.
func (a *agenda) isIncomplete() bool {
	for _, f := range a.followUps {
		if f.incomplete {
			return true
		}
	}
	return false
}

func (a *agenda) err() error { return errors.Join(a.errs...) }

// outcome records the results of a pass for one subject. It is safe for concurrent use.
type outcome struct {
	agenda  *agenda
	subject graph.ObjectRef
}

// record calls edit while the agenda is locked.
func (o outcome) record(edit func(*followUp)) {
	o.agenda.mu.Lock()
	defer o.agenda.mu.Unlock()
	f := o.agenda.followUps[o.subject]
	edit(&f)
	o.agenda.followUps[o.subject] = f
}

func (o outcome) markIncomplete() {
	o.record(func(f *followUp) { f.incomplete = true })
}

// requeue requests another pass after at most the given delay. It ignores 0.
func (o outcome) requeue(after time.Duration) {
	if after == 0 {
		return
	}
	at := time.Now().Add(after)
	o.record(func(f *followUp) {
		if f.at.IsZero() || at.Before(f.at) {
			f.at = at
		}
	})
}

// leaveToNextPass requests another pass at once, for work that this one omits.
func (o outcome) leaveToNextPass() {
	o.record(func(f *followUp) {
		f.at = time.Now()
		f.incomplete = true
	})
}

// fail makes the pass return err, so that the controller repeats it with backoff. It ignores nil.
func (o outcome) fail(err error) {
	if err == nil {
		return
	}
	o.record(func(f *followUp) {
		f.failed = true
		if len(o.agenda.errs) < maxErrors {
			o.agenda.errs = append(o.agenda.errs, err)
		}
	})
}
