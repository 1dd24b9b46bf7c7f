package provider

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/sdk/contract"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// observeTimeout is how long a provider may take to observe a new generation before the
// LoadBalancer reports the delay.
const observeTimeout = 30 * time.Second

// State is the observed state of the custom resource through which a provider manages a load
// balancer.
type State struct {
	backend.ResourceState
	// Endpoint is the spec.endpoint of the provider's custom resource, or empty if it is not set.
	Endpoint clusterv1.Endpoint
	// Conditions are the conditions that the provider reports on its custom resource and that are
	// copied to the LoadBalancer.
	Conditions []metav1.Condition
	// Syncing is true until the informer for the provider's kind has synced. Until then, the
	// LoadBalancer's status is left unchanged.
	Syncing bool
	// cause is the provider's Degraded condition.
	cause metav1.Condition
	// unallocated explains why the provider object has no allocated address, and addressProblem why
	// its address is not the requested one. Tenants may read both.
	unallocated, addressProblem *diagnostic.Problem
}

// unreadableState returns the state to report when the provider's custom resources cannot be read.
// If the LoadBalancer already had a provider object, it keeps its addresses, because the external
// load balancer still runs.
func unreadableState(t *blocker, l *clusterv1.LoadBalancer, had bool) State {
	out := blockedState(t)
	if t == nil || !had {
		return out
	}
	out.Syncing, out.AddressSource = t.syncing, " (last reported by the provider object)"
	out.Addresses, out.Conditions = l.Status.Addresses, l.Status.Conditions
	return out
}

func blockedState(t *blocker) State {
	if t == nil {
		return State{}
	}
	return State{ResourceState: backend.ResourceState{Reason: t.reason, Message: t.message, RequeueAfter: t.requeueAfter}}
}

// copiedConditions returns the condition types that are copied to the LoadBalancer.
func copiedConditions() []string {
	return []string{contract.ConditionExists, contract.ConditionMatchesConfig}
}

// conditions returns the conditions of o by type, skipping malformed ones.
func conditions(o *unstructured.Unstructured) map[string]metav1.Condition {
	list, _, err := unstructured.NestedSlice(o.Object, "status", "conditions")
	if err != nil {
		return nil
	}
	out := map[string]metav1.Condition{}
	for _, x := range list {
		m, _ := x.(map[string]any)
		text := func(key string) string { s, _ := m[key].(string); return s }
		generation, _ := m["observedGeneration"].(int64)
		c := metav1.Condition{
			Type: text("type"), Status: metav1.ConditionStatus(text("status")), Reason: text("reason"), Message: text("message"), ObservedGeneration: generation,
		}
		if c.Type != "" && (c.Status == metav1.ConditionTrue || c.Status == metav1.ConditionFalse || c.Status == metav1.ConditionUnknown) {
			out[c.Type] = c
		}
	}
	return out
}

var reasonPattern = regexp.MustCompile(`^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$`)

// validReason returns the reason of a provider's condition, or a substitute if the API server would reject
// it in the LoadBalancer's status.
func validReason(c metav1.Condition) string {
	switch {
	case len(c.Reason) <= 256 && reasonPattern.MatchString(c.Reason):
		return c.Reason
	case c.Status == metav1.ConditionTrue:
		return contract.ReasonAsExpected
	}
	return clusterv1.ReasonProviderNotReady
}

// exists reports whether provider object o may already have an external load balancer: either
// spec.id is set or the provider reports that one exists.
func exists(o *unstructured.Unstructured) bool {
	id, _, err := unstructured.NestedString(o.Object, "spec", "id")
	return err == nil && id != "" || conditions(o)[contract.ConditionExists].Status == metav1.ConditionTrue
}

// state derives a State from the conditions and the endpoint of provider object o. The endpoint becomes the
// LoadBalancer's address only once the provider reports that the external load balancer exists.
func (k *Backend) state(ref reference, o *unstructured.Unstructured) State {
	name, all := ref.describe(o.GetNamespace()), conditions(o)
	out := State{Endpoint: endpointOf(o.Object, "spec"), cause: all[contract.ConditionDegraded]}
	out.AddressSource = " from " + name
	for _, kind := range copiedConditions() {
		if c, ok := all[kind]; ok {
			c.Reason = validReason(c)
			out.Conditions = append(out.Conditions, c)
		}
	}
	if all[contract.ConditionExists].Status == metav1.ConditionTrue {
		at := endpointOf(o.Object, "status")
		if at.Host == "" {
			at = out.Endpoint
		}
		if at.Host != "" {
			out.Addresses = []clusterv1.LoadBalancerAddress{backend.AddressOf(at.Host)}
		}
	}
	ready, hasReady := all[contract.ConditionReady]
	late, requeueAfter := k.checkObserved(ref, o, ready)
	out.RequeueAfter = requeueAfter
	switch {
	case !hasReady:
		out.Reason, out.Message = clusterv1.ReasonWaitingForProvider, fmt.Sprintf("%s has had no Ready condition since its creation at %s; check that the provider's controller is running", name, o.GetCreationTimestamp().UTC().Format(time.RFC3339))
	case ready.Status != metav1.ConditionTrue && late != "":
		out.Reason, out.Message = clusterv1.ReasonWaitingForProvider, name+" "+late
	case ready.Status != metav1.ConditionTrue:
		out.Reason, out.Message = reasonOf(ready.Reason), fmt.Sprintf("%s reports %s: %s", name, ready.Reason, strings.TrimSuffix(ready.Message, "."))
	case len(out.Addresses) == 0:
		out.Reason, out.Message = clusterv1.ReasonWaitingForProvider, name+" is ready but has no endpoint yet"
	case all[contract.ConditionMatchesConfig].Reason == contract.ReasonEndpointMismatch:
		out.Reason, out.Message = clusterv1.ReasonEndpointMismatch, fmt.Sprintf("%s reports: %s", name, strings.TrimSuffix(all[contract.ConditionMatchesConfig].Message, "."))
	}
	switch degraded := all[contract.ConditionDegraded]; {
	case late != "":
		out.Degraded = &diagnostic.Problem{Reason: clusterv1.ReasonWaitingForProvider, Message: name + " " + late}
	case degraded.Status == metav1.ConditionTrue:
		out.Degraded = &diagnostic.Problem{Reason: clusterv1.ReasonProviderDegraded, Message: fmt.Sprintf("%s reports %s: %s", name, degraded.Reason, strings.TrimSuffix(degraded.Message, "."))}
	}
	return out
}

// awaitSourceRanges marks s as not ready until the provider confirms that it has applied l's
// spec.sourceRanges. Editing that field does not change the generation of the provider object o, so o's
// Ready condition may still refer to the previous ranges.
func (s *State) awaitSourceRanges(l *clusterv1.LoadBalancer, ref reference, o *unstructured.Unstructured) {
	if s.Reason != "" || !contract.AwaitsSourceRanges(o.GetAnnotations(), l.Spec.SourceRanges) {
		return
	}
	s.Reason = clusterv1.ReasonWaitingForProvider
	s.Message = ref.describe(l.Namespace) + " has not applied spec.sourceRanges yet; check that the provider's controller is running and not paused"
}

// reasonOf maps a provider's reason to WaitingForProvider if it is transient, and to
// ProviderNotReady otherwise.
func reasonOf(providerReason string) string {
	switch providerReason {
	case contract.ReasonPending, contract.ReasonEndpointNotPropagated, contract.ReasonDeleting, contract.ReasonPaused, contract.ReasonNoLoadBalancer:
		return clusterv1.ReasonWaitingForProvider
	}
	return clusterv1.ReasonProviderNotReady
}

// checkObserved returns a message if the provider has not observed the current generation of o within
// observeTimeout. Before the timeout, it returns the remaining time. The message appears in the
// LoadBalancer's status. Without it, a provider that has stopped running would leave an old Ready condition
// that looks healthy.
func (k *Backend) checkObserved(ref reference, o *unstructured.Unstructured, ready metav1.Condition) (text string, requeueAfter time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	key := ref.describe(o.GetNamespace())
	if ready.ObservedGeneration == 0 || ready.ObservedGeneration >= o.GetGeneration() { // Some providers never set observedGeneration.
		delete(k.unobserved, key)
		return "", 0
	}
	u, ok := k.unobserved[key]
	if !ok || u.uid != o.GetUID() || u.generation != o.GetGeneration() {
		u = unobservedGeneration{o.GetUID(), o.GetGeneration(), k.Now()}
		k.unobserved[key] = u
	}
	if waited := k.Now().Sub(u.since); waited < observeTimeout {
		return "", observeTimeout - waited
	}
	return fmt.Sprintf("has observedGeneration %d but generation %d; check that the provider's controller is running", ready.ObservedGeneration, o.GetGeneration()), 0
}

func (k *Backend) forget(namespace string, ref reference) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.unobserved, ref.describe(namespace))
}
