package clusterendpoint

import (
	"cmp"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Event reasons for Clusters that cannot make progress without a user. Cluster API owns a Cluster's
// status, so Fairlead reports there with events.
const (
	// EventEndpointBlocked: the Cluster cannot get or use the LoadBalancer's endpoint; follow the fix in
	// the message.
	EventEndpointBlocked = "ControlPlaneEndpointBlocked"
	// EventPortMissing: the LoadBalancer does not forward to the API server's port, or lacks a port that
	// nodes need to join the Cluster; correct the LoadBalancer's spec.ports.
	EventPortMissing = "ControlPlanePortMissing"
	// EventEndpointUnused: the InfraCluster or control plane object specifies another endpoint than the
	// Cluster has; remove it from the manifests.
	EventEndpointUnused = "ControlPlaneEndpointUnused"
	// EventDeletionBlocked: a load balancer that serves something else may keep the Cluster's network from
	// being deleted; delete or move the LoadBalancer in the message.
	EventDeletionBlocked = "LoadBalancerBlocksDeletion"
)

// reportBlocked records events on a Cluster that waits for something that will not happen by itself.
func (r *Reconciler) reportBlocked(c *unstructured.Unstructured, infra, control contract.Reference, lbs *loadBalancerSet, plan rules.Plan) {
	if cause := blockedCause(c, control, lbs, plan); cause != "" {
		r.recordEvent(c, "Warning", EventEndpointBlocked, diagnostic.Sentence(cause))
	}
	if cause := cmp.Or(bindPortCause(control, lbs.primary), missingPortCause(c, control, lbs.primary)); cause != "" {
		r.recordEvent(c, "Warning", EventPortMissing, diagnostic.Sentence(cause))
	}
	if cause := r.sourceRangesCause(c, control, infra.InfraCluster(), lbs.primary); cause != "" {
		r.recordEvent(c, "Warning", EventSourceRangesMismatch, diagnostic.Sentence(cause))
	}
	if cause := unusedEndpointCause(c, infra, control); cause != "" && lbs.primary != nil {
		r.recordEvent(c, "Warning", EventEndpointUnused, diagnostic.Sentence(cause))
	}
}

// unusedEndpointCause returns a message if the manifests specify an endpoint that the Cluster does not
// have, and "" otherwise.
func unusedEndpointCause(c *unstructured.Unstructured, infra, control contract.Reference) string {
	current := contract.Endpoint(c)
	if !current.IsComplete() {
		return ""
	}

	if unused := infra.InfraCluster().UnusedEndpoint(current); unused.IsComplete() {
		return fmt.Sprintf("the endpoint %s of %s is not used, because the Cluster has %s: remove it from the manifests", unused, infra, current)
	}
	if other := contract.Endpoint(control.Object); other.IsComplete() && !other.Equivalent(current) {
		return fmt.Sprintf("the endpoint %s of %s is not used, because the Cluster has %s: remove it from the manifests", other, control, current)
	}
	if other := contract.KubeadmEndpoint(control.Object); other.IsComplete() && !other.Equivalent(current) {
		return fmt.Sprintf("the Machines do not use the Cluster's endpoint %s, because %s specifies %s: "+
			"remove its clusterConfiguration.controlPlaneEndpoint", current, control, other)
	}
	// Once the cluster runs, nothing can be done about the port.
	if port := contract.EndpointPort(c); port != 0 && port != current.Port && !contract.ControlPlaneInitialized(c) {
		return fmt.Sprintf("the Cluster's endpoint %s does not have its spec.clusterNetwork.apiServerPort %d: "+
			"to use that port, recreate the Cluster, and list the port in the spec.ports of its LoadBalancer", current, port)
	}
	return ""
}

// bindPortCause returns a message if l does not forward to the port of the API servers, and "" otherwise.
// l may be nil.
func bindPortCause(control contract.Reference, l *clusterv1.LoadBalancer) string {
	if l == nil || control.Object == nil {
		return ""
	}

	first, later := contract.BindPort(control.Object), contract.JoinBindPort(control.Object)
	if first != later {
		return fmt.Sprintf("the first API server of %s listens on port %d and the others on %d: "+
			"set the same bindPort in its initConfiguration and joinConfiguration", control, first, later)
	}
	// Other kinds may configure the port in a field that Fairlead does not know.
	isKnown := control.Kind.Kind == "KubeadmControlPlane" || first != rules.DefaultPort
	forwards := func(p clusterv1.Port) bool { return cmp.Or(p.TargetPort, p.Port) == first }
	if !isKnown || slices.ContainsFunc(translate.Ports(l), forwards) {
		return ""
	}
	return fmt.Sprintf("the API servers of %s listen on port %d: set that as the targetPort in the spec.ports of LoadBalancer %s",
		control, first, l.Name)
}

// blockedCause returns why a Cluster cannot get or use its LoadBalancer's endpoint, with the fix. It
// returns "" if nothing is wrong, or if ensureLoadBalancer reports the cause.
func blockedCause(c *unstructured.Unstructured, control contract.Reference, lbs *loadBalancerSet, plan rules.Plan) string {
	if lbs.primary != nil {
		if bypass := findProblem(plan, rules.ReasonLoadBalancerBypassed); bypass != nil {
			return bypass.Message
		}
		if cause := servingFailure(lbs.primary); cause != "" && !loadBalancerInput(lbs.primary).Programmed {
			return fmt.Sprintf("LoadBalancer %s cannot serve the control plane: %s", lbs.primary.Name, cause)
		}
		if cause := translate.AddressFailure(lbs.primary); cause != "" && !contract.ControlPlaneInitialized(c) {
			return fmt.Sprintf("the address of LoadBalancer %s is not usable: %s", lbs.primary.Name, cause)
		}
		for _, problem := range plan.Problems {
			if problem.Source != "" && !problem.Advisory || problem.Reason == rules.ReasonEndpointIncomplete {
				return problem.Message
			}
		}
		return ""
	}

	hasClass := targetstate.RequestedClass(c.GetAnnotations(), control.Annotations()) != ""
	switch {
	case hasClass, contract.Endpoint(c).IsComplete():
		return ""
	case lbs.rejection != "":
		return lbs.rejection
	case lbs.namedConflict != "":
		return lbs.namedConflict + ": choose another name with the annotation " + targetstate.NameAnnotation
	case lbs.named != "" && !lbs.namedExists:
		return fmt.Sprintf("the Cluster waits for LoadBalancer %s, which does not exist: create it, or set the annotation %s to have it created",
			lbs.named, clusterv1.ClassAnnotation)
	case lbs.problem != nil:
		return lbs.problem.Message
	}
	return ""
}

// missingPortCause returns a message if l lacks a port that the control plane needs, and "" otherwise.
// l may be nil.
func missingPortCause(c *unstructured.Unstructured, control contract.Reference, l *clusterv1.LoadBalancer) string {
	if l == nil {
		return ""
	}
	ports, err := additionalPorts(c, control)
	if err != nil {
		return err.Error()
	}

	var missing []string
	for _, port := range ports {
		if !hasTCPPort(translate.Ports(l), port) {
			missing = append(missing, fmt.Sprint(port))
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("nodes cannot join through LoadBalancer %s: add %s to its spec.ports, "+
		"or list the ports that the control plane needs in the Cluster annotation %s",
		l.Name, diagnostic.List(missing, 8), clusterv1.AdditionalPortsAnnotation)
}

// servingFailure returns the message of the first condition that keeps l from being served and is not
// expected to clear by itself, or "" if there is none. Events and conditions quote it to explain why a
// Cluster still waits for its control plane endpoint.
func servingFailure(l *clusterv1.LoadBalancer) string {
	for _, kind := range []string{
		clusterv1.ConditionMirrored, clusterv1.ConditionAccepted, clusterv1.ConditionAddressAllocated, clusterv1.ConditionProgrammed,
	} {
		c := meta.FindStatusCondition(l.Status.Conditions, kind)
		if c != nil && c.Status == metav1.ConditionFalse && !clusterv1.IsTransient(c.Reason) {
			return c.Message
		}
	}
	return ""
}

func findProblem(plan rules.Plan, reason string) *rules.Problem {
	for i := range plan.Problems {
		if plan.Problems[i].Reason == reason {
			return &plan.Problems[i]
		}
	}
	return nil
}
