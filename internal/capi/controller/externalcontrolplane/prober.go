package externalcontrolplane

import (
	"context"
	"sync"
	"time"

	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
)

const (
	// The interval between probes depends on whether the control plane is available.
	whileWell = 10 * time.Second
	whileNot  = 5 * time.Second
	// retryInterval is the delay before a second probe confirms a failure.
	repeat = time.Second
	// jitter is the maximum fraction that is randomly added to an interval to spread out probes.
	jitter = 0.2
	// failureThreshold is the number of consecutive transient failures that make a control plane
	// unavailable.
	believed = 2
)

// probeSubject identifies the probed object. Earlier results are discarded when it changes.
type subject struct {
	uid        types.UID
	generation int64
	cluster    types.UID
}

// probeFunc probes one control plane and must enforce its own timeout. It returns nil if the probe
// could not be run.
type probe func(context.Context) *Found

// prober schedules probes, at most one at a time per control plane. It is safe for concurrent use.
type rounds struct {
	// enqueue is called when a probe finishes.
	wake func(types.NamespacedName)

	mu      sync.Mutex
	ended   bool
	all     map[types.NamespacedName]*round
	running sync.WaitGroup
}

// probeState is the state of one control plane.
type round struct {
	of     subject
	held   *Found // The last accepted result, or nil.
	spare  int    // The number of transient failures that will still be ignored.
	due    time.Time
	cancel context.CancelFunc // Cancels the running probe. It is nil between probes.
}

func newRounds(wake func(types.NamespacedName)) *rounds {
	return &rounds{wake: wake, all: map[types.NamespacedName]*round{}}
}

// poll starts a probe if one is due. It returns the last accepted result, or nil, and the time
// until the next probe, or 0 while one is running. available is the object's current Available
// condition, so that the failure threshold also applies after a restart.
func (r *rounds) look(key types.NamespacedName, of subject, available bool, p probe) (*Found, time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.all[key]
	if x == nil || x.of != of {
		r.drop(key)
		x = &round{of: of}
		if available {
			x.spare = believed - 1
		}
		r.all[key] = x
	}
	switch pause := time.Until(x.due); {
	case x.cancel != nil || r.ended:
		return x.held, 0
	case pause > 0:
		return x.held, pause
	}
	ctx, cancel := context.WithCancel(context.Background())
	x.cancel = cancel
	r.running.Go(func() {
		defer cancel()
		got := p(ctx)
		r.end(key, x, got)
	})
	return x.held, 0
}

// finish records a probe's result, unless its state was dropped while it ran.
func (r *rounds) end(key types.NamespacedName, x *round, got *Found) {
	r.mu.Lock()
	if r.all[key] != x || r.ended {
		r.mu.Unlock()
		return
	}
	x.cancel = nil
	x.due = time.Now().Add(wait.Jitter(x.take(got), jitter))
	r.mu.Unlock()
	r.wake(key)
}

// record applies the failure threshold to a result and returns the delay until the next probe.
func (x *round) take(got *Found) time.Duration {
	switch {
	case got == nil:
		return whileNot
	case got.available():
		x.held, x.spare = got, believed-1
		return whileWell
	case got.passes() && x.spare > 0:
		x.spare--
		return repeat
	}
	x.held, x.spare = got, 0
	return whileNot
}

// isTransient reports whether the failure may resolve without intervention.
func (f Found) passes() bool {
	return f.Reason == controlplanev1.ReasonUnreachable || f.Reason == controlplanev1.ReasonNotReady
}

// forget stops probing a control plane.
func (r *rounds) forget(key types.NamespacedName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.drop(key)
}

func (r *rounds) drop(key types.NamespacedName) {
	if x := r.all[key]; x != nil && x.cancel != nil {
		x.cancel()
	}
	delete(r.all, key)
}

// stop cancels all probes and waits for them to return.
func (r *rounds) stop() {
	r.mu.Lock()
	r.ended = true
	for key := range r.all {
		r.drop(key)
	}
	r.mu.Unlock()
	r.running.Wait()
}
