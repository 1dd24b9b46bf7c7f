package explain

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Gateway diagnoses a Gateway in a tenant cluster. namespace is the Tenant's namespace in the hub.
func Gateway(o *inspect.Objects, namespace string, key types.NamespacedName) Explanation {
	e := newGatewayAPIExplanation(o, namespace, inspect.KindGateway, key)
	e.Stages = gatewayStages(o, namespace, key)
	e.conclude()
	return e
}

// ListenerSet diagnoses a ListenerSet and its Gateway. The tenant cluster must have been read.
func ListenerSet(o *inspect.Objects, namespace string, key types.NamespacedName) Explanation {
	e := newGatewayAPIExplanation(o, namespace, inspect.KindListenerSet, key)
	if len(o.ListenerSets) == 0 {
		e.Stages = append(e.Stages, unreadObjectStage(inspect.KindListenerSet, key, true))
	} else {
		set := o.ListenerSets[0]
		e.Stages = append(e.Stages, listenerSetStage(set, key))
		e.Stages = append(e.Stages, gatewayStages(o, namespace, inspect.GatewayOf(set))...)
	}
	e.conclude()
	return e
}

// gatewayStages checks a Gateway and its RoutePolicies in the tenant cluster, and then its Tenant and LoadBalancer in
// the hub. namespace is the Tenant's namespace in the hub.
func gatewayStages(o *inspect.Objects, namespace string, key types.NamespacedName) (stages []output.Stage) {
	if len(o.Gateways) == 0 {
		stages = append(stages, unreadObjectStage(inspect.KindGateway, key, o.Gateways != nil))
	} else {
		stages = append(stages, gatewayStage(o.Gateways[0], key))
		stages = append(stages, policyStages(o, targetsGateway(key))...)
	}
	if o.HubUnread != "" {
		return append(stages, unreadHubStage(o))
	}
	stages = append(stages, tenantStages(o, namespace)...)
	return append(stages, gatewayLoadBalancerStages(o, namespace, key)...)
}

// gatewayLoadBalancerStages diagnoses the LoadBalancer that the agent created in the hub for a Gateway, or reports
// that it is missing.
func gatewayLoadBalancerStages(o *inspect.Objects, namespace string, key types.NamespacedName) []output.Stage {
	origin := v1alpha1.NewOrigin(v1alpha1.OriginGateway, key)
	i := slices.IndexFunc(o.LoadBalancers, func(l *clusterv1.LoadBalancer) bool {
		return l.Namespace == namespace && v1alpha1.OriginOf(l) == origin
	})
	if i >= 0 {
		return loadBalancerStages(o, o.LoadBalancers[i])
	}

	return []output.Stage{{
		Name:    "accepted",
		State:   output.Broken,
		Message: fmt.Sprintf("hub namespace %s has no LoadBalancer for Gateway %s", namespace, key),
		Fix: "Check that the agent runs with --ingress, and that the Gateway has Fairlead's GatewayClass. " +
			describeInTenant(inspect.KindGateway, key),
	}}
}

// Layer4Route diagnoses a TCPRoute or UDPRoute, for which the tenant cluster must have been read. In the
// hub, its backends are part of the LoadBalancers of its Gateways.
func Layer4Route(o *inspect.Objects, namespace, kind string, key types.NamespacedName) Explanation {
	e := newGatewayAPIExplanation(o, namespace, kind, key)
	var gateways []types.NamespacedName
	if len(o.GatewayRoutes) == 0 {
		e.Stages = append(e.Stages, unreadObjectStage(kind, key, true))
	} else {
		e.Stages = append(e.Stages, routeParentStages(kind, o.GatewayRoutes[0], key)...)
		gateways = parentGateways(o.GatewayRoutes[0])
	}

	if o.HubUnread != "" {
		return e.withoutHub(o)
	}
	e.Stages = append(e.Stages, tenantStages(o, namespace)...)
	for _, parent := range gateways {
		e.Stages = append(e.Stages, gatewayLoadBalancerStages(o, namespace, parent)...)
	}
	e.conclude()
	return e
}

// parentGateways returns Fairlead's Gateways among the parents of r. It omits those of ListenerSets.
func parentGateways(r *inspect.GatewayRoute) (keys []types.NamespacedName) {
	for _, parent := range r.Status.Parents {
		ref := parent.ParentRef
		key := types.NamespacedName{Namespace: inspect.ParentNamespace(r, ref), Name: string(ref.Name)}
		isGateway := ptr.Deref(ref.Kind, inspect.KindGateway) == inspect.KindGateway
		if parent.ControllerName == v1alpha1.GatewayController && isGateway && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// GatewayRoute diagnoses an HTTPRoute, GRPCRoute or TLSRoute in a tenant cluster. The hub has a Route
// for each of its Gateways.
func GatewayRoute(o *inspect.Objects, namespace, kind string, key types.NamespacedName) Explanation {
	e := newGatewayAPIExplanation(o, namespace, kind, key)
	if len(o.GatewayRoutes) == 0 {
		e.Stages = append(e.Stages, unreadObjectStage(kind, key, o.GatewayRoutes != nil))
	} else {
		e.Stages = append(e.Stages, routeParentStages(kind, o.GatewayRoutes[0], key)...)
		e.Stages = append(e.Stages, policyStages(o, targetsRouteOrParent(kind, o.GatewayRoutes[0]))...)
	}
	if o.HubUnread != "" {
		return e.withoutHub(o)
	}
	e.Stages = append(e.Stages, tenantStages(o, namespace)...)

	origin := v1alpha1.NewOrigin(v1alpha1.OriginKind(kind), key)
	found := false
	for _, r := range o.Routes {
		if r.Namespace == namespace && v1alpha1.OriginOf(r) == origin {
			found = true
			e.Stages = append(e.Stages, routeStages(newRouteModel(o, r.Namespace), r, "")...)
		}
	}
	if !found {
		e.Stages = append(e.Stages, output.Stage{
			Name:    "route",
			State:   output.Broken,
			Message: fmt.Sprintf("hub namespace %s has no Route for %s %s", namespace, kind, key),
			Fix: "Check that the agent runs with --ingress, and that a Gateway accepts the " + kind + ". " +
				describeInTenant(kind, key),
		})
	}
	e.conclude()
	return e
}

func newGatewayAPIExplanation(o *inspect.Objects, namespace, kind string, key types.NamespacedName) Explanation {
	e := Explanation{Kind: kind, Subject: kind + " " + key.String(), Now: o.Now}
	if t := o.TenantOf(namespace); t != nil {
		e.Subject += " of Tenant " + t.Name
	}
	return e
}

// unreadObjectStage returns the stage for a Gateway API object that the command does not have. The stage is Broken if
// the tenant cluster was queried and lacks the object, and Skipped if it was not queried.
func unreadObjectStage(kind string, key types.NamespacedName, queried bool) output.Stage {
	s := output.Stage{Name: strings.ToLower(kind), State: output.Skipped}
	if !queried {
		s.Message = fmt.Sprintf("the %s was not inspected; pass --tenant-context to read its conditions from the tenant cluster", kind)
		return s
	}

	s.State = output.Broken
	s.Message = fmt.Sprintf("the tenant cluster has no %s %s", kind, key)
	s.Fix = fmt.Sprintf("Create the %s, or check its name with: kubectl get %s -A", kind, s.Name)
	return s
}

// gatewayStage reports the conditions of g. A failing listener is only a warning, because it does not
// affect the others.
func gatewayStage(g *gwv1.Gateway, key types.NamespacedName) output.Stage {
	s := output.Stage{
		Name:    "gateway",
		State:   output.OK,
		Message: fmt.Sprintf("GatewayClass %s, %s", g.Spec.GatewayClassName, output.Count(len(g.Spec.Listeners), "listener")),
	}
	requireConditions(&s, g.Status.Conditions, g.Generation, string(gwv1.GatewayConditionAccepted), string(gwv1.GatewayConditionProgrammed))
	warnOfIgnoredSettings(&s, g.Status.Conditions, g.Generation)

	for _, listener := range g.Status.Listeners {
		warnOfListener(&s, listener.Name, listener.Conditions, g.Generation)
	}
	if s.State.IsFailing() {
		s.Fix = describeInTenant(inspect.KindGateway, key)
	}
	return s
}

// listenerSetStage reports the conditions of a ListenerSet, which adds listeners to a Gateway. A failing listener is
// only a warning, because it does not affect the others.
func listenerSetStage(set *gwv1.ListenerSet, key types.NamespacedName) output.Stage {
	s := output.Stage{
		Name:    "listeners",
		State:   output.OK,
		Message: fmt.Sprintf("%s for Gateway %s", output.Count(len(set.Spec.Listeners), "listener"), inspect.GatewayOf(set)),
	}
	requireConditions(&s, set.Status.Conditions, set.Generation,
		string(gwv1.ListenerSetConditionAccepted), string(gwv1.ListenerSetConditionProgrammed))
	warnOfIgnoredSettings(&s, set.Status.Conditions, set.Generation)

	for _, listener := range set.Status.Listeners {
		warnOfListener(&s, listener.Name, listener.Conditions, set.Generation)
	}
	if s.State.IsFailing() {
		s.Fix = describeInTenant(inspect.KindListenerSet, key)
	}
	if s.Reason == clusterv1.ReasonPending {
		s.Fix = fmt.Sprintf("Check that Gateway %s exists, and has Fairlead's GatewayClass. %s", inspect.GatewayOf(set), s.Fix)
	}
	return s
}

func warnOfIgnoredSettings(s *output.Stage, conditions []metav1.Condition, generation int64) {
	if c := inspect.CurrentCondition(conditions, feedback.ConditionSettingsIgnored, generation); c != nil {
		warnOfCondition(s, "settings", c)
	}
}

// warnOfListener adds the first failing condition of a listener to s.
func warnOfListener(s *output.Stage, name gwv1.SectionName, conditions []metav1.Condition, generation int64) {
	kinds := []gwv1.ListenerConditionType{gwv1.ListenerConditionAccepted, gwv1.ListenerConditionResolvedRefs, gwv1.ListenerConditionProgrammed}
	for _, kind := range kinds {
		c := inspect.CurrentCondition(conditions, string(kind), generation)
		if c != nil && c.Status != metav1.ConditionTrue {
			warnOfCondition(s, "listener "+string(name), c)
			return
		}
	}
}

// routeParentStages reports, for "fairlead explain", whether each parent of a Gateway API route has accepted
// and programmed it, according to the status that the agent wrote. It ignores the parents of other controllers,
// and returns a failed stage if none remains.
func routeParentStages(kind string, r *inspect.GatewayRoute, key types.NamespacedName) (stages []output.Stage) {
	for _, parent := range r.Status.Parents {
		if parent.ControllerName != v1alpha1.GatewayController {
			continue
		}
		s := output.Stage{Name: strings.ToLower(kind), State: output.OK, Message: "accepted"}
		requireConditions(&s, parent.Conditions, r.Generation, string(gwv1.RouteConditionAccepted), feedback.ConditionProgrammed)
		s.Message = fmt.Sprintf("parent %s: %s", parent.ParentRef.Name, s.Message)

		resolved := inspect.CurrentCondition(parent.Conditions, string(gwv1.RouteConditionResolvedRefs), r.Generation)
		if resolved != nil && resolved.Status != metav1.ConditionTrue {
			warnOfCondition(&s, "references", resolved)
		}
		invalid := inspect.CurrentCondition(parent.Conditions, string(gwv1.RouteConditionPartiallyInvalid), r.Generation)
		if invalid != nil && invalid.Status == metav1.ConditionTrue {
			warnOfCondition(&s, "rules", invalid)
		}
		warnOfIgnoredSettings(&s, parent.Conditions, r.Generation)
		if s.State.IsFailing() {
			s.Fix = describeInTenant(kind, key)
		}
		stages = append(stages, s)
	}
	if len(stages) > 0 {
		return stages
	}

	return []output.Stage{{
		Name:    strings.ToLower(kind),
		State:   output.Broken,
		Message: "the agent has not reported a status for any parent",
		Fix:     "Check that spec.parentRefs names a Gateway with Fairlead's GatewayClass, and that the agent runs with --ingress.",
	}}
}

// requireConditions sets the stage s of a Gateway API object from the first of the condition types in kinds
// that is not true. A missing, outdated or pending condition makes s wait, and any other makes it broken.
func requireConditions(s *output.Stage, list []metav1.Condition, generation int64, kinds ...string) {
	for _, kind := range kinds {
		c := inspect.CurrentCondition(list, kind, generation)
		switch {
		case c == nil:
			s.State = output.Waiting
			s.Reason = clusterv1.ReasonPending
			s.Message = fmt.Sprintf("the agent has not reconciled generation %d yet", generation)
		case c.Status == metav1.ConditionTrue:
			warnOfDegradation(s, c)
			continue
		case c.Reason == clusterv1.ReasonPending:
			s.FromCondition(c, output.Waiting)
		default:
			s.FromCondition(c, output.Broken)
		}
		return
	}
}

// warnOfDegradation adds a warning to s if c, which must be true, is a Programmed condition with a message. The agent
// sets that message only if the object is served with a problem.
func warnOfDegradation(s *output.Stage, c *metav1.Condition) {
	if c.Reason != clusterv1.ReasonProgrammed || c.Message == "" {
		return
	}
	s.Evidence = append(s.Evidence, output.Evidence{State: output.Warning, Text: c.Message})
	if s.State == output.OK {
		s.State = output.Warning
	}
}

// warnOfCondition adds a condition that concerns only a part of the object to the evidence of s.
func warnOfCondition(s *output.Stage, part string, c *metav1.Condition) {
	s.Evidence = append(s.Evidence, output.Evidence{State: output.Warning, Text: part + ": " + c.Reason + ": " + c.Message})
	if s.State == output.OK {
		s.State = output.Warning
	}
}
