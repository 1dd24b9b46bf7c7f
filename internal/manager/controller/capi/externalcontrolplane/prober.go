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
	availableInterval   = 10 * time.Second
	unavailableInterval = 5 * time.Second
	// retryInterval is the delay before a second probe confirms a failure.
	retryInterval = time.Second
	// jitter is the maximum fraction that is randomly added to an interval to spread out probes.
	jitter = 0.2
	// failureThreshold is the number of consecutive transient failures that make a control plane
	// unavailable.
	failureThreshold = 2
)

// probedObject identifies the probed object. Earlier results are discarded when it changes.
type probedObject struct {
	uid        types.UID
	generation int64
	cluster    types.UID
}

// probeFunc probes one control plane and must enforce its own timeout. It returns nil if the probe
// could not be run.
type probeFunc func(context.Context) *ProbeResult

// prober schedules probes, at most one at a time per control plane. It is safe for concurrent use.
type prober struct {
	// enqueue is called when a probe finishes.
	enqueue func(types.NamespacedName)

	mu      sync.Mutex
	stopped bool
	states  map[types.NamespacedName]*probeState
	running sync.WaitGroup
}

type probeState struct {
	object      probedObject
	result      *ProbeResult // The result to report. It is nil until there is one.
	retriesLeft int          // The number of transient failures that will still be ignored.
	due         time.Time
	cancel      context.CancelFunc // Cancels the running probe. It is nil between probes.
}

func newProber(enqueue func(types.NamespacedName)) *prober {
	return &prober{enqueue: enqueue, states: map[types.NamespacedName]*probeState{}}
}

// poll starts a probe if one is due. It returns the latest result (nil if there is none) and the
// time until the next probe (0 while one is running).
//
// available is the ExternalControlPlane's current Available condition. If it is true and the very
// first probe fails transiently, poll ignores that failure, so that a controller restart does not
// make the condition flap.
func (r *prober) poll(key types.NamespacedName, object probedObject, available bool, p probeFunc) (*ProbeResult, time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.states[key]
	if x == nil || x.object != object {
		r.drop(key)
		x = &probeState{object: object}
		if available {
			x.retriesLeft = failureThreshold - 1
		}
		r.states[key] = x
	}
	switch pause := time.Until(x.due); {
	case x.cancel != nil || r.stopped:
		return x.result, 0
	case pause > 0:
		return x.result, pause
	}
	ctx, cancel := context.WithCancel(context.Background())
	x.cancel = cancel
	r.running.Go(func() {
		defer cancel()
		got := p(ctx)
		r.finish(key, x, got)
	})
	return x.result, 0
}

// finish records a probe's result, unless probing was stopped or restarted in the meantime.
func (r *prober) finish(key types.NamespacedName, x *probeState, got *ProbeResult) {
	r.mu.Lock()
	if r.states[key] != x || r.stopped {
		r.mu.Unlock()
		return
	}
	x.cancel = nil
	x.due = time.Now().Add(wait.Jitter(x.record(got), jitter))
	r.mu.Unlock()
	r.enqueue(key)
}

// record stores a result and returns the delay until the next probe. It ignores a transient failure
// while retries are left.
func (x *probeState) record(got *ProbeResult) time.Duration {
	switch {
	case got == nil:
		return unavailableInterval
	case got.available():
		x.result, x.retriesLeft = got, failureThreshold-1
		return availableInterval
	case got.isTransient() && x.retriesLeft > 0:
		x.retriesLeft--
		return retryInterval
	}
	x.result, x.retriesLeft = got, 0
	return unavailableInterval
}

// isTransient reports whether the failure may resolve without intervention.
func (f ProbeResult) isTransient() bool {
	return f.Reason == controlplanev1.ReasonUnreachable || f.Reason == controlplanev1.ReasonNotReady
}

// forget stops probing a control plane.
func (r *prober) forget(key types.NamespacedName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.drop(key)
}

func (r *prober) drop(key types.NamespacedName) {
	if x := r.states[key]; x != nil && x.cancel != nil {
		x.cancel()
	}
	delete(r.states, key)
}

// stop cancels all probes and waits for them to return.
func (r *prober) stop() {
	r.mu.Lock()
	r.stopped = true
	for key := range r.states {
		r.drop(key)
	}
	r.mu.Unlock()
	r.running.Wait()
}
