package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/manager/leader"
	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/metrics"
)

// LeaderElection configures leader election among replicas.
type LeaderElection struct {
	Enabled                                   bool
	LeaseDuration, RenewDeadline, RetryPeriod time.Duration
}

// DefaultLeaderElection gives a slow API server as much time as the Lease of Kubernetes components allows.
// A longer Lease would delay every takeover, whereas a leader that misses its deadline only restarts its controllers.
func DefaultLeaderElection() LeaderElection {
	return LeaderElection{Enabled: true, LeaseDuration: 15 * time.Second, RenewDeadline: 12 * time.Second, RetryPeriod: 2 * time.Second}
}

func (e *LeaderElection) applyTo(o *manager.Options, lock resourcelock.Interface) {
	o.LeaderElection, o.LeaderElectionResourceLockInterface, o.LeaderElectionReleaseOnCancel = e.Enabled, lock, true
	o.LeaseDuration, o.RenewDeadline, o.RetryPeriod = &e.LeaseDuration, &e.RenewDeadline, &e.RetryPeriod
}

// instance is one run of a controller-runtime manager, from its start until it loses leadership.
type instance struct {
	manager.Manager
	metrics prometheus.Gatherer
	fence   *leader.WriteFence // Blocks writes after leadership is lost or the hub is restored. It is nil in the agent.
	// started is true once the caches have synced. leaderSynced is true once the additional state
	// that only the leader needs is loaded.
	started, leaderSynced atomic.Bool
}

// newInstance wraps mgr with readiness tracking and the metrics in registry. waitForSync, if not
// nil, must block until the leader has loaded its state.
func newInstance(mgr manager.Manager, registry *prometheus.Registry, waitForSync func(context.Context) error) (*instance, error) {
	l := &instance{Manager: mgr, metrics: prometheus.Gatherers{metrics.Registry, registry}}
	l.leaderSynced.Store(waitForSync == nil)
	parts := []manager.Runnable{unelectedRunnable(func(ctx context.Context) error {
		l.started.Store(mgr.GetCache().WaitForCacheSync(ctx))
		return nil
	})}
	if waitForSync != nil {
		parts = append(parts, manager.RunnableFunc(func(ctx context.Context) error { // runs only on the leader
			if err := waitForSync(ctx); err != nil {
				if ctx.Err() != nil {
					return nil // Shutting down during the sync is not an error.
				}
				return err
			}
			l.leaderSynced.Store(true)
			return nil
		}))
	}
	for _, p := range parts {
		if err := mgr.Add(p); err != nil {
			return nil, fmt.Errorf("adding the readiness check: %w", err)
		}
	}
	return l, nil
}

// ready reports whether the caches have synced. The leader must also have loaded the state that
// only it needs.
func (l *instance) ready() bool { return l.started.Load() && (l.leaderSynced.Load() || !wasElected(l)) }

// unelectedRunnable is a manager.Runnable that runs on every replica, not only on the leader.
type unelectedRunnable func(context.Context) error

// Start implements manager.Runnable.
func (f unelectedRunnable) Start(ctx context.Context) error { return f(ctx) }

// NeedLeaderElection implements manager.LeaderElectionRunnable.
func (unelectedRunnable) NeedLeaderElection() bool { return false }

// restartDelay prevents a busy loop when restarts keep failing.
const restartDelay = time.Second

// supervisor starts a new controller-runtime manager when the current one loses leadership, so that
// the process survives an API server outage. The new one reuses the leader election identity and
// need not wait for the Lease to expire. Errors before the first election are fatal, unless they
// are temporary.
type supervisor struct {
	Logger *slog.Logger
	// Metrics configures the metrics endpoint. API is the API server that checks scrapers' tokens.
	// HealthAddress is an optional listen address for only /healthz and /readyz.
	Metrics       MetricsOptions
	API           *rest.Config
	HealthAddress string
	// Process, if not nil, holds the metrics that do not belong to an instance.
	Process prometheus.Gatherer
	// New creates the next instance. It is never called while an instance is running.
	New func(context.Context) (*instance, error)
	// WaitReason, if not nil, explains what a running call to New is waiting for, or returns "".
	WaitReason func() string

	current atomic.Pointer[instance]
}

// run serves metrics and health checks, and runs one controller-runtime manager after another until ctx ends. It
// restarts after any error once this process has been the leader. Before that, only temporary errors are retried, so
// that a misconfiguration ends the process.
func (s *supervisor) run(ctx context.Context) error {
	stop, err := s.serve()
	if err != nil {
		return err
	}
	defer stop()
	led := false
	for {
		s.current.Store(nil)
		l, err := s.New(ctx)
		if err == nil {
			s.current.Store(l)
			err = l.Start(ctx)
			led = led || wasElected(l) || hubChanged(err)
		}
		switch {
		case ctx.Err() != nil && led:
			return nil // Errors during a requested shutdown are irrelevant.
		case err == nil || ctx.Err() != nil:
			return err
		case led:
			s.Logger.Warn("lost leadership; restarting controllers", "err", err)
		case apiretry.IsTemporary(err):
			s.Logger.Warn("an API request failed during startup; retrying", "err", err)
		default:
			return err
		}
		if !backoff.Sleep(ctx, restartDelay) {
			return nil
		}
	}
}

func wasElected(mgr manager.Manager) bool {
	select {
	case <-mgr.Elected():
		return true
	default:
		return false
	}
}

// health returns a handler for the health endpoints of the current instance.
func (s *supervisor) health() http.Handler {
	return healthMuxWithReason(func() string {
		switch l := s.current.Load(); {
		case l != nil && l.ready():
			return ""
		case l == nil && s.WaitReason != nil && s.WaitReason() != "":
			return s.WaitReason()
		}
		return "caches have not synced yet"
	})
}

// serve serves the metrics and health endpoints until stop is called. The endpoints outlive the
// controller-runtime manager, which the supervisor replaces when it loses leadership, so each scrape looks up
// the metrics of the current one.
func (s *supervisor) serve() (stop func(), err error) {
	health := s.health()
	stopAll, err := serveMetrics(s.Metrics, s.API, health, prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		var all prometheus.Gatherers
		if s.Process != nil {
			all = append(all, s.Process)
		}
		if l := s.current.Load(); l != nil {
			all = append(all, l.metrics)
		}
		return all.Gather()
	}), s.Logger)
	if err != nil || s.HealthAddress == s.Metrics.Address {
		return stopAll, err
	}
	stopHealth, err := serveHTTP(s.HealthAddress, nil, health, s.Logger)
	if err != nil {
		stopAll()
		return nil, err
	}
	return func() { stopAll(); stopHealth() }, nil
}

// Start runs the manager until ctx is canceled, leadership is lost, or the hub is restored or
// replaced.
func (l *instance) Start(ctx context.Context) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	if l.fence != nil {
		l.fence.OnChange(end)
	}
	err := l.Manager.Start(ctx)
	if cause := context.Cause(ctx); hubChanged(cause) {
		return cause
	}
	return err
}

// hubChanged reports whether err means that the hub was restored or replaced.
func hubChanged(err error) bool { return errors.Is(err, leader.ErrHubChanged) }
