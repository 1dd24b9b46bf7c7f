package agent

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// resyncInterval is the delay between resync passes. It doubles after each failure, up to
	// maxResyncInterval.
	epochPause     = time.Second
	epochPauseMost = time.Minute
)

// resyncer rewrites the tenant's objects after the hub is restored or replaced, bypassing the hub
// cache. It then records the hub's epoch, which tells the hub that this tenant's objects are
// complete.
type epochs struct {
	sources []syncer.Source
	contact *Contact
	bond    *Bond
	noted   func()
	log     *slog.Logger
}

// Start repeats the resync until a pass finds nothing to write.
func (e *epochs) Start(ctx context.Context) error {
	began, pause := time.Now(), epochPause
	for e.bond.noted.Load() < e.bond.epoch {
		done, err := e.resync(ctx)
		if err == nil && done {
			e.bond.noted.Store(e.bond.epoch)
			e.log.Info("resynced all objects to the hub", "epoch", e.bond.epoch, "after", time.Since(began).Round(time.Millisecond))
			e.noted()
			return nil
		}
		if err != nil && ctx.Err() == nil {
			e.log.Warn("failed to resync objects to the hub; retrying", "epoch", e.bond.epoch, "err", err)
		}
		t := time.NewTimer(pause)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return nil
		}
		if pause = min(2*pause, epochPauseMost); err == nil {
			pause = epochPause
		}
	}
	return nil
}

// resync resyncs every source once, and reports whether the hub was already complete.
func (e *epochs) resync(ctx context.Context) (bool, error) {
	groups := &v1alpha1.TargetGroupList{}
	if err := e.contact.hub.List(ctx, groups, client.InNamespace(e.contact.namespace)); err != nil {
		return false, fmt.Errorf("listing TargetGroups: %w", err)
	}
	snapshot, complete := syncer.NewSnapshot(groups.Items), true
	for _, s := range e.sources {
		done, err := s.Resync(ctx, snapshot)
		if err != nil {
			return false, err
		}
		complete = complete && done
	}
	return complete, nil
}
