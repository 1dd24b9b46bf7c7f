package clusterendpoint

import (
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// pollInterval is the requeue delay while waiting for changes to objects that are not watched:
// InfraClusters, kubeconfig Secrets and Machines.
const pollInterval = 15 * time.Second

// referencePollInterval is the requeue delay while waiting for the creation or deletion of an
// InfraCluster or control plane object.
const referencePollInterval = 5 * time.Second

// hubRetryInterval is how soon the agent retries after it failed to confirm a LoadBalancer's
// address with the hub.
const hubRetryInterval = 5 * time.Second

// infraSyncedCondition returns the condition that says whether the Cluster's endpoint was copied to
// its InfraCluster, and a requeue delay. The condition is nil if nothing needs to be copied.
func (r *Reconciler) infraSyncedCondition(infra contract.Reference, current rules.HostPort, p rules.Plan) (*metav1.Condition, time.Duration) {
	push := rules.InfraRuleFor(infra.Kind.Group, infra.Kind.Kind)
	if !current.IsComplete() || push.Policy != rules.PolicyPropagate && push.Policy != rules.PolicySelfManaged {
		return nil, 0
	}
	out := &metav1.Condition{Type: clusterv1.ConditionInfraClusterSynced, Status: metav1.ConditionFalse}
	at := slices.IndexFunc(p.Problems, func(x rules.Problem) bool {
		return x.Reason == rules.ReasonInfraManagesEndpoint || x.Reason == rules.ReasonInfraEndpointMismatch
	})
	switch {
	case infra.Object == nil:
		out.Reason, out.Message = clusterv1.ReasonInfraNotFound, fmt.Sprintf("Cannot set the endpoint of %s %s. If the object does not exist, create it. Otherwise, %s lacks permission to read it: %s.", infra.Kind.Kind, infra.Name, r.Component.Name, r.Component.RBACFix)
	case at >= 0:
		out.Reason, out.Message = p.Problems[at].Reason, diagnostic.Sentence(p.Problems[at].Message)
		if push.Policy == rules.PolicySelfManaged {
			return out, 0 // This kind of InfraCluster always sets its own endpoint, so there is nothing to poll for.
		}
	case contract.Endpoint(infra.Object).Equivalent(current):
		out.Status, out.Reason = metav1.ConditionTrue, clusterv1.ReasonAsExpected
		return out, 0
	default:
		out.Reason, out.Message = clusterv1.ReasonPending, fmt.Sprintf("Waiting to set the endpoint of %s %s. If this persists, check whether that object is paused.", infra.Kind.Kind, infra.Name)
	}
	return out, pollInterval
}
