package announcer

import (
	"context"
	"time"

	"fairlead.dev/fairlead/internal/backoff"
)

const (
	// disputePollInterval is the time between checks for a peer's claim. It leaves the hub most of the
	// two seconds after which the coordinator follows the claim.
	disputePollInterval = 200 * time.Millisecond
	hubAnswerTimeout    = 2 * time.Second
)

// checkClaims asks the hub once per pollInterval for as long as a peer says that this proxy is fenced
// or outdated. An open watch proves nothing, because it notices a partition only after a long time.
func (a *Announcer) checkClaims(ctx context.Context, hubTrusted func() bool) {
	for backoff.Sleep(ctx, disputePollInterval) {
		followsHub := a.synced.Load() && hubTrusted()
		if !followsHub || !a.coordinator.Disputed() {
			continue
		}

		if a.isInService(ctx) {
			a.coordinator.HubAnswered()
		}
		backoff.Sleep(ctx, pollInterval-disputePollInterval)
	}
}

// isInService reports whether the hub answers, and has this Proxy without a fence.
func (a *Announcer) isInService(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, hubAnswerTimeout)
	defer cancel()

	self, err := a.o.Hub.GetProxy(ctx, a.o.Name)
	if err != nil {
		a.o.Logger.Debug("failed to check a peer's claim with the hub", "err", err)
		return false
	}
	return self.Spec.Fenced == nil
}
