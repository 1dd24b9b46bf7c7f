package ingress

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/node"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// nodePortDelay is the age of a Service at which its node ports are assumed to be open. kube-proxy
// syncs at most once a second by default, and creation timestamps are rounded down to a second.
const nodePortDelay = 3 * time.Second

var appProtocols = map[string]v1alpha1.BackendProtocol{
	"kubernetes.io/h2c": v1alpha1.BackendHTTP2, "grpc": v1alpha1.BackendHTTP2,
	"kubernetes.io/wss": v1alpha1.BackendHTTPS, "https": v1alpha1.BackendHTTPS,
}

// findPort returns the port that ref selects in s, which may be nil, or else the cause and fix.
func findPort(s *v1.Service, ref networkingv1.ServiceBackendPort) (_ v1.ServicePort, problem string) {
	switch {
	case s == nil:
		return v1.ServicePort{}, "the Service does not exist; create it, or correct the Ingress"
	case s.Spec.Type == v1.ServiceTypeExternalName:
		return v1.ServicePort{}, "ExternalName Services are not supported; use a Service with a selector or EndpointSlices"
	}
	for _, p := range s.Spec.Ports {
		if p.Protocol == v1.ProtocolTCP && (p.Port == ref.Number || ref.Name != "" && p.Name == ref.Name) {
			return p, ""
		}
	}
	return v1.ServicePort{}, "the Service has no such TCP port; add the port, or correct the Ingress"
}

// backend resolves a reference to a Service port. The result has no port if it cannot be used.
func (b *builder) backend(ctx context.Context, name string, ref networkingv1.IngressServiceBackend, with *settings) (v1alpha1.RouteBackend, error) {
	out := v1alpha1.RouteBackend{Name: name, ConnectTimeout: with.connectTimeout}
	s, err := syncer.Get[*v1.Service](ctx, b.Tenant, syncer.Key{Namespace: b.key.Namespace, Name: ref.Name})
	if err != nil {
		return out, err
	}
	port, problem := findPort(s, ref.Port)
	if problem != "" {
		b.problems.add(ReasonInvalidBackend, "Requests for Service %s get status 503 because %s", name, problem)
		return out, nil
	}
	out.Protocol = cmp.Or(with.protocol, appProtocols[ptr.Deref(port.AppProtocol, "")])
	if len(s.Spec.IPFamilies) > 0 {
		out.IPFamily = clusterv1.IPFamily(s.Spec.IPFamilies[0])
	}
	endpoints, err := b.endpointSlices(ctx, s)
	if err != nil {
		return out, err
	}
	ofIngress := b.targetType(kindIngress, &v1.Service{ObjectMeta: b.ingress.ObjectMeta}, b.Defaults.TargetType())
	if b.targetType(kindService, s, ofIngress) == v1alpha1.TargetTypePod {
		b.usePods(&out, s, port, endpoints)
		return out, nil
	}
	out.Selector, out.NodePort = node.Labels(), true
	if port.NodePort != 0 && s.Spec.ExternalTrafficPolicy != v1.ServiceExternalTrafficPolicyLocal {
		out.Port = port.NodePort
		b.awaitNodePort(s, out.Port)
		return out, nil
	}
	// A failure must not hold back the rest of the Route, which may restrict access.
	want := companionFor(s, port)
	b.companions.Insert(want.Name)
	companion, err := b.applyCompanion(ctx, want, b.ingress, endpoints)
	if out.Port = nodePort(companion); out.Port != 0 {
		b.awaitNodePort(companion, out.Port)
	}
	if err != nil {
		retry := syncer.ErrorRetry
		if apierrors.IsInternalError(err) || apierrors.IsForbidden(err) { // no free node port, or a quota
			retry = syncer.RejectedRetry
		}
		b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, retry)
		b.problems.add(ReasonCompanionFailed, "Service %s needs the NodePort Service %s, which cannot be written (%v); if node ports are exhausted, free some, or set the annotation %s to Pod", name, want.Name, err, v1alpha1.AnnotationTargetType)
	}
	return out, nil
}

// awaitNodePort delays an update of a Route that has backends if it adds the node port of a new
// Service. The agent may be unable to reach node ports, so it waits instead of probing.
func (b *builder) awaitNodePort(s *v1.Service, port int32) {
	if b.route == nil || len(b.route.Spec.Backends) == 0 ||
		slices.ContainsFunc(b.route.Spec.Backends, func(old v1alpha1.RouteBackend) bool { return old.NodePort && old.Port == port }) {
		return
	}
	// A longer wait means that the agent's clock is behind the API server's.
	if wait := time.Until(s.CreationTimestamp.Add(nodePortDelay)); wait <= nodePortDelay { //wallclock: skew only shortens the wait
		b.nodePortWait = max(b.nodePortWait, wait)
	}
}

func (b *builder) targetType(kind string, s *v1.Service, inherited v1alpha1.TargetType) v1alpha1.TargetType {
	chosen, invalid := service.TargetType(s, inherited, nil)
	for _, p := range invalid {
		b.problems.add(p.Reason, "The annotation %s of %s %s is invalid: %s", v1alpha1.AnnotationTargetType, kind, s.Name, p.Message)
	}
	return chosen
}

// usePods points out at the Pods behind a port of s, and adds their TargetGroups.
func (b *builder) usePods(out *v1alpha1.RouteBackend, s *v1.Service, port v1.ServicePort, endpoints []discoveryv1.EndpointSlice) {
	onePort := *s
	onePort.Spec.Ports = []v1.ServicePort{port}
	pods := service.ResolvePods(&onePort, endpoints)
	if out.Port = pods.Ports[0]; out.Port == 0 {
		b.problems.add(service.ReasonNoReadyPods, "Requests for Service %s get status 503 because no ready Pod has its target port; check the Service's selector and its Pods", out.Name)
		return
	}
	if pods.Mismatched {
		b.problems.add(service.ReasonTargetPortMismatch, "The Pods of Service %s use different target ports, and only those with port %d get requests; finish the rollout, or use NodePort targets", out.Name, out.Port)
	}
	// The name includes the port, so that one Route update switches both the port and the Pods.
	set := hashed(fmt.Sprintf("%.40s-pods", s.Name), kindIngress, b.key, out.Name, out.Port)
	out.Selector = map[string]string{v1alpha1.LabelPods: set}
	b.podSets.Insert(set)
	changes, wait := service.PodGroups(b.writer, originOf(kindIngress, b.key), set, pods.Targets, service.InPodSet(b.groups, set))
	if b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, wait); wait == 0 {
		b.set.Dependencies = append(b.set.Dependencies, changes...)
	}
	for _, g := range b.groups {
		if c := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted); g.Labels[v1alpha1.LabelPods] == set && c != nil && c.Status == metav1.ConditionFalse {
			b.problems.add(c.Reason, "Some Pods of Service %s were rejected; set the annotation %s to NodePort, or fix the cause: %s", s.Name, v1alpha1.AnnotationTargetType, c.Message)
		}
	}
}

func (r *adapter) endpointSlices(ctx context.Context, s *v1.Service) ([]discoveryv1.EndpointSlice, error) {
	list := &discoveryv1.EndpointSliceList{}
	if err := r.Tenant.List(ctx, list, client.MatchingFields{service.OwnerIndex: service.Key(s).String()}); err != nil {
		return nil, fmt.Errorf("listing EndpointSlices of Service %s: %w", service.Key(s), err)
	}
	return list.Items, nil
}

// podGroups returns the cached TargetGroups of an Ingress, sorted by name.
func (r *adapter) podGroups(ctx context.Context, key syncer.Key) ([]v1alpha1.TargetGroup, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace), client.MatchingFields{ownerIndex: key.String()}); err != nil {
		return nil, fmt.Errorf("listing TargetGroups of Ingress %s: %w", key, err)
	}
	slices.SortFunc(list.Items, func(a, b v1alpha1.TargetGroup) int { return cmp.Compare(a.Name, b.Name) })
	return list.Items, nil
}
