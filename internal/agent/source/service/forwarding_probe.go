package service

import (
	"context"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// probeRecoveryDelay is how long kube-proxy, the proxies and the manager get to correct the result of
// a probe after an API server has failed.
const probeRecoveryDelay = time.Minute

// probeHistory records whether an API server, and not the network, may have made a probe fail.
type probeHistory struct {
	// interrupted is true from a failed request until both API servers answer again.
	interrupted bool
	// trustedAfter is the time from which a failure of the probe counts.
	trustedAfter time.Time
	// setupFailed is true if the last attempt to write the probe Service failed.
	setupFailed bool
}

// superviseProbe maintains the Service with which proxies test direct forwarding, and checks next, the result of
// chooseForwarding. A fallback to NAT stays until the settings change, so it must not result from a slow or
// unreachable API server. If an outage may have made the test fail, it returns stateProbing instead of next.
func (r *adapter) superviseProbe(ctx context.Context, key syncer.Key, in forwardingInput, next forwarding) forwarding {
	wasProbing := in.recorded.state == stateProbing
	failed := wasProbing && next.fallback != "" && in.probeResult.Reason != clusterv1.ReasonNotSupported
	if !wasProbing && next.state != stateProbing {
		r.probes.Delete(key)
	}
	if !failed && next.state != stateProbing {
		return next
	}

	// If a previous leader started the probe, an outage may have ended its term.
	stored, _ := r.probes.LoadOrStore(key, &probeHistory{interrupted: wasProbing})
	history := *stored.(*probeHistory) // A resync can run at the same time.
	defer r.probes.Store(key, &history)
	undecided := forwarding{state: stateProbing, request: in.request}

	err := r.DirectProbe.Ensure(ctx)
	history.setupFailed = err != nil
	if err != nil {
		history.interrupted = true
		temporary := apiretry.IsTemporary(err) || apierrors.IsAlreadyExists(err)
		if !failed || temporary {
			return undecided
		}
		next.fallback = feedback.Truncate(fmt.Sprintf("the agent failed to set up the probe (%v); allow that request", err))
		return next
	}
	if !failed || time.Now().Before(history.trustedAfter) {
		return undecided
	}

	live, err := r.readFromBothClusters(ctx, key)
	switch {
	case err != nil:
		r.Log.Debug("failed to confirm the result of the probe for direct forwarding", "service", key, "err", err)
		history.interrupted = true
	case history.interrupted:
		history = probeHistory{trustedAfter: time.Now().Add(probeRecoveryDelay)}
	case probeResultOf(live).Status == in.probeResult.Status:
		return next
	}
	return undecided
}

// probeSetupOutcome returns the condition for a Service whose test of direct forwarding is stuck because the
// agent cannot write the helper Service that the proxies probe. Otherwise, it returns the zero value.
func (r *adapter) probeSetupOutcome(key syncer.Key) Outcome {
	stored, ok := r.probes.Load(key)
	if !ok || !stored.(*probeHistory).setupFailed {
		return Outcome{}
	}

	return Outcome{
		Status: metav1.ConditionFalse,
		Reason: clusterv1.ReasonProbingDirectForwarding,
		Message: "The Fairlead agent cannot write the Service that tests direct forwarding; " +
			"check the agent's logs and the cluster's admission webhooks",
		Quiet: true,
	}
}

// readFromBothClusters returns a Service's uncached LoadBalancer, or nil. It also fails if the tenant's API
// server does, from which kube-proxy learns the probe Service.
func (r *adapter) readFromBothClusters(ctx context.Context, key syncer.Key) (*clusterv1.LoadBalancer, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiretry.RequestTimeout)
	defer cancel()

	if _, err := syncer.Get[*v1.Service](ctx, r.TenantLive, key); err != nil {
		return nil, err
	}
	return syncer.Get[*clusterv1.LoadBalancer](ctx, r.HubLive, r.HubKey(hubname.For(key)))
}
