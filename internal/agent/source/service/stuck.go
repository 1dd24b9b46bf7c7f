package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// StuckDelay is how long an operation may be pending before it counts as stuck. It exceeds the time
// for which the manager waits for a failed proxy.
const StuckDelay = 45 * time.Second

// shownCondition returns the Programmed condition of s, or the zero value.
func shownCondition(s *v1.Service) metav1.Condition {
	return deref(meta.FindStatusCondition(s.Status.Conditions, ConditionProgrammed))
}

// checkProgress turns a transient outcome into a warning once it has lasted for StuckDelay. It also
// returns when to check again.
func (r *adapter) checkProgress(s *v1.Service, l *clusterv1.LoadBalancer, v Outcome) (Outcome, time.Duration) {
	if v != (Outcome{}) && !v.Quiet {
		r.pending.Stop(Key(s))
		return v, 0
	}
	if wait := StuckDelay - r.pending.Start(Key(s)); wait > 0 {
		if shownCondition(s).Reason == v.Reason {
			return Outcome{}, wait // Keep a warning from before the agent restarted.
		}
		return v, wait
	}
	if v == (Outcome{}) {
		v = PendingOutcome(l)
	}
	return newOutcome(v.Status, v.Reason, fmt.Sprintf("%s (waiting for more than %s)", strings.TrimSuffix(v.Message, "."), StuckDelay)), 0
}

// checkPods replaces v if a Service with node port targets has had no ready Pod for
// syncer.ReportDelay. Proxies cannot tell this from a network fault, and do not notice it for UDP.
func (r *adapter) checkPods(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, v Outcome) (Outcome, time.Duration, error) {
	var from []discoveryv1.EndpointSlice
	configured := v.Status == metav1.ConditionTrue || v.Reason == clusterv1.ReasonNoHealthyTargets || v.Reason == clusterv1.ReasonTargetsUnreachable
	if configured && PodSet(&l.Spec) == "" {
		var err error
		if from, err = r.endpointSlices(ctx, s); err != nil {
			return v, 0, err
		}
	}
	// Kubernetes creates an empty EndpointSlice for a Service without Pods. If there is none at all,
	// the Pods are unknown.
	if len(from) == 0 || slices.ContainsFunc(from, hasServingEndpoint) {
		r.podless.Stop(Key(s))
		return v, 0, nil
	}
	if wait := syncer.ReportDelay - r.podless.Start(Key(s)); wait > 0 && shownCondition(s).Reason != ReasonNoReadyPods {
		return v, wait, nil
	}
	return newOutcome(metav1.ConditionFalse, ReasonNoReadyPods, "The Service has no ready Pods, so connections fail; check its selector and the readiness of its Pods"), 0, nil
}

func hasServingEndpoint(slice discoveryv1.EndpointSlice) bool {
	return slices.ContainsFunc(slice.Endpoints, func(e discoveryv1.Endpoint) bool {
		return ptr.Deref(e.Conditions.Ready, true) || deref(e.Conditions.Serving)
	})
}

// servicesForReadiness returns the Services that may have gained their first Pod or lost their last.
func servicesForReadiness(_ context.Context, e syncer.WatchEvent[*discoveryv1.EndpointSlice]) []syncer.Key {
	if e.Old != nil && hasServingEndpoint(*e.Old) == hasServingEndpoint(*e.Object) {
		return nil
	}
	return e.Owners(sliceOwner)
}

// reportStuckDeletion reports on s that the deletion of its LoadBalancer l has been pending for
// StuckDelay. It returns true if it patched s.
func (r *adapter) reportStuckDeletion(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer) (bool, error) {
	terminating := l != nil && l.DeletionTimestamp != nil
	if _, ours := r.filter.Class(s); !ours || !terminating && r.Decide(s, l) != syncer.Release {
		r.deleting.Stop(Key(s))
		return false, nil
	}
	if r.deleting.Start(Key(s)) < StuckDelay || Decide(r.filter, s, l) == Ignore {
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
	if err := r.patchStatus(ctx, s, publishPatch(s, at, PublishedIngress(s, at), direct, condition)); err != nil {
		return false, err
	}
	r.emit(s, v)
	return true, nil
}
