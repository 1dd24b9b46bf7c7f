package app

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// fakeManager collects runnables so that the test can start them.
type fakeManager struct {
	manager.Manager
	cache.Cache
	elected chan struct{}
	added   []manager.Runnable
}

func (m *fakeManager) GetCache() cache.Cache                 { return m }
func (m *fakeManager) WaitForCacheSync(context.Context) bool { return true }
func (m *fakeManager) Elected() <-chan struct{}              { return m.elected }
func (m *fakeManager) Add(r manager.Runnable) error          { m.added = append(m.added, r); return nil }
func (m *fakeManager) Start(context.Context) error           { return errors.New("unexpected call to Start") }
func (m *fakeManager) start(ctx context.Context, leads bool) error {
	for _, r := range m.added {
		needs, ok := r.(manager.LeaderElectionRunnable)
		if standby := ok && !needs.NeedLeaderElection(); standby == leads {
			continue
		}
		if err := r.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// A standby replica is ready once its caches sync. The leader must also load its state.
func TestLeaderIsReadyAfterSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mgr, read := &fakeManager{elected: make(chan struct{})}, make(chan struct{})
		l, err := newInstance(mgr, prometheus.NewRegistry(), func(ctx context.Context) error {
			select {
			case <-read:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		all := &supervisor{}
		all.current.Store(l)
		expect := func(when string, want int) {
			t.Helper()
			answer := httptest.NewRecorder()
			all.health().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/readyz", nil))
			if answer.Code != want {
				t.Errorf("%s: %d %s, want %d", when, answer.Code, answer.Body, want)
			}
		}
		expect("before it started", http.StatusServiceUnavailable)
		if err := mgr.start(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		expect("standing by", http.StatusOK)
		close(mgr.elected)
		done := make(chan error)
		go func() { done <- mgr.start(t.Context(), true) }()
		synctest.Wait()
		expect("leading but not synced", http.StatusServiceUnavailable)
		close(read)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		expect("leading", http.StatusOK)
	})
}

// A failed cache sync stops the manager with an error, unless the manager is already shutting down.
func TestLeaderSyncFailure(t *testing.T) {
	never := errors.New("no such kind")
	mgr := &fakeManager{elected: make(chan struct{})}
	if _, err := newInstance(mgr, prometheus.NewRegistry(), func(context.Context) error { return never }); err != nil {
		t.Fatal(err)
	}
	if err := mgr.start(t.Context(), true); !errors.Is(err, never) {
		t.Errorf("got %v, want the sync error", err)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if err := mgr.start(ended, true); err != nil {
		t.Errorf("got %v during shutdown, want nil", err)
	}
}
