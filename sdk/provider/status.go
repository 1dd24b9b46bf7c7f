package provider

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/sdk/contract"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// dnsLookupInterval is the minimum time between DNS lookups of the endpoint's host.
const dnsLookupInterval = 30 * time.Second

// maxObserved is the maximum length of status.observed.targetGroups.
const maxObserved = 1000

// report collects the results of a reconcile. If a field is unset, the corresponding part of the
// object's status is left unchanged.
type report struct {
	paused string
	// problem explains why the reconcile could not complete.
	problem *diagnostic.Problem
	// exists and absent are both false if it is unknown whether the load balancer exists.
	exists, absent bool
	state          *State
	// endpointMismatch and rejected explain why the external load balancer could not be updated to
	// match the spec. Neither stops target updates.
	endpointMismatch, rejected *diagnostic.Problem
	planned                    *targetPlan
	// refusedGroup explains why the targets of a selected TargetGroup get no traffic.
	refusedGroup *diagnostic.Problem
	// groups lists the TargetGroups that this reconcile read.
	groups                     []contract.ObservedTargetGroup
	resolves                   *bool
	targetKind, targetSelector string
	// awaitsSourceRanges is true if the load balancer may admit clients that its LoadBalancer excludes.
	awaitsSourceRanges bool
	// finalized is true once the finalizer is removed, after which the object may no longer exist.
	finalized bool
}

// fail records a configuration error for the object's status. The returned mode retries only at the
// next periodic resync.
func (r *report) fail(reason, message string) requeueMode {
	r.problem = &diagnostic.Problem{Reason: reason, Message: message}
	return requeueResync
}

// handleProviderError turns a failed Provider call into the problem that the object's conditions show, and
// returns how to requeue the object. Most errors are retried with backoff. A terminal error waits for a change
// or resync, and a call that is still running after its timeout must return first.
func (p *scope) handleProviderError(ctx context.Context, err error) requeueMode {
	var s *timeoutError
	var x *panicError
	log := p.log.WithValues("namespace", p.object.GetNamespace(), "name", p.object.GetName())
	u := requeueBackoff
	reason, advice := contract.ReasonProviderError, "retrying"
	switch {
	case ctx.Err() != nil: // The controller is shutting down.
		return requeueNever
	case errors.As(err, &s):
		reason, advice, u = contract.ReasonProviderTimeout, "waiting for the provider call to return before retrying", requeueResync
	case errors.Is(err, context.DeadlineExceeded):
		reason = contract.ReasonProviderTimeout
	case errors.As(err, &x):
		reason = contract.ReasonProviderPanicked
		log.Error(err, "provider panicked", "stack", string(x.stack))
	case IsTerminal(err):
		reason, advice, u = contract.ReasonProviderRejected, "retrying after a change or resync", requeueResync
	}
	p.problem = diagnostic.Problemf(reason, "%s; %s.", err, advice)
	log.Info("provider call failed", "reason", reason, "error", err.Error())
	return u
}

func (p *scope) event(kind, reason, action, format string, args ...any) {
	p.events.Eventf(p.object, nil, kind, reason, action, "%s", diagnostic.Message(fmt.Sprintf(format, args...)))
}

// describeTargets computes status.targetKind and status.targetSelector.
func (p *scope) describeTargets(l *clusterv1.LoadBalancer) {
	kind := schema.GroupKind{Group: v1alpha1.GroupVersion.Group, Kind: "TargetGroup"}
	switch k := l.Spec.TargetKind; {
	case k != nil && k.Kind != "":
		kind = schema.GroupKind{Group: k.APIGroup, Kind: k.Kind}
	case targetstate.ClusterName(l) != "":
		kind = schema.GroupKind{Group: clusterv1.GroupVersion.Group, Kind: "Machine"}
	}
	p.targetKind = kind.String()
	s, err := metav1.LabelSelectorAsSelector(l.Spec.Selector)
	if of := targetstate.KindOf(kind.Kind); err == nil && s.Empty() && of != "" {
		s, err = of.Selector(l)
	}
	if err != nil {
		s = labels.Nothing()
	}
	p.targetSelector = s.String()
}

// checkDNS records whether the endpoint's host resolves.
func (p *scope) checkDNS(ctx context.Context, e clusterv1.Endpoint) {
	if _, err := netip.ParseAddr(e.Host); err == nil {
		yes := true
		p.resolves = &yes
		return
	}
	if e.Host == "" {
		return
	}
	if p.rec.host != e.Host || time.Since(p.rec.lookedUp) >= dnsLookupInterval {
		timeoutCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		found, err := p.Resolver.LookupHost(timeoutCtx, e.Host)
		p.rec.host, p.rec.lookedUp, p.rec.resolves = e.Host, time.Now(), err == nil && len(found) > 0
	}
	resolves := p.rec.resolves
	p.resolves = &resolves
}

// writeStatus patches the status if it changed, and reports whether it did. It uses an optimistic
// lock because the new status builds on the previous one, which may come from a stale cache.
func (p *scope) writeStatus(ctx context.Context) (bool, error) {
	if p.finalized {
		return false, nil
	}
	next, err := copyOf(p.object)
	if err != nil {
		return false, err
	}
	spec, status := next.Contract()
	p.awaitsSourceRanges = contract.AwaitsSourceRanges(next.GetAnnotations(), p.sourceRanges)
	p.fill(status, endpointOrZero(spec.Endpoint), next.GetGeneration())
	conditions.SetHealth(&status.ObservedGeneration, &status.Conditions, primaryCondition(status, next.GetGeneration()))
	_, old := p.object.Contract()
	if equality.Semantic.DeepEqual(old, status) {
		return false, nil
	}
	err = p.client.Status().Patch(ctx, next, client.MergeFromWithOptions(p.object, client.MergeFromWithOptimisticLock{}))
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("writing status: %w", err)
	}
	return true, nil
}

// primaryCondition returns the condition that says whether the current spec works, or nil. Ready is not
// enough, because it stays true while the load balancer serves a previous spec.
func primaryCondition(s *contract.Status, generation int64) *metav1.Condition {
	matches := conditions.Current(s.Conditions, contract.ConditionMatchesConfig, generation)
	if matches != nil && matches.Status == metav1.ConditionFalse {
		return matches
	}
	return meta.FindStatusCondition(s.Conditions, contract.ConditionReady)
}

// fill writes the results of the reconcile into s, the previous status of the provider object. What this
// reconcile could not observe keeps its value, so that a failing provider API does not make an existing load
// balancer unready.
func (r *report) fill(s *contract.Status, endpoint clusterv1.Endpoint, generation int64) {
	if r.targetKind != "" {
		s.TargetKind, s.TargetSelector = r.targetKind, r.targetSelector
	}
	if r.state != nil && isSet(r.state.Endpoint) {
		e := r.state.Endpoint
		s.Endpoint = &e
	}
	if r.planned != nil {
		s.Targets = withSince(r.planned.targets, s.Targets)
		s.Observed = &contract.Observed{TargetGroups: r.groups[:min(len(r.groups), maxObserved)]}
		s.ActiveTargets = nil
		for _, t := range s.Targets {
			if t.State == contract.StateActive {
				s.ActiveTargets = append(s.ActiveTargets, t.Name)
			}
		}
	}
	set := conditions.Setter(&s.Conditions, generation)
	if r.paused != "" {
		set(contract.ConditionPaused, metav1.ConditionTrue, contract.ReasonPaused, r.paused+" The external load balancer is left unchanged.")
		return
	}
	set(contract.ConditionPaused, metav1.ConditionFalse, contract.ReasonAsExpected, "")
	problem := r.problem
	hasCondition := func(kind string) bool { return meta.FindStatusCondition(s.Conditions, kind) != nil }
	switch {
	case r.exists:
		set(contract.ConditionExists, metav1.ConditionTrue, contract.ReasonAsExpected, "")
	case r.absent && problem != nil:
		set(contract.ConditionExists, metav1.ConditionFalse, problem.Reason, problem.Message)
	case problem != nil && !meta.IsStatusConditionTrue(s.Conditions, contract.ConditionExists):
		set(contract.ConditionExists, metav1.ConditionUnknown, problem.Reason, problem.Message)
	}
	mismatch := r.mismatch()
	switch {
	case r.problem != nil && !r.exists: // The load balancer's state is unknown after the error, so keep the previous condition.
	case mismatch != nil:
		set(contract.ConditionMatchesConfig, metav1.ConditionFalse, mismatch.Reason, mismatch.Message)
	case r.state != nil:
		set(contract.ConditionMatchesConfig, metav1.ConditionTrue, contract.ReasonAsExpected, "")
	}
	if r.resolves != nil && *r.resolves {
		set(contract.ConditionDNSResolvable, metav1.ConditionTrue, contract.ReasonAsExpected, "")
	} else if r.resolves != nil {
		set(contract.ConditionDNSResolvable, metav1.ConditionFalse, contract.ReasonNotResolvable, fmt.Sprintf("The provider cannot resolve %s. Create a DNS record for it.", endpoint.Host))
	}
	switch {
	case r.awaitsSourceRanges && meta.IsStatusConditionTrue(s.Conditions, contract.ConditionExists):
		message := "The LoadBalancer's spec.sourceRanges is not applied yet."
		if mismatch != nil {
			message += " Cause: " + mismatch.Message
		}
		set(contract.ConditionReady, metav1.ConditionFalse, contract.ReasonSourceRangesNotApplied, message)
	case r.state != nil && r.state.Pending == "" && isSet(endpoint):
		set(contract.ConditionReady, metav1.ConditionTrue, contract.ReasonAsExpected, "")
	case r.state != nil && r.state.Pending != "":
		set(contract.ConditionReady, metav1.ConditionFalse, contract.ReasonPending, r.state.Pending)
	case r.state != nil:
		set(contract.ConditionReady, metav1.ConditionFalse, contract.ReasonPending, "The external load balancer has no endpoint yet.")
	case problem != nil && (r.absent || !hasCondition(contract.ConditionReady) || !meta.IsStatusConditionTrue(s.Conditions, contract.ConditionExists)):
		set(contract.ConditionReady, metav1.ConditionFalse, problem.Reason, problem.Message)
	}
	if bad := r.degraded(mismatch); bad != nil {
		set(contract.ConditionDegraded, metav1.ConditionTrue, bad.Reason, bad.Message)
	} else {
		set(contract.ConditionDegraded, metav1.ConditionFalse, contract.ReasonAsExpected, "")
	}
}

// mismatch returns why the load balancer does not match its spec, or nil if no mismatch is known.
func (r *report) mismatch() *diagnostic.Problem {
	switch {
	case r.problem != nil:
		return r.problem
	case r.rejected != nil:
		return r.rejected
	case r.endpointMismatch != nil:
		return r.endpointMismatch
	case r.state != nil && len(r.state.Drift) > 0:
		return &diagnostic.Problem{Reason: contract.ReasonDrift, Message: r.state.Drift[0]}
	}
	return nil
}

// degraded returns the cause of the Degraded condition, or nil if there is none.
func (r *report) degraded(mismatch *diagnostic.Problem) *diagnostic.Problem {
	switch {
	case mismatch != nil:
		return mismatch
	case r.planned == nil:
	case r.refusedGroup != nil:
		return r.refusedGroup
	case len(r.groups) == 0:
		return &diagnostic.Problem{Reason: contract.ReasonNoTargetGroups, Message: "The LoadBalancer selects no TargetGroup, so its targets are left unchanged. Correct spec.selector or create a TargetGroup. To remove all targets, use an empty TargetGroup."}
	case len(r.planned.targets) > 0 && !slices.ContainsFunc(r.planned.targets, func(t clusterv1.TargetStatus) bool { return t.Reason != contract.ReasonQuotaExceeded }):
		return &diagnostic.Problem{Reason: contract.ReasonQuotaExceeded, Message: r.planned.targets[0].Message}
	case !slices.ContainsFunc(r.planned.targets, func(t clusterv1.TargetStatus) bool { return t.State == contract.StateActive }):
		return &diagnostic.Problem{Reason: contract.ReasonNoActiveTargets, Message: "No target is receiving traffic. See status.targets."}
	}
	return nil
}

// withSince sets the transition time of each target, keeping the previous time if its state and
// reason are unchanged.
func withSince(next, before []clusterv1.TargetStatus) []clusterv1.TargetStatus {
	now := metav1.Now().Rfc3339Copy()
	for i := range next {
		t := &next[i]
		t.Since = &now
		for _, b := range before {
			if b.Name == t.Name && b.Address == t.Address && b.State == t.State && b.Reason == t.Reason && b.Since != nil {
				t.Since = b.Since
			}
		}
	}
	return next
}

// validate returns a Problem if w has no ports, or uses a feature that the provider does not declare in s. The
// controller reports it on the object, so that a provider cannot silently ignore a setting.
func (s Supports) validate(w Desired, l *clusterv1.LoadBalancer) *diagnostic.Problem {
	unsupported := func(field, feature string) *diagnostic.Problem {
		return diagnostic.Problemf(contract.ReasonNotSupported, "LoadBalancer %s: %s: the provider does not support %s. Remove the setting, or use another provider or class.", l.Name, field, feature)
	}
	if len(w.Ports) == 0 {
		return diagnostic.Problemf(contract.ReasonPending, "LoadBalancer %s has no ports. Add one to spec.ports.", l.Name)
	}
	for i, p := range w.Ports {
		field := fmt.Sprintf("spec.ports[%d]", i)
		switch {
		case p.Protocol == clusterv1.ProtocolUDP && !s.UDP, p.Protocol == clusterv1.ProtocolSCTP && !s.SCTP:
			return unsupported(field+".protocol", string(p.Protocol))
		case p.Mode != "" && p.Mode != clusterv1.ModeTCP && p.Mode != clusterv1.ModeUDP:
			return unsupported(field+".mode", "mode "+string(p.Mode))
		case len(p.Backends) > 0:
			return unsupported(field+".backends", "weighted backends")
		case p.TLS != nil:
			return unsupported(field+".tls", "TLS termination")
		}
	}
	switch {
	case w.Address != "" && !s.Address:
		return unsupported("spec.addressPools", "addresses from AddressPools")
	case w.HealthCheck != nil && !s.HealthCheck:
		return unsupported("spec.healthCheck", "custom health checks")
	case len(w.SourceRanges) > 0 && !s.SourceRanges:
		return unsupported("spec.sourceRanges", "source ranges")
	case w.ClientAffinity && !s.ClientAffinity:
		return unsupported("spec.sessionAffinity", "session affinity")
	case w.ProxyProtocol != "" && !s.ProxyProtocol:
		return unsupported("spec.proxyProtocol", "the PROXY protocol")
	case w.ProxyProtocol != "" && len(l.Spec.ProxyProtocolPorts) > 0:
		return unsupported("spec.proxyProtocolPorts", "the PROXY protocol on only some ports")
	}
	return nil
}
