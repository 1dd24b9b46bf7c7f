package syncer

// After a Tenant is bound to another cluster, the hub's LoadBalancers and Routes still lead to the previous one. The
// agent takes over each of them when its own cluster can serve it, and never because of a timeout. Only a change that
// restricts access does not wait. An administrator ends the wait by giving the object this cluster's ID.

import (
	"context"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/tenancy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// The delay between two checks of a takeover grows from minTakeoverDelay to maxTakeoverDelay.
const (
	minTakeoverDelay = 200 * time.Millisecond
	maxTakeoverDelay = 5 * time.Second
)

// FromPreviousCluster reports whether the agent of another cluster wrote a hub object, which may be nil.
func (e *Env) FromPreviousCluster(o client.Object) bool {
	if !exists(o) || clusterid.Of(o) == e.ClusterID {
		return false
	}
	// After a rollback to a version without IDs, ClusterID is empty, but unchanged objects keep the ID.
	return clusterid.Of(o) != clusterid.FromUID(e.ClusterUID)
}

// markAsOwn annotates an object that is about to be written with this cluster's ID, unless it names a cluster.
func (e *Env) markAsOwn(o client.Object) {
	_, namesCluster := o.GetAnnotations()[v1alpha1.AnnotationClusterID]
	if e.ClusterID != "" && !namesCluster {
		o.SetAnnotations(labels.Merge(o.GetAnnotations(), labels.Set{v1alpha1.AnnotationClusterID: string(e.ClusterID)}))
	}
}

// Backend describes where this cluster would serve the traffic for a Service.
type Backend struct {
	// Name stands for the backend in messages, such as "Service shop/web".
	Name string
	// Selector selects the TargetGroups.
	Selector map[string]string
	Pods     PodState
	// NodePort is nil if there is none to probe.
	NodePort *NodePort
}

// HasIdleBackends reports whether the takeover of a hub object must not wait for backends that are invalid or have no
// Pods, because those fail in the previous cluster too.
func HasIdleBackends(current client.Object) bool {
	return current.GetAnnotations()[v1alpha1.AnnotationIdleBackends] == "true"
}

// WhyNotServable returns why proxies cannot send the traffic of the hub object current to b yet, or "" if they can.
// The hub must have accepted the targets, one of them must be ready, and kube-proxy must have opened the node port.
func (e *Env) WhyNotServable(ctx context.Context, current client.Object, b Backend) string {
	if len(b.Selector) == 0 || b.Pods != PodsReady {
		if HasIdleBackends(current) {
			return ""
		}
		return b.Name + " has no ready endpoint in this cluster"
	}

	groups := &v1alpha1.TargetGroupList{}
	if err := e.Hub.List(ctx, groups, client.InNamespace(e.Namespace), client.MatchingLabels(b.Selector)); err != nil {
		return fmt.Sprintf("the agent cannot list the TargetGroups: %v", err)
	}
	if why := whyNotAccepted(groups.Items); why != "" {
		return why
	}

	if !slices.ContainsFunc(groups.Items, func(g v1alpha1.TargetGroup) bool { return g.HasServingTarget() }) {
		return "the hub has no targets for " + b.Name + "; check that Nodes and Pods are ready"
	}
	if b.NodePort == nil {
		return ""
	}

	if b.NodePort.Nodes != nil && !hasTargetAmong(groups.Items, b.NodePort.Nodes) {
		return "no Node that runs a ready Pod of " + b.Name + " can be a target; check whether those Nodes are excluded from load balancers"
	}

	port := *b.NodePort
	port.MustOpen = true
	if e.NodePortWait(&port) > 0 {
		return fmt.Sprintf("node port %d of %s is not open on all Nodes; check kube-proxy, or if a firewall rejects the agent, "+
			"set the annotation %s=false on the Service", port.Port.NodePort, b.Name, v1alpha1.AnnotationProbes)
	}
	return ""
}

func hasTargetAmong(groups []v1alpha1.TargetGroup, names sets.Set[string]) bool {
	isNamed := func(t v1alpha1.Target) bool { return names.Has(t.Name) }
	return slices.ContainsFunc(groups, func(g v1alpha1.TargetGroup) bool { return slices.ContainsFunc(g.Spec.Targets, isNamed) })
}

// whyNotAccepted returns why the hub has not accepted the current targets of all groups, or "". The result does not
// depend on the order of the groups.
func whyNotAccepted(groups []v1alpha1.TargetGroup) (why string) {
	for i := range groups {
		accepted := conditions.Current(groups[i].Status.Conditions, v1alpha1.ConditionAccepted, groups[i].Generation)
		switch {
		case accepted == nil:
			why = max(why, "the hub has not accepted the targets yet")
		case accepted.Status != metav1.ConditionTrue:
			why = max(why, "the hub rejects targets: "+accepted.Message)
		}
	}
	return why
}

// Takeover describes an object that the previous cluster keeps serving.
type Takeover struct {
	Problem diagnostic.Problem
	// Routine is true while the wait is too short to warn about.
	Routine      bool
	RequeueAfter time.Duration
}

// DelayTakeover returns what to report about an object that this cluster cannot serve for the given cause, and when
// to check again.
func (e *Env) DelayTakeover(cause string) Takeover {
	waited := e.takeovers.Start(Key{}) // All waits begin when the agent starts.
	return Takeover{
		Problem:      *diagnostic.Problemf(feedback.ReasonServedByPreviousCluster, "The previous cluster still gets the traffic because %s", cause),
		Routine:      waited < ReportDelay,
		RequeueAfter: min(minTakeoverDelay+waited/8, maxTakeoverDelay),
	}
}

// RestrictsClients reports whether next refuses clients or ports that current serves.
func RestrictsClients(current, next *clusterv1.LoadBalancerSpec) bool {
	isRemoved := func(old clusterv1.Port) bool {
		return !slices.ContainsFunc(next.Ports, func(p clusterv1.Port) bool {
			return p.Port == old.Port && p.Protocol == old.Protocol && p.Mode == old.Mode
		})
	}
	return tenancy.NarrowsSources(current.SourceRanges, next.SourceRanges) || slices.ContainsFunc(current.Ports, isRemoved)
}
