package clusterendpoint

import (
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/contract"
	rules "fairlead.dev/fairlead/internal/capi/endpoint"
	"fairlead.dev/fairlead/internal/diag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// lookAgain is when an InfraCluster that is to be told, and can't be yet, or what an endpoint is in use by is looked at again.
const lookAgain = 15 * time.Second

// askAgain is when a hub elsewhere is asked again that wasn't sure of a LoadBalancer. What it says is written here, too, most often
// before.
const askAgain = 5 * time.Second

// judgeTold says whether the InfraCluster of a Cluster that has the endpoint now is told it, and when to look again; nil:
// it need not be.
func (r *Reconciler) judgeTold(infra contract.Reference, now rules.HostPort, p rules.Plan) (*metav1.Condition, time.Duration) {
	push := rules.PushFor(infra.Kind.Group, infra.Kind.Kind)
	if !now.Whole() || push.Policy != rules.Tell && push.Policy != rules.Competes {
		return nil, 0
	}
	out := &metav1.Condition{Type: clusterv1.ConditionInfraClusterTold, Status: metav1.ConditionFalse}
	at := slices.IndexFunc(p.Problems, func(x rules.Problem) bool {
		return x.Reason == rules.ReasonInfraCompetes || x.Reason == rules.ReasonInfraDiffers
	})
	switch {
	case infra.Object == nil:
		out.Reason, out.Message = clusterv1.ReasonInfraNotFound, fmt.Sprintf("%s %s is to be told, and isn't there, or %s may not read it: create it, or apply %s.", infra.Kind.Kind, infra.Name, r.Who.Name, r.Who.Rights)
	case at >= 0:
		out.Reason, out.Message = p.Problems[at].Reason, diag.Sentence(p.Problems[at].Message)
		if push.Policy == rules.Competes {
			return out, 0 // that won't change
		}
	case contract.Endpoint(infra.Object).Same(now):
		out.Status, out.Reason = metav1.ConditionTrue, clusterv1.ReasonAsExpected
		return out, 0
	default:
		out.Reason, out.Message = clusterv1.ReasonPending, fmt.Sprintf("%s %s is paused, or is told in a moment.", infra.Kind.Kind, infra.Name)
	}
	return out, lookAgain
}
