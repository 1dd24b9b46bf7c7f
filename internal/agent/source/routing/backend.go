package routing

import (
	"context"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/node"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/keymutex"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ReasonCompanionFailed: the agent cannot write the NodePort Service for a backend of an Ingress or
// route; free a node port, raise the quota, or use Pod targets.
const ReasonCompanionFailed = "CompanionFailed"

// nodePortDelay is the age of a Service at which its node ports are assumed to be open. kube-proxy
// syncs at most once a second by default, and creation timestamps are rounded down to a second.
const nodePortDelay = 3 * time.Second

var appProtocols = map[string]v1alpha1.BackendProtocol{
	"kubernetes.io/h2c": v1alpha1.BackendHTTP2, "grpc": v1alpha1.BackendHTTP2,
	"kubernetes.io/wss": v1alpha1.BackendHTTPS, "https": v1alpha1.BackendHTTPS,
}

// Resolver finds the targets of Service ports. It needs the EndpointSlice index of the source for
// Services, and is safe for concurrent use.
type Resolver struct {
	*syncer.Env
	writer         *syncer.Writer
	companionLocks keymutex.KeyMutex
}

// NewResolver returns a Resolver for a source that writes its TargetGroups with w.
func NewResolver(env *syncer.Env, w *syncer.Writer) *Resolver {
	return &Resolver{Env: env, writer: w, companionLocks: keymutex.NewHashed(256)}
}

// Request identifies a Service port and its user.
type Request struct {
	Service *v1.Service
	Port    v1.ServicePort
	// TargetType applies unless the Service has an annotation.
	TargetType v1alpha1.TargetType
	// Origin is the origin annotation for TargetGroups of Pods. Groups holds the existing ones.
	Origin string
	Groups []v1alpha1.TargetGroup
	// Suffix is part of the name of a companion Service. Owner is added to its owner references.
	Suffix string
	Owner  metav1.OwnerReference
}

// Targets says how proxies reach a Service port.
type Targets struct {
	// Backend has no name. Its port is 0 if it cannot be used.
	Backend v1alpha1.RouteBackend
	// Companion or PodSet names the companion Service or the set of TargetGroups in use, if any.
	Companion, PodSet string
	// Changes updates the TargetGroups.
	Changes      []syncer.Change
	RequeueAfter time.Duration
	// NodePortWait is the time until the node port of a new Service is open. The agent may be unable
	// to reach node ports, so it waits instead of probing.
	NodePortWait time.Duration
	Problems     []diag.Problem
}

func (t *Targets) problemf(reason, format string, args ...any) {
	t.Problems = append(t.Problems, *diag.Problemf(reason, format, args...))
}

// Resolve returns the targets of a Service port. It creates a companion Service if it needs a node
// port. A failure to do so is a problem in the result, so that it does not hold back other changes.
func (r *Resolver) Resolve(ctx context.Context, q Request) (t Targets, err error) {
	s := q.Service
	t.Backend.Protocol = appProtocols[ptr.Deref(q.Port.AppProtocol, "")]
	if len(s.Spec.IPFamilies) > 0 {
		t.Backend.IPFamily = clusterv1.IPFamily(s.Spec.IPFamilies[0])
	}
	endpoints, err := r.endpointSlices(ctx, s)
	if err != nil {
		return t, err
	}
	targetType, invalid := service.TargetType(s, q.TargetType, nil)
	for _, p := range invalid {
		t.problemf(p.Reason, "The annotation %s of Service %s is invalid: %s", v1alpha1.AnnotationTargetType, s.Name, p.Message)
	}
	if targetType == v1alpha1.TargetTypePod {
		r.usePods(&t, q, endpoints)
		return t, nil
	}
	t.Backend.Selector, t.Backend.NodePort = node.Labels(), true
	if q.Port.NodePort != 0 && s.Spec.ExternalTrafficPolicy != v1.ServiceExternalTrafficPolicyLocal {
		t.Backend.Port, t.NodePortWait = q.Port.NodePort, nodePortWait(s)
		return t, nil
	}
	want := companionFor(s, q.Port, q.Suffix)
	companion, err := r.applyCompanion(ctx, want, q.Owner, endpoints)
	if t.Companion, t.Backend.Port = want.Name, nodePort(companion); t.Backend.Port != 0 {
		t.NodePortWait = nodePortWait(companion)
	}
	if err != nil {
		t.RequeueAfter = syncer.ErrorRetry
		if apierrors.IsInternalError(err) || apierrors.IsForbidden(err) { // no free node port, or a quota
			t.RequeueAfter = syncer.RejectedRetry
		}
		t.problemf(ReasonCompanionFailed, "Service %s needs the NodePort Service %s, which cannot be written (%v); if node ports are exhausted, free some, or set the annotation %s to Pod", s.Name, want.Name, err, v1alpha1.AnnotationTargetType)
	}
	return t, nil
}

func nodePortWait(s *v1.Service) time.Duration {
	// A longer wait means that the agent's clock is behind the API server's.
	if wait := time.Until(s.CreationTimestamp.Add(nodePortDelay)); wait <= nodePortDelay { //wallclock: skew only shortens the wait
		return max(wait, 0)
	}
	return 0
}

// usePods points t at the Pods behind the port, and adds their TargetGroups.
func (r *Resolver) usePods(t *Targets, q Request, endpoints []discoveryv1.EndpointSlice) {
	s := *q.Service
	s.Spec.Ports = []v1.ServicePort{q.Port}
	pods := service.ResolvePods(&s, endpoints)
	if t.Backend.Port = pods.Ports[0]; t.Backend.Port == 0 {
		t.problemf(service.ReasonNoReadyPods, "Requests for Service %s get status 503 because no ready Pod has its target port; check the Service's selector and its Pods", s.Name)
		return
	}
	if pods.Mismatched {
		t.problemf(service.ReasonTargetPortMismatch, "The Pods of Service %s use different target ports, and only those with port %d get requests; finish the rollout, or use NodePort targets", s.Name, t.Backend.Port)
	}
	// The name includes the port, so that one Route update switches both the port and the Pods.
	t.PodSet = Hashed(fmt.Sprintf("%.40s-pods", s.Name), q.Origin, s.Name, q.Port.Port, q.Port.Protocol, t.Backend.Port)
	t.Backend.Selector = map[string]string{v1alpha1.LabelPods: t.PodSet}
	if t.Changes, t.RequeueAfter = service.PodGroups(r.writer, q.Origin, t.PodSet, pods.Targets, service.InPodSet(q.Groups, t.PodSet)); t.RequeueAfter > 0 {
		t.Changes = nil
	}
	for _, g := range q.Groups {
		if c := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted); g.Labels[v1alpha1.LabelPods] == t.PodSet && c != nil && c.Status == metav1.ConditionFalse {
			t.problemf(c.Reason, "Some Pods of Service %s were rejected; set the annotation %s to NodePort, or fix the cause: %s", s.Name, v1alpha1.AnnotationTargetType, c.Message)
		}
	}
}

func (r *Resolver) endpointSlices(ctx context.Context, s *v1.Service) ([]discoveryv1.EndpointSlice, error) {
	list := &discoveryv1.EndpointSliceList{}
	if err := r.Tenant.List(ctx, list, client.MatchingFields{service.OwnerIndex: service.Key(s).String()}); err != nil {
		return nil, fmt.Errorf("listing EndpointSlices of Service %s: %w", service.Key(s), err)
	}
	return list.Items, nil
}
