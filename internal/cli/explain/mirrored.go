package explain

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// RemoteHub holds the objects read from the hub when the hub and the management cluster are
// different clusters.
type RemoteHub struct {
	*inspect.Objects
	// Namespace is the management cluster's namespace in the hub.
	Namespace string
}

// isMirrored reports whether l is in a management cluster whose agent copies it to a separate hub.
func isMirrored(l *clusterv1.LoadBalancer) bool {
	return slices.Contains(l.Finalizers, clusterv1.MirrorFinalizer) || meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionMirrored) != nil
}

// mirroredStages diagnoses a LoadBalancer that an agent copies to a separate hub. If hub is nil, it
// uses only the conditions of l.
func mirroredStages(l *clusterv1.LoadBalancer, hub *RemoteHub) []output.Stage {
	out := []output.Stage{conditionStage(l, "mirrored", clusterv1.ConditionMirrored, "", "the LoadBalancer is not synced to the hub yet; check that the agent runs with --management")}
	if out[0].State == output.OK && hub == nil {
		out[0].Message += " Use --hub-kubeconfig to also inspect the hub."
	}
	if hub != nil {
		out = append(out, hubStages(hub, client.ObjectKeyFromObject(l))...)
	} else {
		for _, r := range []struct{ name, kind string }{
			{"accepted", clusterv1.ConditionAccepted}, {"address", clusterv1.ConditionAddressAllocated}, {"programmed", clusterv1.ConditionProgrammed},
		} {
			out = append(out, conditionStage(l, r.name, r.kind, "the hub reports success", "the hub has not reported status for this generation yet"))
		}
		degraded := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, l.Generation)
		if degraded != nil && degraded.Status == metav1.ConditionTrue && clusterv1.IsTrafficFailure(degraded.Reason) {
			out = append(out, trafficFailureStage(degraded))
		}
	}
	out = append(out, machinesStages(l)...)
	if meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished) != nil {
		r := conditionStage(l, "endpoint", clusterv1.ConditionEndpointPublished, "the Cluster uses this LoadBalancer as its control plane endpoint", "the agent has not reconciled the Cluster's endpoint yet")
		if r.State.IsFailing() {
			r.State = output.Warning // The load balancer itself still works.
		}
		out = append(out, r)
	}
	return out
}

// conditionStage builds a stage from a condition of l. It uses okMessage if the condition is true
// and has no message, and pendingMessage if it is missing or stale.
func conditionStage(l *clusterv1.LoadBalancer, name, kind, okMessage, pendingMessage string) output.Stage {
	r := output.Stage{Name: name, State: output.Waiting, Reason: clusterv1.ReasonPending, Message: pendingMessage}
	if c := inspect.CurrentCondition(l.Status.Conditions, kind, l.Generation); c != nil {
		r.FromCondition(c, output.Broken)
		if r.State == output.OK && r.Message == "" {
			r.Reason, r.Message = "", okMessage
		}
	}
	return r
}

// hubStages diagnoses the hub's copy of a management cluster's LoadBalancer.
func hubStages(hub *RemoteHub, of types.NamespacedName) []output.Stage {
	out := []output.Stage{tenantStage(hub.Objects, hub.Namespace)}
	for _, l := range hub.LoadBalancers {
		if origin, ok := hubname.MirroredFrom(l); ok && origin == of && l.Namespace == hub.Namespace {
			return append(out, loadBalancerStages(hub.Objects, l)...)
		}
	}
	return append(out, output.Stage{
		Name: "accepted", State: output.Broken, Message: fmt.Sprintf("the agent should have copied this LoadBalancer to hub namespace %s, but no copy exists there", hub.Namespace),
		Fix: "Check that --hub-kubeconfig and --hub-namespace match the agent's flags, then check the Mirrored condition.",
	})
}
