package clusterendpoint

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/conditions"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client reads from the cache. Reader reads directly from the API server.
	Client client.Client
	Reader client.Reader
	// Mapper finds the API version in which the API server serves a kind.
	Mapper meta.RESTMapper
	// Events records events on Clusters. It may be nil.
	Events kube.Recorder[*unstructured.Unstructured]
	// Component identifies this process in RBAC error messages. It defaults to the manager.
	Component contract.Component
	// RemoteHub gives access to the hub from a separate management cluster. It is nil if the
	// controller runs in the hub.
	RemoteHub RemoteHub
	// SourceRanges lists the CIDRs of the nodes and the management cluster. If there are any, the LoadBalancers
	// that the controller creates admit only them, and the clients that their Cluster requests.
	SourceRanges []string
}

// RemoteHub gives access to a hub outside the management cluster. It must be safe for concurrent
// use.
type RemoteHub interface {
	// VerifyStatus checks that the status of l, which the agent copied from the hub, is still
	// current. It returns "" if so, and an explanation otherwise.
	VerifyStatus(ctx context.Context, l *clusterv1.LoadBalancer) string
}

// Reconciler reconciles control plane endpoints. Each request names a Cluster.
type Reconciler struct {
	Options

	mu sync.Mutex
	// lbByCluster maps a Cluster to the name of the LoadBalancer that the Cluster refers to.
	// clustersByLB is the reverse index.
	lbByCluster  map[types.NamespacedName]string
	clustersByLB map[types.NamespacedName]map[string]bool
	// lastEvent holds the message of each Cluster's latest event, by reason.
	lastEvent map[types.NamespacedName]map[string]string
	// lastResolved holds the latest result of looking up the Services that each Cluster's
	// ClusterEndpoints refer to.
	lastResolved map[types.NamespacedName]serviceEndpoints
}

// New returns a reconciler.
func New(o Options) *Reconciler {
	o.Component = cmp.Or(o.Component, contract.Manager())
	return &Reconciler{
		Options:      o,
		lbByCluster:  map[types.NamespacedName]string{},
		clustersByLB: map[types.NamespacedName]map[string]bool{},
		lastEvent:    map[types.NamespacedName]map[string]string{},
		lastResolved: map[types.NamespacedName]serviceEndpoints{},
	}
}

// Reconcile sets the control plane endpoint of a Cluster API Cluster, which is the address of its API
// servers, from its ClusterEndpoints and LoadBalancers. rules.Decide chooses the endpoint. Reconcile gathers
// the inputs, writes the result to the Cluster and its related objects, and reports problems in conditions.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	all, err := r.listEndpoints(ctx, req.NamespacedName)
	if err != nil {
		return reconcile.Result{}, err
	}
	c, err := r.getCluster(ctx, req.NamespacedName)
	if err != nil {
		return reconcile.Result{}, err
	}
	if c == nil {
		r.forgetCluster(req.NamespacedName)
		if err := r.reportClusterNotFound(ctx, req.NamespacedName); err != nil {
			return reconcile.Result{}, err
		}
		text := fmt.Sprintf("Cluster %s not found in this namespace: create it, or delete the ClusterEndpoint.", req.Name)
		return reconcile.Result{}, r.updateEndpointStatus(ctx, all, nil, func(*clusterv1.ClusterEndpoint) []metav1.Condition {
			return []metav1.Condition{{
				Type:    clusterv1.ConditionSurfaced,
				Status:  metav1.ConditionFalse,
				Reason:  clusterv1.ReasonClusterNotFound,
				Message: text,
			}}
		})
	}
	infra, err := contract.Resolve(ctx, r.Reader, r.Mapper, c, "infrastructureRef")
	if err != nil {
		return reconcile.Result{}, err
	}
	control, err := contract.Resolve(ctx, r.Reader, r.Mapper, c, "controlPlaneRef")
	if err != nil {
		return reconcile.Result{}, err
	}
	named := targetstate.ControlPlaneLoadBalancerName(c.GetName(), c.GetAnnotations(), control.Annotations())
	r.indexLoadBalancer(req.NamespacedName, named)
	lbs, err := r.listLoadBalancers(ctx, req.NamespacedName, named, contract.Endpoint(c))
	if err != nil {
		return reconcile.Result{}, err
	}
	facts := rules.Input{
		PauseReason:  endpointPauseReason(c),
		Missing:      firstMissing(c, infra, control),
		Cluster:      contract.Endpoint(c),
		ClusterPort:  contract.EndpointPort(c),
		InUse:        true,
		ControlPlane: contract.Endpoint(control.Object),
		Kubeadm:      contract.KubeadmEndpoint(control.Object),
		InfraCluster: infra.InfraCluster(),
		LoadBalancer: lbs.primaryInput(),
	}
	if facts.PauseReason == "" {
		if all, err = r.pruneStale(ctx, c, infra, control, lbs, all); err != nil {
			return reconcile.Result{}, err
		}
	}
	resolved, err := r.resolveServices(ctx, req.NamespacedName, all, contract.Endpoint(c))
	if err != nil {
		return reconcile.Result{}, err
	}
	for i := range all {
		facts.Endpoints = append(facts.Endpoints, resolved.endpointInput(&all[i]))
	}
	if facts.PauseReason == "" {
		if err := r.ensureLoadBalancer(ctx, c, infra, control, lbs, &facts); err != nil {
			return reconcile.Result{}, err
		}
		if err := r.defaultPorts(ctx, c, control, lbs, &facts); err != nil {
			return reconcile.Result{}, err
		}
	}
	// With this annotation, a user approves replacing an endpoint that is in use. An invalid value is
	// ignored.
	if h, err := rules.Parse(c.GetAnnotations()[clusterv1.AcceptEndpointAnnotation]); err == nil {
		facts.Accepted = h
	}
	if facts.NeedsKubeconfigCheck() {
		if facts.MayHaveKubeconfig, err = r.hasKubeconfig(ctx, c); err != nil {
			return reconcile.Result{}, err
		}
	}
	plan := rules.Decide(facts)
	if hasConflict(plan) {
		if facts.InUse, err = r.inUse(ctx, c); err != nil {
			return reconcile.Result{}, err
		}
		plan = rules.Decide(facts)
	}
	var unverifiedFor time.Duration
	if plan.Cluster.IsComplete() && generatedFrom(plan) == rules.FromLoadBalancer && lbs.primary != nil {
		if err := r.verifyPrimary(ctx, lbs); err != nil {
			return reconcile.Result{}, err
		}
		if !plan.Restores {
			facts.LoadBalancer.UnverifiedReason, unverifiedFor = r.verifyAddress(ctx, lbs.primary)
			plan = rules.Decide(facts)
		}
	}
	if all, err = r.syncGenerated(ctx, c, generatedOwner(generatedFrom(plan), c, infra, control, lbs), all, plan); err != nil {
		return reconcile.Result{}, err
	}
	if plan.Cluster.IsComplete() {
		if err := r.patchEndpoint(ctx, c, plan.Cluster); err != nil {
			return reconcile.Result{}, err
		}
	}
	if facts.PauseReason == "" && lbs.rejection == "" {
		if err := r.updateLoadBalancers(ctx, lbs, plan.LoadBalancer); err != nil {
			return reconcile.Result{}, err
		}
	}
	if plan.InfraCluster.IsComplete() && infra.Writable() {
		if err := r.patchEndpoint(ctx, infra.Object, plan.InfraCluster); err != nil {
			return reconcile.Result{}, err
		}
	}
	infraCondition, requeue := r.infraSyncedCondition(infra, contract.Endpoint(c), plan)
	if (plan.Primary == "" || resolved[plan.Primary].problem != nil) && lbs.primary == nil {
		infraCondition, requeue = nil, 0 // There is no endpoint to propagate to the InfraCluster yet.
	}
	switch {
	case hasConflict(plan):
		requeue = pollInterval // The Cluster's endpoint cannot change while a kubeconfig Secret or Machine uses it, so check again later.
	case unverifiedFor > 0:
		requeue = unverifiedFor
	case facts.Missing != "" && facts.PauseReason == "" && lbs.awaitsCreationOrPublication(c):
		requeue = missingPollInterval(c)
	case lbs.primary == nil && control.Name != "" && (named != "" || !contract.Endpoint(c).IsComplete()):
		requeue = pollInterval // The control plane object is not watched, and its annotations may yet change.
	case requeue == 0 && lbs.roleUnknown:
		requeue = namePollInterval
	case requeue == 0 && lbs.primary != nil && len(r.SourceRanges) > 0:
		requeue = namePollInterval // The source ranges on the control plane object or the InfraCluster can change.
	}
	if facts.PauseReason == "" {
		r.reportBlocked(c, infra, control, lbs, plan)
	}
	current := contract.Endpoint(c)
	if err := r.updateLoadBalancerStatus(ctx, lbs, func(l *clusterv1.LoadBalancer) metav1.Condition {
		return lbs.publishedCondition(l, c, plan)
	}); err != nil {
		return reconcile.Result{}, err
	}
	if isBeingDeleted(c) && len(networkUsers(infra)) > 0 {
		requeue = referencePollInterval
		if err := r.releaseNetwork(ctx, c, infra, named); err != nil {
			return reconcile.Result{}, err
		}
	}
	return reconcile.Result{RequeueAfter: resolved.requeueAfter(requeue)},
		r.updateEndpointStatus(ctx, all, resolved, func(e *clusterv1.ClusterEndpoint) []metav1.Condition {
			out := []metav1.Condition{surfacedCondition(e, resolved, current, plan)}
			if infraCondition != nil && (e.Name == plan.Primary || endpointInput(e).Generated) {
				out = append(out, *infraCondition)
			}
			return out
		})
}

// missingPollInterval returns when to look again for an object that Cluster c refers to. Manifests arrive
// within seconds of each other, so a Cluster that has waited for long is checked less often.
func missingPollInterval(c *unstructured.Unstructured) time.Duration {
	const checksPerAge = 10
	age := time.Since(c.GetCreationTimestamp().Time)
	return min(max(referencePollInterval, age/checksPerAge), namePollInterval)
}

// reportClusterNotFound sets the ClusterNotFound reason on the control plane LoadBalancers of a
// missing Cluster.
func (r *Reconciler) reportClusterNotFound(ctx context.Context, cluster types.NamespacedName) error {
	lbs, err := r.listLoadBalancers(ctx, cluster, "", rules.HostPort{})
	if err != nil || lbs.rejection != "" {
		return err
	}
	return r.updateLoadBalancerStatus(ctx, lbs, func(*clusterv1.LoadBalancer) metav1.Condition {
		return metav1.Condition{
			Status: metav1.ConditionFalse, Reason: clusterv1.ReasonClusterNotFound,
			Message: fmt.Sprintf("Cluster %s not found in this namespace: create it, or correct spec.clusterName.", cluster.Name),
		}
	})
}

// hasConflict reports whether a ClusterEndpoint conflicts with the Cluster's existing endpoint.
func hasConflict(p rules.Plan) bool {
	return slices.ContainsFunc(p.Problems, func(x rules.Problem) bool {
		return x.Reason == rules.ReasonEndpointConflict && x.Source == ""
	})
}

func generatedFrom(p rules.Plan) rules.Source {
	if p.Generated == nil {
		return ""
	}
	return p.Generated.Source
}

// listEndpoints returns a Cluster's ClusterEndpoints sorted by name, except those being deleted.
func (r *Reconciler) listEndpoints(ctx context.Context, cluster types.NamespacedName) ([]clusterv1.ClusterEndpoint, error) {
	list := &clusterv1.ClusterEndpointList{}
	if err := r.Client.List(ctx, list, client.InNamespace(cluster.Namespace)); err != nil {
		return nil, fmt.Errorf("listing the ClusterEndpoints of Cluster %s: %w", cluster, err)
	}
	out := slices.DeleteFunc(list.Items, func(e clusterv1.ClusterEndpoint) bool {
		return e.Spec.Cluster != cluster.Name || e.DeletionTimestamp != nil
	})
	slices.SortFunc(out, func(a, b clusterv1.ClusterEndpoint) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

func endpointInput(e *clusterv1.ClusterEndpoint) rules.ClusterEndpoint {
	from, generated := e.Annotations[clusterv1.GeneratedFromAnnotation]
	return rules.ClusterEndpoint{
		Name: e.Name, HostPort: rules.HostPort{Host: e.Spec.Host, Port: e.Spec.Port}, Primary: e.Spec.Primary,
		Generated: generated, Source: rules.Source(from), Published: isSurfaced(e),
	}
}

// isSurfaced reports whether the current generation of e has been applied to its Cluster.
func isSurfaced(e *clusterv1.ClusterEndpoint) bool {
	return conditions.IsTrue(e.Status.Conditions, clusterv1.ConditionSurfaced, e.Generation)
}

// surfacedCondition returns the Surfaced condition, which says whether the Cluster uses the host
// and port of e as its endpoint.
func surfacedCondition(
	e *clusterv1.ClusterEndpoint, resolved serviceEndpoints, current rules.HostPort, p rules.Plan,
) metav1.Condition {
	input := resolved.endpointInput(e)
	out := metav1.Condition{Type: clusterv1.ConditionSurfaced, Status: metav1.ConditionFalse}
	legacy := slices.IndexFunc(p.Problems, func(x rules.Problem) bool { return x.Reason == rules.ReasonLegacyEndpoint })
	relevant := slices.DeleteFunc(slices.Clone(p.Problems), func(x rules.Problem) bool {
		return x.Source != "" ||
			x.Reason != rules.ReasonEndpointConflict && x.Reason != rules.ReasonNoPrimary && x.Reason != rules.ReasonEndpointIncomplete
	})
	switch {
	case input.Equivalent(current) && input.Generated && legacy >= 0:
		out.Status, out.Reason, out.Message = metav1.ConditionTrue, clusterv1.ReasonLegacyEndpoint, diagnostic.Sentence(p.Problems[legacy].Message)
	case input.Equivalent(current) && input.ServiceProblem == nil:
		out.Status, out.Reason, out.Message = metav1.ConditionTrue, clusterv1.ReasonSurfaced, resolved[e.Name].note
	case !input.Generated && p.Primary != "" && p.Primary != e.Name:
		out.Reason, out.Message = clusterv1.ReasonNotPrimary,
			fmt.Sprintf("The Cluster uses the primary ClusterEndpoint %s instead.", p.Primary)
	case len(relevant) > 0:
		out.Reason, out.Message = relevant[0].Reason, diagnostic.Sentence(relevant[0].Message)
	case input.ServiceProblem != nil && p.Primary == e.Name:
		out.Reason, out.Message = input.ServiceProblem.Reason, diagnostic.Sentence(input.ServiceProblem.Message)
		if current.IsComplete() {
			out.Message += fmt.Sprintf(" The Cluster keeps %s as its endpoint.", current)
		}
	case p.WaitReason != "":
		out.Reason, out.Message = clusterv1.ReasonPending, diagnostic.Sentence(p.WaitReason)
	default:
		out.Reason, out.Message = clusterv1.ReasonPending, "Waiting for the Cluster's control plane endpoint to be set."
	}
	return out
}

// updateEndpointStatus writes the resolved Service address and the conditions of each
// ClusterEndpoint. It removes conditions that no longer apply.
func (r *Reconciler) updateEndpointStatus(
	ctx context.Context, all []clusterv1.ClusterEndpoint, at serviceEndpoints,
	conditionsFor func(*clusterv1.ClusterEndpoint) []metav1.Condition,
) error {
	for i := range all {
		e := &all[i]
		cond, next := conditionsFor(e), e.DeepCopy()
		next.Status.Host, next.Status.Port = at[e.Name].Host, at[e.Name].Port
		for _, kind := range []string{clusterv1.ConditionSurfaced, clusterv1.ConditionInfraClusterSynced} {
			at := slices.IndexFunc(cond, func(c metav1.Condition) bool { return c.Type == kind })
			if at < 0 {
				meta.RemoveStatusCondition(&next.Status.Conditions, kind)
				continue
			}
			cond[at].ObservedGeneration = e.Generation
			conditions.Put(&next.Status.Conditions, cond[at])
		}
		if _, err := kube.PatchStatusWithLock(ctx, r.Client, e, next); err != nil {
			return fmt.Errorf("ClusterEndpoint %s/%s: %w", e.Namespace, e.Name, err)
		}
	}
	return nil
}
