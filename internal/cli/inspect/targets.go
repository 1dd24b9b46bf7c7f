package inspect

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Target states in a TargetGroup's status. Active targets are omitted from the status.
const (
	TargetActive    = "active"
	TargetWaiting   = "waiting"
	TargetUnhealthy = "unhealthy"
	TargetDraining  = "draining"
	TargetDrained   = "drained"
)

// TargetID identifies a target by namespace, TargetGroup UID and target UID.
type TargetID struct{ Namespace, GroupUID, TargetUID string }

// IDOf returns the ID of target i of g.
func IDOf(g *v1alpha1.TargetGroup, i int) TargetID {
	return TargetID{g.Namespace, string(g.UID), g.Spec.Targets[i].UID}
}

// TargetStatus returns the status entry for target i of g. It returns nil for active targets, which
// have no entry.
func TargetStatus(g *v1alpha1.TargetGroup, i int) *v1alpha1.TargetStatus {
	for j := range g.Status.Targets {
		if g.Status.Targets[j].UID == g.Spec.Targets[i].UID {
			return &g.Status.Targets[j]
		}
	}
	return nil
}

// IsReady reports whether t is ready. Unknown readiness counts as ready.
func IsReady(t *v1alpha1.Target) bool { return t.Ready == nil || *t.Ready }

// IsEligible reports whether target i of g receives new connections when it is healthy. It is false for a
// target that is draining, waiting, invalid or has weight 0. The drain command counts only eligible targets as
// replacements.
func IsEligible(o *Objects, g *v1alpha1.TargetGroup, i int) bool {
	if m := TargetStatus(g, i); g.IsDraining(i) || m != nil && m.State == TargetWaiting {
		return false
	}
	if w := g.Spec.Targets[i].Weight; w != nil && *w == 0 {
		return false
	}
	_, unusable := TargetProblem(o, g, i)
	return !unusable
}

// TargetProblem returns why proxies do not use target i of g, such as an address outside the Tenant's ranges. The
// second result is false if they do. The status only says whether all targets of g are accepted, so TargetProblem
// validates a single one only if it does not say so.
func TargetProblem(o *Objects, g *v1alpha1.TargetGroup, i int) (lb.Problem, bool) {
	accepted := CurrentCondition(g.Status.Conditions, v1alpha1.ConditionAccepted, g.Generation)
	isAccepted := accepted != nil && accepted.Status == metav1.ConditionTrue
	if o.IsForbidden("tenants") || isAccepted && len(g.Spec.Targets[i].Addresses) > 0 {
		return lb.Problem{}, false
	}

	tenant, a := o.TenantOf(g.Namespace), o.Admission(g.Namespace)
	alone := g.DeepCopy()
	alone.Spec.Targets = alone.Spec.Targets[i : i+1]
	if translate.CountUsableTargets(alone, tenant, a) > 0 {
		return lb.Problem{}, false
	}
	at := fmt.Sprintf("spec.targets[%d]", i)
	for _, p := range translate.ValidateTargetGroup(g, tenant, a) {
		if p.Field == at || strings.HasPrefix(p.Field, at+".") {
			return p, true
		}
	}
	return lb.Problem{Field: at + ".addresses", Reason: clusterv1.ReasonPending, Message: "the target has no address yet"}, true
}

// FindTarget returns the TargetGroup and index of the named target, or a nil group if there is
// none. If several TargetGroups contain the name, it prefers one that an agent generated from
// Nodes.
func FindTarget(o *Objects, namespace, name string) (*v1alpha1.TargetGroup, int) {
	var found *v1alpha1.TargetGroup
	at := -1
	for _, g := range o.TargetGroups {
		i := slices.IndexFunc(g.Spec.Targets, func(t v1alpha1.Target) bool { return t.Name == name })
		if g.Namespace != namespace || i < 0 {
			continue
		}
		if IsAgentNodeGroup(g) {
			return g, i
		}
		if found == nil {
			found, at = g, i
		}
	}
	return found, at
}

// IsAgentNodeGroup reports whether an agent generates g from its cluster's Nodes.
func IsAgentNodeGroup(g *v1alpha1.TargetGroup) bool {
	return v1alpha1.NamesNodes(g.Labels)
}

// SelectingLoadBalancers returns the LoadBalancers that select g, sorted by name.
func SelectingLoadBalancers(o *Objects, g *v1alpha1.TargetGroup) []*clusterv1.LoadBalancer {
	var out []*clusterv1.LoadBalancer
	for _, l := range o.LoadBalancers {
		if l.DeletionTimestamp == nil && translate.Selects(l, g) {
			out = append(out, l)
		}
	}
	slices.SortFunc(out, func(a, b *clusterv1.LoadBalancer) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// ProxyPoolsFor returns the sorted names of the proxy pools that run health checks on the targets
// of g, because they serve a LoadBalancer or a Route that selects g.
func ProxyPoolsFor(o *Objects, g *v1alpha1.TargetGroup) []string {
	var classes []*v1alpha1.LoadBalancerClass
	for _, l := range SelectingLoadBalancers(o, g) {
		_, class := o.ClassOf(l)
		classes = append(classes, class)
	}
	for _, r := range o.Routes {
		if r.DeletionTimestamp == nil && RouteUses(r, g) {
			classes = append(classes, o.RouteClass(r))
		}
	}

	var pools []string
	for _, class := range classes {
		if class != nil && class.Spec.Proxy != nil {
			pools = append(pools, class.Spec.Proxy.Pool)
		}
	}
	slices.Sort(pools)
	return slices.Compact(pools)
}
