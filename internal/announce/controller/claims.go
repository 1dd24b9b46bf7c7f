package controller

import (
	"context"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/util/backoff"
)

const (
	// disputePollInterval is the time between checks for a peer's claim. It leaves the hub most of the
	// two seconds after which the coordinator follows the claim.
	disputePollInterval = 200 * time.Millisecond
	// hubAnswerTimeout is longer than that, because a late answer still returns the addresses to this proxy.
	hubAnswerTimeout = apiretry.RequestTimeout
)

// disputes is the part of announce.Coordinator that a claimChecker uses.
type disputes interface {
	Disputed() bool
	HubAnswered()
}

// claimChecker lets the hub refute what peers say about this proxy.
type claimChecker struct {
	name        string
	coordinator disputes
	getProxy    func(ctx context.Context, name string) (*v1alpha1.Proxy, error)
	// followsHub reports whether the proxy serves the configuration of a hub that it trusts.
	followsHub func() bool
	logger     *slog.Logger
}

// run asks the hub once per pollInterval for as long as a peer says that this proxy is fenced
// or outdated. An open watch proves nothing, because it notices a partition only after a long time.
func (c *claimChecker) run(ctx context.Context) {
	for backoff.Sleep(ctx, disputePollInterval) {
		if !c.followsHub() || !c.coordinator.Disputed() {
			continue
		}

		if c.isInService(ctx) {
			c.coordinator.HubAnswered()
		}
		backoff.Sleep(ctx, pollInterval-disputePollInterval)
	}
}

// isInService reports whether the hub answers, and has this Proxy without a fence.
func (c *claimChecker) isInService(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, hubAnswerTimeout)
	defer cancel()

	self, err := c.getProxy(ctx, c.name)
	if err != nil {
		c.logger.Debug("failed to check a peer's claim with the hub", "err", err)
		return false
	}
	return self.Spec.Fenced == nil
}
