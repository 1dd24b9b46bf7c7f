package agent

import (
	"log/slog"
	"testing"

	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
)

func TestRecorderLeavesRoomForOtherNamespaces(t *testing.T) {
	r := newRecorder(nil, "agent", "uid", slog.New(slog.DiscardHandler), syncer.NewMetrics("t"))
	emit := func(namespace string, count int) (queued int) {
		before := len(r.queue)
		for range count {
			r.emit(syncer.Event{About: v1.ObjectReference{Namespace: namespace, Name: "web"}})
		}
		return len(r.queue) - before
	}

	if got := emit("noisy", 2*eventQueueSize); got != eventQueueSize*4/5 {
		t.Errorf("one namespace queued %d events, want four fifths of %d", got, eventQueueSize)
	}
	if got := emit("quiet", 100); got != 100 {
		t.Errorf("another namespace queued %d of 100 events", got)
	}

	for len(r.queue) > 0 {
		r.dequeued(<-r.queue)
	}
	if len(r.queued) > 0 {
		t.Errorf("the queue is empty, but the counts are %v", r.queued)
	}
}
