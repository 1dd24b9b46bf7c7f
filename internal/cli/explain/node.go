package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	corev1 "k8s.io/api/core/v1"
)

// Node reports whether a tenant cluster's Node receives connections. namespace is the
// Tenant's namespace in the hub.
func Node(o *inspect.Objects, namespace, name string) Explanation {
	e := Explanation{Kind: kindNode, Subject: "Node " + name, Now: o.Now}
	if t := o.TenantOf(namespace); t != nil {
		e.Subject += " of Tenant " + t.Name
	}
	n := findNode(o, name)
	if n != nil && nodetargets.UsesControlPlane(o.TenantOf(namespace)) {
		n = nodetargets.IncludeControlPlane(n)
	}
	if o.HubUnread != "" {
		return e.withoutHub(o, nodeStage(o, name, n))
	}
	e.Stages = append(e.Stages, nodeStage(o, name, n))
	e.Stages = append(e.Stages, tenantStages(o, namespace)...)
	g, i := inspect.FindTarget(o, namespace, name)
	e.Stages = append(e.Stages, targetStage(o, namespace, name, n, g, i))
	if g == nil {
		e.Stages = append(e.Stages, skippedStages("checks", "used by")...)
	} else {
		if g.IsDraining(i) {
			e.Stages = append(e.Stages, drainStage(o, n, g, i))
		}
		e.Stages = append(e.Stages, checksStage(o, g, i), usedByStage(o, g))
	}
	e.conclude()
	return e
}

func findNode(o *inspect.Objects, name string) *corev1.Node {
	i := slices.IndexFunc(o.Nodes, func(n *corev1.Node) bool { return n.Name == name })
	if i < 0 {
		return nil
	}
	return o.Nodes[i]
}

// nodeStage is the first step of "explain node". It checks whether the Node in the tenant cluster qualifies as
// a target, using the agent's rules. n is nil if the Node does not exist or that cluster was not read.
func nodeStage(o *inspect.Objects, name string, n *corev1.Node) output.Stage {
	r := output.Stage{Name: "node", State: output.Broken}
	switch {
	case o.Nodes == nil:
		r.State, r.Message = output.Skipped, "the Node was not inspected; pass --tenant-context to read it from the tenant cluster"
		return r
	case n == nil:
		r.Message, r.Fix = "the tenant cluster has no Node "+name, "List Nodes with: kubectl get nodes"
		return r
	}
	t, reason := nodetargets.Target(n)
	if reason != "" {
		r.Message = "the Node is not a target: " + reason
		r.Fix = "If the Node is excluded by label, run kubectl label node " + name + " " + corev1.LabelNodeExcludeBalancers + "-. If it has no address, check the kubelet or cloud provider."
		if n.DeletionTimestamp != nil {
			r.Reason, r.Since, r.Fix = clusterv1.ReasonDeleting, n.DeletionTimestamp, "No action is needed if the deletion is intended."
		}
		return r
	}
	r.State, r.Message = output.OK, "the Node has addresses "+strings.Join(t.Addresses, ", ")
	if t.Zone != "" {
		r.Message += ", zone " + t.Zone
	}
	i := slices.IndexFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == corev1.NodeReady })
	switch {
	case i < 0:
		r.State, r.Evidence = output.Warning, []output.Evidence{{State: output.Warning, Text: "the Node has no Ready condition"}}
	case n.Status.Conditions[i].Status != corev1.ConditionTrue:
		c := n.Status.Conditions[i]
		// This is only a warning, because proxies route by their own health checks, not by Node
		// readiness.
		r.State = output.Warning
		r.Evidence = []output.Evidence{{State: output.Warning, Text: strings.TrimSuffix(fmt.Sprintf("Ready is %s: %s: %s", c.Status, c.Reason, c.Message), ": "), Since: &c.LastTransitionTime}}
	}
	if n.Spec.Unschedulable {
		r.Evidence = append(r.Evidence, output.Evidence{State: output.OK, Text: "the Node is cordoned, which does not affect load balancing"})
	}
	return r
}

// targetStage checks, for "explain node", that the agent has synced the Node to the hub as a valid and current
// target, which is entry i of g. g is nil if the hub has no such target, and n is nil if the Node was not read
// from the tenant cluster.
func targetStage(o *inspect.Objects, namespace, name string, n *corev1.Node, g *v1alpha1.TargetGroup, i int) output.Stage {
	r := output.Stage{Name: "target", State: output.Broken}
	if inspect.HasTunnel(o.TenantOf(namespace)) && (g == nil || g.Spec.Targets[i].TunneledAddress != "") {
		r.Message = "Nodes are not targets, because the tunnel leads directly to Pods"
		r.Fix = "No action is needed. To see the Pods that get traffic, run: fairlead explain service NAME"
		return r
	}
	if g == nil {
		r.Reason, r.Message = clusterv1.ReasonNoTargets, fmt.Sprintf("no TargetGroup in namespace %s has a target named %s", namespace, name)
		r.Fix = "Run kubectl get nodes in the tenant cluster. If the Node is Ready and has an address, check the agent's logs."
		if n != nil {
			if t, why := nodetargets.Target(n); why == "" && !*t.Ready {
				r.Message, r.Fix = "the Node is NotReady, and gets traffic only after it has been Ready once", "Find the cause with: kubectl describe node "+name
			}
		}
		return r
	}
	t := &g.Spec.Targets[i]
	r.State, r.Message = output.OK, fmt.Sprintf("the Node is in TargetGroup %s/%s with address %s", g.Namespace, g.Name, strings.Join(t.Addresses, ", "))
	if p, rejected := inspect.TargetProblem(o, g, i); rejected {
		r.State, r.Reason, r.Message = output.Broken, p.Reason, p.Field+": "+p.Message
		return r
	}
	if n != nil && inspect.IsAgentNodeGroup(g) {
		desired, reason := nodetargets.Target(n)
		switch {
		case reason != "":
		case desired.UID != t.UID:
			r.State, r.Reason, r.Message = output.Waiting, clusterv1.ReasonPending, r.Message+": the Node was recreated; waiting for the agent to sync it"
		case !slices.Equal(desired.Addresses, t.Addresses) && !slices.Equal(nodetargets.Addresses(n, corev1.NodeExternalIP), t.Addresses):
			r.State, r.Reason, r.Message = output.Waiting, clusterv1.ReasonPending, r.Message+": waiting for the agent to sync the Node's addresses"
		case desired.State != t.State && !(desired.State == v1alpha1.TargetServing && t.State == ""):
			r.State, r.Reason, r.Message = output.Waiting, clusterv1.ReasonPending, r.Message+": waiting for the agent to set the state to "+string(desired.State)
		}
	}
	if until, ok := retainedUntil(g); ok && r.State == output.OK {
		r.State, r.Reason = output.Warning, feedback.ReasonNodesMissing
		r.Message += fmt.Sprintf("; most of the cluster's Nodes disappeared, possibly by accident, so the missing Nodes are retained as targets until %s", until)
	}
	return r
}

// drainStage reports why a target is draining and which proxies still have connections to it.
func drainStage(o *inspect.Objects, n *corev1.Node, g *v1alpha1.TargetGroup, i int) output.Stage {
	r := output.Stage{Name: "drain", State: output.Waiting, Message: "a drain was requested"}
	_, group := g.Annotations[clusterv1.DisabledAnnotation]
	target := diagnostic.Argument(g.Spec.Targets[i].Name, "NAME")
	switch {
	case group:
		r.Message = fmt.Sprintf("TargetGroup %s/%s has the annotation %s", g.Namespace, g.Name, clusterv1.DisabledAnnotation)
		r.Fix = fmt.Sprintf("To undo the drain, run: fairlead drain target %s -n %s --undo", g.Name, g.Namespace)
	case g.DeletionTimestamp != nil:
		r.Message, r.Fix = fmt.Sprintf("TargetGroup %s/%s is being deleted", g.Namespace, g.Name), "No action is needed if the deletion is intended."
	case !inspect.IsAgentNodeGroup(g):
		r.Message = "the TargetGroup sets the target's state to Draining"
		r.Fix = fmt.Sprintf("To undo the drain, run: fairlead drain target %s %s -n %s --undo", g.Name, target, g.Namespace)
	default:
		r.Fix = fmt.Sprintf("To undo the drain, run fairlead drain node %s --undo. This does not stop a drain that the cluster autoscaler started.", target)
		if n != nil {
			r.Message = "the cluster autoscaler has tainted the Node for removal"
			if _, disabled := n.Annotations[clusterv1.DisabledAnnotation]; disabled {
				r.Message = "the Node has the annotation " + clusterv1.DisabledAnnotation
			}
		}
	}
	if m := inspect.TargetStatus(g, i); m != nil {
		r.Message += "; the target is " + m.State
		r.Since = m.Since
		if m.State == inspect.TargetDraining && m.Message != "" {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Waiting, Text: m.Message})
		}
	}
	for _, s := range targetReports(o, g, i) {
		switch s.entry.State {
		case v1alpha1.ReportedDraining:
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Waiting, Text: fmt.Sprintf("%s has %s", s.proxy.Name, output.Count(int(s.entry.OpenConnections), "open connection"))})
		case v1alpha1.ReportedGone:
			r.Evidence = append(r.Evidence, output.Evidence{State: output.OK, Text: s.proxy.Name + " has finished draining"})
		}
	}
	return r
}

// usedByStage lists the LoadBalancers and Routes that select g.
func usedByStage(o *inspect.Objects, g *v1alpha1.TargetGroup) output.Stage {
	r := output.Stage{Name: "used by", State: output.OK}
	var names, routes, parts []string
	for _, l := range inspect.SelectingLoadBalancers(o, g) {
		names = append(names, displayName(l))
	}
	for _, route := range o.Routes {
		if inspect.RouteUses(route, g) {
			routes = append(routes, inspect.DescribeRoute(route))
		}
	}
	if len(names) > 0 {
		parts = append(parts, output.Count(len(names), "LoadBalancer")+": "+diagnostic.List(names, output.MaxListedNames))
	}
	if len(routes) > 0 {
		parts = append(parts, output.Count(len(routes), "Route")+": "+diagnostic.List(routes, output.MaxListedNames))
	}
	r.Message = cmp.Or(strings.Join(parts, "; "), "no LoadBalancer selects this target")
	return r
}

// displayName returns the kind and name of the Service that l was created for, or of l itself.
func displayName(l *clusterv1.LoadBalancer) string {
	if origin, ok := hubname.ServiceOf(l); ok {
		return "Service " + origin.String()
	}
	return "LoadBalancer " + l.Namespace + "/" + l.Name
}
