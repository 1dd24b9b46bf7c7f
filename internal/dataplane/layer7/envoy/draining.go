package envoy

import (
	"context"
	"net/http"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/backoff"
)

const (
	// drainingInterval is how soon Envoy follows SetDraining or changes its phase, and the time between retries.
	drainingInterval = 500 * time.Millisecond
	// idleSwitchKey is the limit of a second heap monitor, which only serves as a switch: with one byte, its
	// overload action closes idle HTTP connections. Envoy has no other way to do that on request.
	idleSwitchKey = "fairlead.idle_switch"
)

// SetDraining implements dataplane.ClientDrainer.
func (s *Server) SetDraining(draining bool) { s.draining.Store(draining) }

// NeedsProxy implements layer7.ExternalServer. It is true if any rule authenticates requests, because Envoy must call
// the proxy for each of those.
func (s *Server) NeedsProxy() bool {
	desired := s.desiredUpdate()
	if desired == nil {
		return false
	}
	for _, l := range desired.config.Listeners {
		for _, h := range l.Hosts {
			if slices.ContainsFunc(h.Rules, (*lb.Rule).Authenticates) {
				return true
			}
		}
	}
	return false
}

// followDraining makes one Envoy ask its clients to reconnect while the proxy is draining, or once a newer
// Envoy has replaced it. It polls until ctx is done, and also advances and stores that Envoy's phase in a
// replacement (starting, serving or retired). The first calls are unconditional, because the previous proxy
// process may have left any state.
func (s *Server) followDraining(ctx context.Context, current *session) {
	type state struct {
		phase    phase
		draining bool
	}
	var confirmed *state
	for backoff.Sleep(ctx, drainingInterval) {
		wanted := state{phase: s.advancePhase(ctx, current)}
		wanted.draining = s.draining.Load() || wanted.phase == phaseRetired
		if confirmed != nil && *confirmed == wanted {
			continue
		}

		err := s.enterPhase(ctx, current, wanted.phase)
		if err == nil {
			err = current.admin.setDraining(ctx, wanted.draining)
		}
		if err != nil {
			s.log.Debug("failed to tell Envoy whether to drain its connections", "err", err)
			confirmed = nil
		} else {
			confirmed = &wanted
		}
	}
}

// setDraining makes Envoy add "Connection: close" or GOAWAY to each response, and close the connections that
// have had no request for two seconds. Envoy keeps accepting connections.
func (a *admin) setDraining(ctx context.Context, draining bool) error {
	path, idleSwitch := "/healthcheck/ok", ""
	if draining {
		path, idleSwitch = "/healthcheck/fail", "1"
	}
	if _, err := a.call(ctx, http.MethodPost, path, nil); err != nil {
		return err
	}
	return a.modifyRuntime(ctx, map[string]string{idleSwitchKey: idleSwitch})
}
