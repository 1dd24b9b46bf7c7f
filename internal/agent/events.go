package agent

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/util/fairuse"
	v1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	eventQueueSize     = 10_000
	eventWriters       = 8
	maxEventAttempts   = 5
	eventRetryInterval = time.Second
	reporter           = "fairlead.dev/agent"
	eventAction        = "LoadBalancing"
)

// recorder writes events in the background. It drops and counts events if their namespace has used up its
// share of the queue, or the API server stays unreachable. Service conditions carry the same information.
//
// client-go's recorder is not suitable because it cannot name events, and merges events that differ
// only in their note.
type recorder struct {
	tenant               client.Client
	instance, clusterUID string
	log                  *slog.Logger
	metrics              *syncer.Metrics
	queue                chan *eventsv1.Event

	mu sync.Mutex
	// queued counts the events of each namespace in queue.
	queued map[string]int
}

// newRecorder returns the agent's writer of Kubernetes events for the tenant cluster. It queues events, and
// writes them in the background once Start runs.
func newRecorder(tenant client.Client, instance, clusterUID string, log *slog.Logger, m *syncer.Metrics) *recorder {
	return &recorder{
		tenant:     tenant,
		instance:   instance,
		clusterUID: clusterUID,
		log:        log,
		metrics:    m,
		queue:      make(chan *eventsv1.Event, eventQueueSize),
		queued:     map[string]int{},
	}
}

// emit queues a Kubernetes event without blocking. It drops the event if its namespace has used up its share of the
// queue, so that one namespace cannot crowd out the events of the others.
func (r *recorder) emit(h syncer.Event) {
	e := newEvent(r.instance, r.clusterUID, h)

	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.queued[e.Namespace]
	if own >= fairuse.Share(cap(r.queue), max(len(r.queue)-own, 0)) {
		r.metrics.EventsDropped.Inc()
		return
	}
	r.queued[e.Namespace]++
	r.queue <- e // A share never exceeds the free room, and mu excludes other senders.
}

// dequeued records that e has left the queue.
func (r *recorder) dequeued(e *eventsv1.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queued[e.Namespace]--
	if r.queued[e.Namespace] == 0 {
		delete(r.queued, e.Namespace)
	}
}

// newEvent builds the Kubernetes Event for h. An event without an object concerns the whole cluster, and is attached
// to the Namespace kube-system.
func newEvent(instance, clusterUID string, h syncer.Event) *eventsv1.Event {
	if h.About == (v1.ObjectReference{}) {
		h.About = v1.ObjectReference{APIVersion: "v1", Kind: "Namespace", Name: metav1.NamespaceSystem, UID: types.UID(clusterUID)}
	}
	if h.Name == "" {
		h.Name = fmt.Sprintf("%s.%x", h.About.Name, time.Now().UnixNano()) //wallclock: only makes the name unique
	}
	e := &eventsv1.Event{
		ObjectMeta:          metav1.ObjectMeta{Namespace: h.About.Namespace, Name: h.Name},
		EventTime:           metav1.NowMicro(),
		ReportingController: reporter,
		ReportingInstance:   instance,
		Action:              eventAction,
		Reason:              h.Reason,
		Type:                v1.EventTypeNormal,
		Note:                feedback.Truncate(h.Note),
		Regarding:           h.About,
	}
	if e.Namespace == "" {
		e.Namespace = metav1.NamespaceDefault
	}
	if h.Warning {
		e.Type = v1.EventTypeWarning
	}
	return e
}

// Start writes queued events until ctx is done.
func (r *recorder) Start(ctx context.Context) error {
	var wg sync.WaitGroup
	for range eventWriters {
		wg.Go(func() {
			for {
				select {
				case e := <-r.queue:
					r.dequeued(e)
					r.write(ctx, e)
				case <-ctx.Done():
					return
				}
			}
		})
	}
	wg.Wait()
	return nil
}

// write creates an event in the tenant cluster. It drops the event after a permanent error or maxEventAttempts.
func (r *recorder) write(ctx context.Context, e *eventsv1.Event) {
	var err error
	for range maxEventAttempts {
		err = r.tenant.Create(ctx, e)
		switch {
		case err == nil, apierrors.IsAlreadyExists(err):
			return
		case apierrors.IsNotFound(err), apierrors.IsForbidden(err), apierrors.IsInvalid(err): // retrying cannot help, for example if the namespace is terminating
			r.drop(e, err)
			return
		}
		t := time.NewTimer(eventRetryInterval)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return
		}
	}
	r.drop(e, err)
}

func (r *recorder) drop(e *eventsv1.Event, err error) {
	r.metrics.EventsDropped.Inc()
	r.log.Warn("failed to create event", "namespace", e.Namespace, "object", e.Regarding.Kind+" "+e.Regarding.Name, "reason", e.Reason, "err", err)
}
