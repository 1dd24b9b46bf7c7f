package tenant

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/tenancy"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// hostnamesChanged returns the Tenants with which o can start or end a hostname conflict.
func (r *Reconciler) hostnamesChanged(ctx context.Context, o client.Object) (requests []reconcile.Request) {
	tenants, err := overlap.Tenants(ctx, r.Client, o.(*v1alpha1.Tenant))
	if err != nil {
		r.Logger.Error("failed to find Tenants with overlapping hostnames", "err", err)
	}
	for _, t := range tenants {
		requests = append(requests, setup.Request("", t.Name))
	}
	return requests
}

// hostnameConflictMessage returns "" if there is no conflict. The agent can read the message, so it
// does not name the other Tenant.
func hostnameConflictMessage(s tenancy.HostnameStatus) string {
	const fix = "Remove each name from the spec of one Tenant, or add it to spec.hostnameExceptions of the Tenant whose wildcard covers it."
	switch {
	case len(s.Refused) > 0:
		return fmt.Sprintf("These hostnames stay with another Tenant, which had them first: %s. %s", diagnostic.List(s.Refused, 3), fix)
	case len(s.Contested) > 0:
		return fmt.Sprintf("The hostnames of this and another Tenant both cover %s. The Tenant that had a name first keeps it. %s",
			diagnostic.List(s.Contested, 3), fix)
	}
	return ""
}

// reportHostnameConflict records an event if next has a conflict that old did not report.
func (r *Reconciler) reportHostnameConflict(old, next *v1alpha1.Tenant) {
	current := meta.FindStatusCondition(next.Status.Conditions, clusterv1.ConditionDegraded)
	if r.Events == nil || current == nil || current.Reason != v1alpha1.ReasonHostnameConflict {
		return
	}

	previous := meta.FindStatusCondition(old.Status.Conditions, clusterv1.ConditionDegraded)
	if previous == nil || previous.Message != current.Message {
		r.Events.Event(next, corev1.EventTypeWarning, current.Reason, current.Message)
	}
}
