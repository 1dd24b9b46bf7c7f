package clusterendpoint

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/contract"
	rules "fairlead.dev/fairlead/internal/capi/endpoint"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/kube"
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
	// Mapper finds the served version of a kind.
	Kinds meta.RESTMapper
	// Events records events on Clusters. It may be nil.
	Events kube.Recorder[*unstructured.Unstructured]
	// Component identifies this process in RBAC error messages. It defaults to the manager.
	Who contract.Who
	// RemoteHub is nil if the controller runs in the hub.
	Elsewhere Elsewhere
}

// RemoteHub gives access to a hub outside the management cluster. It must be safe for concurrent
// use.
type Elsewhere interface {
	// VerifyStatus checks with the hub that the local status of l is current. It returns why that
	// could not be confirmed, or "" on success.
	Unsure(ctx context.Context, l *clusterv1.LoadBalancer) string
}

// Reconciler reconciles control plane endpoints. Each request names a Cluster.
type Reconciler struct {
	Options

	mu sync.Mutex
	// lbByCluster maps a Cluster to the LoadBalancer that it names. clustersByLB is the reverse
	// index.
	named  map[types.NamespacedName]string
	naming map[types.NamespacedName]map[string]bool
	// lastEvent holds the message of each Cluster's latest event.
	told map[types.NamespacedName]string
	// lastResolved holds each Cluster's resolved Service references from its last reconcile.
	reached map[types.NamespacedName]services
}

// New returns a reconciler.
func New(o Options) *Reconciler {
	o.Who = cmp.Or(o.Who, contract.Manager())
	return &Reconciler{Options: o, named: map[types.NamespacedName]string{}, naming: map[types.NamespacedName]map[string]bool{}, told: map[types.NamespacedName]string{}, reached: map[types.NamespacedName]services{}}
}

// Reconcile syncs a Cluster's endpoint with its ClusterEndpoints and LoadBalancers.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	all, err := r.endpoints(ctx, req.NamespacedName)
	if err != nil {
		return reconcile.Result{}, err
	}
	c, err := r.cluster(ctx, req.NamespacedName)
	if err != nil {
		return reconcile.Result{}, err
	}
	if c == nil {
		r.gone(req.NamespacedName)
		if err := r.orphans(ctx, req.NamespacedName); err != nil {
			return reconcile.Result{}, err
		}
		text := fmt.Sprintf("Cluster %s not found in this namespace: create it, or delete the ClusterEndpoint.", req.Name)
		return reconcile.Result{}, r.say(ctx, all, nil, func(*clusterv1.ClusterEndpoint) []metav1.Condition {
			return []metav1.Condition{{Type: clusterv1.ConditionSurfaced, Status: metav1.ConditionFalse, Reason: clusterv1.ReasonClusterNotFound, Message: text}}
		})
	}
	infra, err := contract.Resolve(ctx, r.Reader, r.Kinds, c, "infrastructureRef")
	if err != nil {
		return reconcile.Result{}, err
	}
	control, err := contract.Resolve(ctx, r.Reader, r.Kinds, c, "controlPlaneRef")
	if err != nil {
		return reconcile.Result{}, err
	}
	named := lifecycle.NamedBy(c.GetName(), c.GetAnnotations(), control.Annotations())
	r.remember(req.NamespacedName, named)
	front, err := r.fronts(ctx, req.NamespacedName, named, contract.Endpoint(c))
	if err != nil {
		return reconcile.Result{}, err
	}
	facts := rules.Facts{
		Still: still(c), Cluster: contract.Endpoint(c), InUse: true,
		ControlPlane: contract.Endpoint(control.Object), InfraCluster: infra.InfraCluster(), LoadBalancer: front.fact(),
	}
	if facts.Still == "" {
		if all, err = r.forget(ctx, c, infra, control, front, all); err != nil {
			return reconcile.Result{}, err
		}
		if err := r.make(ctx, c, named, front, ofLoadBalancer(all)); err != nil {
			return reconcile.Result{}, err
		}
	}
	at, err := r.services(ctx, req.NamespacedName, all, contract.Endpoint(c))
	if err != nil {
		return reconcile.Result{}, err
	}
	for i := range all {
		facts.Endpoints = append(facts.Endpoints, at.read(&all[i]))
	}
	// An invalid annotation is ignored. The condition keeps showing the value to set.
	if h, err := rules.Parse(c.GetAnnotations()[clusterv1.AcceptEndpointAnnotation]); err == nil {
		facts.Accepted = h
	}
	if facts.Doubts() {
		if facts.Kubeconfig, err = r.kubeconfig(ctx, c); err != nil {
			return reconcile.Result{}, err
		}
	}
	plan := rules.Decide(facts)
	if conflicts(plan) {
		if facts.InUse, err = r.inUse(ctx, c); err != nil {
			return reconcile.Result{}, err
		}
		plan = rules.Decide(facts)
	}
	unsure := false
	if plan.Cluster.Whole() && generatedFrom(plan) == rules.FromLoadBalancer && front.primary != nil {
		if err := r.confirm(ctx, front); err != nil {
			return reconcile.Result{}, err
		}
		if r.Elsewhere != nil && !plan.Restores {
			facts.LoadBalancer.Unsure = r.Elsewhere.Unsure(ctx, front.primary)
			unsure = facts.LoadBalancer.Unsure != ""
			plan = rules.Decide(facts)
		}
	}
	if all, err = r.mirror(ctx, c, owner(generatedFrom(plan), c, infra, control, front), all, plan); err != nil {
		return reconcile.Result{}, err
	}
	if plan.Cluster.Whole() {
		if err := r.surface(ctx, c, plan.Cluster); err != nil {
			return reconcile.Result{}, err
		}
	}
	if facts.Still == "" && front.refused == "" {
		if err := r.tellFronts(ctx, front, plan.LoadBalancer); err != nil {
			return reconcile.Result{}, err
		}
	}
	if plan.InfraCluster.Whole() && infra.Writable() {
		if err := r.surface(ctx, infra.Object, plan.InfraCluster); err != nil {
			return reconcile.Result{}, err
		}
	}
	told, again := r.judgeTold(infra, contract.Endpoint(c), plan)
	if (plan.Primary == "" || at[plan.Primary].lacks != nil) && front.primary == nil {
		told, again = nil, 0 // There is no endpoint to propagate to the InfraCluster yet.
	}
	switch {
	case conflicts(plan):
		again = lookAgain // The kubeconfig Secret and Machines that block the change are not watched.
	case unsure:
		again = askAgain
	case again == 0 && front.unsaid:
		again = lookForNames
	}
	now := contract.Endpoint(c)
	if err := r.sayFronts(ctx, front, func(l *clusterv1.LoadBalancer) metav1.Condition { return front.published(l, now, plan) }); err != nil {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: at.again(again)}, r.say(ctx, all, at, func(e *clusterv1.ClusterEndpoint) []metav1.Condition {
		out := []metav1.Condition{judge(e, at, now, plan)}
		if told != nil && (e.Name == plan.Primary || read(e).Generated) {
			out = append(out, *told)
		}
		return out
	})
}

// reportClusterNotFound sets the ClusterNotFound reason on the control plane LoadBalancers of a
// missing Cluster.
func (r *Reconciler) orphans(ctx context.Context, cluster types.NamespacedName) error {
	front, err := r.fronts(ctx, cluster, "", rules.HostPort{})
	if err != nil || front.refused != "" {
		return err
	}
	return r.sayFronts(ctx, front, func(*clusterv1.LoadBalancer) metav1.Condition {
		return metav1.Condition{
			Status: metav1.ConditionFalse, Reason: clusterv1.ReasonClusterNotFound,
			Message: fmt.Sprintf("Cluster %s not found in this namespace: create it, or correct spec.clusterName.", cluster.Name),
		}
	})
}

// hasConflict reports whether a ClusterEndpoint conflicts with the Cluster's existing endpoint.
func conflicts(p rules.Plan) bool {
	return slices.ContainsFunc(p.Problems, func(x rules.Problem) bool { return x.Reason == rules.ReasonEndpointConflict && x.Of == "" })
}

// generatedFrom returns the source of the planned generated ClusterEndpoint, or "" if none is
// planned.
func generatedFrom(p rules.Plan) rules.Source {
	if p.Generated == nil {
		return ""
	}
	return p.Generated.Source
}

// listEndpoints returns a Cluster's ClusterEndpoints sorted by name, except those being deleted.
func (r *Reconciler) endpoints(ctx context.Context, cluster types.NamespacedName) ([]clusterv1.ClusterEndpoint, error) {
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

func read(e *clusterv1.ClusterEndpoint) rules.ClusterEndpoint {
	from, generated := e.Annotations[clusterv1.GeneratedFromAnnotation]
	return rules.ClusterEndpoint{
		Name: e.Name, HostPort: rules.HostPort{Host: e.Spec.Host, Port: e.Spec.Port}, Primary: e.Spec.Primary,
		Generated: generated, Source: rules.Source(from), Surfaced: surfaced(e),
	}
}

// isSurfaced reports whether the current generation of e has been applied to its Cluster.
func surfaced(e *clusterv1.ClusterEndpoint) bool {
	c := meta.FindStatusCondition(e.Status.Conditions, clusterv1.ConditionSurfaced)
	return c != nil && c.Status == metav1.ConditionTrue && c.ObservedGeneration == e.Generation
}

// surfacedCondition returns the Surfaced condition of e, given the Cluster's current endpoint.
func judge(e *clusterv1.ClusterEndpoint, at services, now rules.HostPort, p rules.Plan) metav1.Condition {
	of := at.read(e)
	out := metav1.Condition{Type: clusterv1.ConditionSurfaced, Status: metav1.ConditionFalse}
	legacy := slices.IndexFunc(p.Problems, func(x rules.Problem) bool { return x.Reason == rules.ReasonLegacyEndpoint })
	mine := slices.DeleteFunc(slices.Clone(p.Problems), func(x rules.Problem) bool {
		return x.Of != "" || x.Reason != rules.ReasonEndpointConflict && x.Reason != rules.ReasonNoPrimary && x.Reason != rules.ReasonEndpointIncomplete
	})
	switch {
	case of.Same(now) && of.Generated && legacy >= 0:
		out.Status, out.Reason, out.Message = metav1.ConditionTrue, clusterv1.ReasonLegacyEndpoint, diag.Sentence(p.Problems[legacy].Message)
	case of.Same(now) && of.Lacks == nil:
		out.Status, out.Reason, out.Message = metav1.ConditionTrue, clusterv1.ReasonSurfaced, at[e.Name].note
	case !of.Generated && p.Primary != "" && p.Primary != e.Name:
		out.Reason, out.Message = clusterv1.ReasonNotPrimary, fmt.Sprintf("The Cluster uses the primary ClusterEndpoint %s instead.", p.Primary)
	case len(mine) > 0:
		out.Reason, out.Message = mine[0].Reason, diag.Sentence(mine[0].Message)
	case of.Lacks != nil && p.Primary == e.Name:
		out.Reason, out.Message = of.Lacks.Reason, diag.Sentence(of.Lacks.Message)
		if now.Whole() {
			out.Message += fmt.Sprintf(" The Cluster keeps %s as its endpoint.", now)
		}
	case p.Waits != "":
		out.Reason, out.Message = clusterv1.ReasonPending, diag.Sentence(p.Waits)
	default:
		out.Reason, out.Message = clusterv1.ReasonPending, "Waiting for the Cluster's control plane endpoint to be set."
	}
	return out
}

// updateEndpointStatus writes the resolved Service address and the conditions of each
// ClusterEndpoint. It removes conditions that no longer apply.
func (r *Reconciler) say(ctx context.Context, all []clusterv1.ClusterEndpoint, at services, of func(*clusterv1.ClusterEndpoint) []metav1.Condition) error {
	for i := range all {
		e := &all[i]
		said, next := of(e), e.DeepCopy()
		next.Status.Host, next.Status.Port = at[e.Name].Host, at[e.Name].Port
		for _, kind := range []string{clusterv1.ConditionSurfaced, clusterv1.ConditionInfraClusterSynced} {
			at := slices.IndexFunc(said, func(c metav1.Condition) bool { return c.Type == kind })
			if at < 0 {
				meta.RemoveStatusCondition(&next.Status.Conditions, kind)
				continue
			}
			said[at].ObservedGeneration = e.Generation
			meta.SetStatusCondition(&next.Status.Conditions, said[at])
		}
		if _, err := kube.PatchStatusAsRead(ctx, r.Client, e, next); err != nil {
			return fmt.Errorf("ClusterEndpoint %s/%s: %w", e.Namespace, e.Name, err)
		}
	}
	return nil
}
