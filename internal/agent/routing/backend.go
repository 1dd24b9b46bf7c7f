package routing

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"fairlead.dev/fairlead/internal/model/translate"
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

// Resolver finds the targets of Service ports. It needs the EndpointSlice index of the source for
// Services, and is safe for concurrent use.
type Resolver struct {
	*syncer.Env
	writer         *syncer.Writer
	companionLocks keymutex.KeyMutex
	hosts          *hostCache
	networks       networkCache
	// copyAges measures how long the hub has had each RouteCertificate that replaces an equal one.
	copyAges syncer.Timers
}

// NewResolver returns a Resolver for a source that writes its TargetGroups with w.
func NewResolver(env *syncer.Env, w *syncer.Writer) *Resolver {
	return &Resolver{Env: env, writer: w, companionLocks: keymutex.NewHashed(256), hosts: newHostCache(env.LookupIP)}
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
	// config/rbac/tenant/agent-policy.yaml lists the allowed suffixes.
	Suffix string
	Owner  metav1.OwnerReference
	// User, if set, is recorded in the companion, for an object that cannot own it from another namespace.
	User syncer.Key
	// Purpose separates the TargetGroups of several requests with the same Origin and Service name.
	Purpose string
}

// Targets says how proxies reach a Service port.
type Targets struct {
	// Name stands for the Service or host in messages.
	Name string
	// Backend has no name. Its port is 0 if it cannot be used.
	Backend v1alpha1.RouteBackend
	// Companion or PodSet names the companion Service or the set of TargetGroups in use, if any.
	Companion, PodSet string
	// Changes updates the TargetGroups.
	Changes      []syncer.Change
	RequeueAfter time.Duration
	// NodePort is nil unless Backend uses a node port.
	NodePort *syncer.NodePort
	Pods     syncer.PodState
	Problems []diagnostic.Problem
}

// Readiness returns what syncer.Env.WhyNotServable needs to know about t.
func (t *Targets) Readiness() syncer.Backend {
	backend := syncer.Backend{Name: t.Name, Selector: t.Backend.Selector, Pods: t.Pods, NodePort: t.NodePort}
	if t.Backend.NodePort && t.Backend.Port == 0 {
		backend.Selector = nil // The companion could not be created.
	}
	return backend
}

func (t *Targets) problemf(reason, format string, args ...any) {
	t.Problems = append(t.Problems, *diagnostic.Problemf(reason, format, args...))
}

// Resolve returns how the proxies reach a Service port that is the backend of an Ingress or route: through its Pods
// or a node port. If the Service has no usable node port, Resolve creates a companion, which is a NodePort Service
// with the same endpoints. A failure to do so is a problem in the result, so that it does not hold back other
// changes.
func (r *Resolver) Resolve(ctx context.Context, request Request) (targets Targets, err error) {
	s := request.Service
	targets.Name = "Service " + client.ObjectKeyFromObject(s).String()
	targets.Backend.Protocol = protocolOf(request.Port)
	targets.Backend.SkipProbes = translate.ProbesDisabled(s)
	if len(s.Spec.IPFamilies) > 0 {
		targets.Backend.IPFamily = clusterv1.IPFamily(s.Spec.IPFamilies[0])
	}
	endpoints, err := podtargets.SlicesOf(ctx, r.Tenant, s)
	if err != nil {
		return targets, err
	}

	targetType, invalid := targettype.Of(s, request.TargetType, nil)
	for _, p := range invalid {
		targets.problemf(p.Reason, "The annotation %s of Service %s is invalid: %s", v1alpha1.AnnotationTargetType, s.Name, p.Message)
	}
	toVerify := endpoints
	if targetType != v1alpha1.TargetTypePod {
		toVerify = podtargets.CustomSlices(s, endpoints)
	}
	verified, err := podtargets.VerifyEndpoints(ctx, r.Env, s, toVerify)
	if err != nil {
		return targets, err
	}
	if len(verified.Refused) > 0 {
		targets.problemf(feedback.ReasonEndpointNotAllowed, "Some endpoints of Service %s get no requests because %s",
			s.Name, verified.Explain(s))
	}

	if targetType == v1alpha1.TargetTypePod {
		targets.Pods = PodState(s, verified.Slices)
		r.usePods(ctx, &targets, request, verified.Slices)
		return targets, nil
	}

	targets.Pods = PodState(s, slices.Concat(podtargets.SelectorSlices(s, endpoints), verified.Slices))
	targets.Backend.Selector = nodetargets.Labels(r.ClusterID)
	targets.Backend.NodePort = true
	// The Service's own node port would also forward to refused endpoints.
	if request.Port.NodePort == 0 || prefersSomePods(s) || len(verified.Refused) > 0 {
		companion := r.useCompanion(ctx, &targets, request, verified.Slices)
		if len(s.Spec.Selector) == 0 {
			endpoints = verified.Slices // The companion has no others.
		}
		if targets.Backend.Port != 0 {
			targets.NodePort = podtargets.NewNodePort(companion, companion.Spec.Ports[0], endpoints)
		}
		err := r.verifyCompanion(ctx, &targets, request)
		return targets, err
	}
	targets.Backend.Port = request.Port.NodePort
	targets.NodePort = podtargets.NewNodePort(s, request.Port, endpoints)
	return targets, nil
}

// prefersSomePods reports whether the node ports of s do not spread connections over all of its Pods. The settings that
// cause this are meant for other clients. Each proxy uses only a few Nodes and has one address, so most Pods would get
// no requests.
func prefersSomePods(s *v1.Service) bool {
	topology := cmp.Or(s.Annotations[v1.DeprecatedAnnotationTopologyAwareHints], s.Annotations[v1.AnnotationTopologyMode])
	return s.Spec.ExternalTrafficPolicy == v1.ServiceExternalTrafficPolicyLocal ||
		s.Spec.SessionAffinity == v1.ServiceAffinityClientIP ||
		s.Spec.TrafficDistribution != nil ||
		strings.EqualFold(topology, "auto")
}

// PodState returns the state of the Pods in the EndpointSlices that proxies may use.
func PodState(s *v1.Service, usable []discoveryv1.EndpointSlice) syncer.PodState {
	if len(usable) == 0 && len(s.Spec.Selector) == 0 {
		return syncer.PodsMissing // Kubernetes writes no EndpointSlice for such a Service.
	}
	return podtargets.PodStateOf(usable)
}

// protocolOf returns the protocol that a port's appProtocol selects, or "" for the default.
func protocolOf(port v1.ServicePort) v1alpha1.BackendProtocol {
	switch ptr.Deref(port.AppProtocol, "") {
	case "kubernetes.io/h2c", "grpc":
		return v1alpha1.BackendHTTP2
	case "kubernetes.io/wss", "https":
		return v1alpha1.BackendHTTPS
	}
	return ""
}

// useCompanion serves a backend without a usable node port: it writes a companion, which is a NodePort Service with
// the same endpoints, and points targets at its node port. If the companion cannot be updated, its existing node port
// stays in use. It returns the companion, which may be nil.
func (r *Resolver) useCompanion(
	ctx context.Context, targets *Targets, request Request, endpoints []discoveryv1.EndpointSlice,
) *v1.Service {
	want := companionFor(request.Service, request.Port, request.Suffix)
	if request.User.Name != "" {
		want.Annotations = map[string]string{userAnnotation(request.User): request.User.String()}
	}
	companion, err := r.applyCompanion(ctx, want, request.Owner)
	if err == nil {
		err = r.copySlices(ctx, companion, endpoints)
	}

	targets.Companion = want.Name
	targets.Backend.Port = nodePort(companion)
	if err == nil {
		return companion
	}

	targets.RequeueAfter = syncer.ErrorRetry
	if apierrors.IsInternalError(err) || apierrors.IsForbidden(err) { // no free node port, or a quota
		targets.RequeueAfter = syncer.RejectedRetry
	}
	targets.problemf(ReasonCompanionFailed, "Service %s needs the NodePort Service %s, which cannot be written (%v); "+
		"if node ports are exhausted, free some, or set the annotation %s to Pod",
		request.Service.Name, want.Name, err, v1alpha1.AnnotationTargetType)
	return companion
}

// verifyCompanion checks the EndpointSlices that others have added to a companion, the NodePort Service that
// the agent creates for a backend. If one has an endpoint that the namespace may not use, it makes the backend
// unusable, because kube-proxy would forward to that endpoint.
func (r *Resolver) verifyCompanion(ctx context.Context, targets *Targets, request Request) error {
	companion := companionFor(request.Service, request.Port, request.Suffix)
	endpoints, err := podtargets.SlicesOf(ctx, r.Tenant, companion)
	if err != nil {
		return err
	}

	// copySlices corrects or deletes the slices that are labeled as the agent's.
	foreign := slices.DeleteFunc(podtargets.CustomSlices(companion, endpoints), func(slice discoveryv1.EndpointSlice) bool {
		return slice.Labels[discoveryv1.LabelManagedBy] == sliceManager
	})
	verified, err := podtargets.VerifyEndpoints(ctx, r.Env, companion, foreign)
	if err != nil || len(verified.Refused) == 0 {
		return err
	}

	targets.Backend.Port = 0
	targets.NodePort = nil
	targets.Pods = syncer.PodsMissing
	targets.problemf(feedback.ReasonEndpointNotAllowed, "Service %s gets no requests through the NodePort Service %s because %s",
		request.Service.Name, companion.Name, verified.Explain(companion))
	return nil
}

// usePods configures a backend whose Pods the proxies reach without a node port. It points targets at the Pods
// behind the Service port, and adds the changes to their TargetGroups, which the caller writes to the hub.
func (r *Resolver) usePods(ctx context.Context, targets *Targets, request Request, endpoints []discoveryv1.EndpointSlice) {
	s := *request.Service
	s.Spec.Ports = []v1.ServicePort{request.Port}
	pods := podtargets.Resolve(&s, endpoints)
	podPort := pods.Ports[0]
	if podPort == 0 {
		targets.Pods = syncer.PodsMissing
		targets.problemf(feedback.ReasonNoReadyPods, "Requests for Service %s get status 503 because no ready Pod has its target port; "+
			"check the Service's selector and its Pods", s.Name)
		return
	}
	if pods.Mismatched {
		targets.problemf(feedback.ReasonTargetPortMismatch, "The Pods of Service %s use different target ports, "+
			"and only those with port %d get requests; finish the rollout, or use NodePort targets", s.Name, podPort)
	}

	// The name includes the port, so that one Route update switches both the port and the Pods.
	podSet := hubname.Hashed(hubname.PodSetPrefix(r.ClusterID, s.Name), request.Origin+request.Purpose,
		s.Name, request.Port.Port, request.Port.Protocol, podPort)
	targets.PodSet = podSet
	targets.Backend.Port = podPort
	targets.Backend.Selector = map[string]string{v1alpha1.LabelPods: podSet}

	groups := podtargets.InSet(request.Groups, podSet)
	changes, wait, problem := podtargets.Groups(ctx, r.Env, r.writer, syncer.TargetSet{
		Origin:    request.Origin,
		Name:      podSet,
		Namespace: s.Namespace,
		Targets:   pods.Targets,
		Ports:     []syncer.TargetPort{{Protocol: request.Port.Protocol, Number: podPort}},
	}, groups)
	if problem != nil {
		targets.problemf(problem.Reason, "Some endpoints of Service %s get no requests because %s", s.Name, problem.Message)
	}
	if wait > 0 {
		targets.RequeueAfter = wait
	} else {
		targets.Changes = changes
	}
	targets.reportRejectedGroups(request)
}

// reportRejectedGroups adds a problem for each TargetGroup in t.PodSet that the hub has not accepted.
func (t *Targets) reportRejectedGroups(request Request) {
	for _, group := range request.Groups {
		accepted := meta.FindStatusCondition(group.Status.Conditions, v1alpha1.ConditionAccepted)
		if group.Labels[v1alpha1.LabelPods] != t.PodSet || accepted == nil || accepted.Status != metav1.ConditionFalse {
			continue
		}
		t.problemf(accepted.Reason, "Some Pods of Service %s were rejected; %s: %s",
			request.Service.Name, podtargets.RejectionRemedy(&group), accepted.Message)
	}
}
