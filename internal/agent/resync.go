package agent

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/util/backoff"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// resyncInterval is the delay between resync passes. It doubles after each failure, up to
	// maxResyncInterval.
	resyncInterval    = time.Second
	maxResyncInterval = time.Minute
)

// resyncer rewrites the tenant's objects in the hub after the hub is restored or replaced. When it
// is done, the agent reports this to the manager through its Lease.
type resyncer struct {
	sources   []syncer.Source
	registrar *Registrar
	session   *Session
	onSynced  func()
	log       *slog.Logger
}

// Start rewrites the tenant's objects after the hub was restored or replaced, repeating until all are up to
// date. It then records the epoch, which the agent's Lease reports to the manager. If the current epoch is
// already synced, it returns at once.
func (e *resyncer) Start(ctx context.Context) error {
	began, pause := time.Now(), resyncInterval
	for e.session.syncedEpoch.Load() < e.session.epoch {
		done, err := e.resync(ctx)
		if err == nil && done {
			e.session.syncedEpoch.Store(e.session.epoch)
			e.log.Info("resynced all objects to the hub", "epoch", e.session.epoch, "after", time.Since(began).Round(time.Millisecond))
			e.onSynced()
			return nil
		}
		if err != nil && ctx.Err() == nil {
			e.log.Warn("failed to resync objects to the hub; retrying", "epoch", e.session.epoch, "err", err)
		}
		t := time.NewTimer(backoff.Jitter(pause, 0.9, 1.1))
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return nil
		}
		if err == nil {
			pause = resyncInterval
		} else {
			pause = min(2*pause, maxResyncInterval)
		}
	}
	return nil
}

// resync makes one pass over the tenant's objects in the hub and rewrites the outdated ones. It
// returns true if all were already up to date.
func (e *resyncer) resync(ctx context.Context) (bool, error) {
	groups := &v1alpha1.TargetGroupList{}
	if err := e.registrar.hub.List(ctx, groups, client.InNamespace(e.registrar.namespace)); err != nil {
		return false, fmt.Errorf("listing TargetGroups: %w", err)
	}
	snapshot, complete := syncer.NewSnapshot(groups.Items), true
	for _, s := range e.sources {
		done, err := s.Resync(syncer.WhileRestoring(ctx), snapshot)
		if err != nil {
			return false, err
		}
		complete = complete && done
	}
	return complete, nil
}
