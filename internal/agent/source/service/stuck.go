package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// checkProgress makes a long wait visible to the Service's owner. An outcome that is transient, such as a pending
// address, becomes a warning once it has lasted for StuckDelay. It also returns when to check again.
func (r *adapter) checkProgress(s *v1.Service, l *clusterv1.LoadBalancer, v Outcome) (Outcome, time.Duration) {
	if v != (Outcome{}) && !v.Quiet {
		r.pending.Stop(Key(s))
		return v, 0
	}
	if wait := feedback.StuckDelay - r.pending.Start(Key(s)); wait > 0 {
		if serviceclaim.ShownCondition(s).Reason == v.Reason {
			return Outcome{}, wait // Keep a warning from before the agent restarted.
		}
		return v, wait
	}
	if v == (Outcome{}) {
		v = PendingOutcome(l)
	}
	return newOutcome(v.Status, v.Reason, fmt.Sprintf("%s (waiting for more than %s)", strings.TrimSuffix(v.Message, "."), feedback.StuckDelay)), 0
}

// checkPods replaces v with a NoReadyPods failure if a Service with node port targets has had no ready Pod for
// syncer.ReportDelay. Proxies cannot tell this from a network fault, and do not notice it for UDP. It also returns
// when to check again.
func (r *adapter) checkPods(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, v Outcome) (Outcome, time.Duration, error) {
	missing := false
	configured := v.Status == metav1.ConditionTrue || v.Reason == clusterv1.ReasonNoHealthyTargets ||
		v.Reason == clusterv1.ReasonTargetsUnreachable || v.Reason == clusterv1.ReasonConnectionsBlocked
	if configured && targettype.PodSet(&l.Spec) == "" {
		from, err := podtargets.SlicesOf(ctx, r.Tenant, s)
		if err != nil {
			return v, 0, err
		}
		missing = r.lacksPods(s, from)
	}
	if !missing {
		r.podless.Stop(Key(s))
		return v, 0, nil
	}
	if wait := syncer.ReportDelay - r.podless.Start(Key(s)); wait > 0 && serviceclaim.ShownCondition(s).Reason != feedback.ReasonNoReadyPods {
		return v, wait, nil
	}
	return newOutcome(metav1.ConditionFalse, feedback.ReasonNoReadyPods, "The Service has no ready Pods, so connections fail; check its selector and the readiness of its Pods"), 0, nil
}

// lacksPods reports whether the node ports of s are known to lead nowhere.
func (r *adapter) lacksPods(s *v1.Service, from []discoveryv1.EndpointSlice) bool {
	if len(from) > 0 || len(s.Spec.Selector) > 0 {
		return podtargets.PodStateOf(from) == syncer.PodsMissing
	}

	// Kubernetes writes no EndpointSlice without a selector. The proxies notice that only on TCP ports.
	isUntested := func(p v1.ServicePort) bool { return p.Protocol == v1.ProtocolUDP || p.Protocol == v1.ProtocolSCTP }
	return !r.filter.Fronts(s) && slices.ContainsFunc(s.Spec.Ports, isUntested)
}

// servicesForReadiness returns the Services that may have gained their first Pod or lost their last.
func servicesForReadiness(_ context.Context, e syncer.WatchEvent[*discoveryv1.EndpointSlice]) []syncer.Key {
	if e.Old != nil && podtargets.HasServingEndpoint(*e.Old) == podtargets.HasServingEndpoint(*e.Object) {
		return nil
	}
	return e.Owners(podtargets.SliceOwner)
}

// reportStuckDeletion reports on s that the deletion of its LoadBalancer l has been pending for
// StuckDelay. It returns true if it patched s.
func (r *adapter) reportStuckDeletion(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer) (bool, error) {
	terminating := l != nil && l.DeletionTimestamp != nil
	if _, ours := r.filter.Class(s); !ours || !terminating && r.Decide(s, l) != syncer.Release {
		r.deleting.Stop(Key(s))
		return false, nil
	}
	if r.deleting.Start(Key(s)) < feedback.StuckDelay || serviceclaim.Decide(r.filter, s, l) == serviceclaim.Ignore {
		return false, nil
	}
	message := "The Service's load balancer cannot be deleted because the hub is unreachable or rejects the request; check the Fairlead agent's logs, or contact the hub administrator"
	if terminating {
		message = "The Service's load balancer is no longer served, but the hub has not finished deleting it; ask the hub administrator to run `fairlead status`"
	}
	v := newOutcome(metav1.ConditionFalse, clusterv1.ReasonDeleting, message)
	condition, changed := nextCondition(s, v)
	if !changed {
		return false, nil
	}
	at := r.filter.PublishMode(s)
	direct := s.Annotations[v1alpha1.AnnotationDirectAddresses]
	if err := r.patchStatus(ctx, s, publishPatch(s, at, serviceclaim.PublishedIngress(s, at), direct, condition)); err != nil {
		return false, err
	}
	r.emit(s, v)
	return true, nil
}
