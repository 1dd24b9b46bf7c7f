package tenant

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// statusInputs holds the inputs for a Tenant's status.
type statusInputs struct {
	tenant *v1alpha1.Tenant
	// owned is true if the namespace belongs to the Tenant. terminating is true if the namespace is
	// being deleted.
	owned, terminating bool
	// lease is the agent's Lease, or nil if no agent has connected.
	lease        *coordinationv1.Lease
	leaseExpired bool
	// rejectedCluster is the UID of another cluster whose agent is trying to use this Tenant, if any.
	rejectedCluster string
	usage           v1alpha1.TenantUsage
	inUse           bool
	// missing lists the LoadBalancers whose Service disappeared without the agent observing its
	// deletion.
	missing []string
	// blocking and blockingRoutes list the LoadBalancers and Routes that block the Tenant's deletion.
	blocking, blockingRoutes []string
	// overlapping lists the AddressPools that overlap spec.targetCIDRs.
	overlapping []string
	hostnames   tenancy.HostnameStatus
}

// lease returns the Lease that the Tenant's agent renews to show that it is connected, or nil if there is
// none.
func (r *Reconciler) lease(ctx context.Context, t *v1alpha1.Tenant) (*coordinationv1.Lease, error) {
	l := &coordinationv1.Lease{}
	switch err := r.Client.Get(ctx, types.NamespacedName{Namespace: t.NamespaceName(), Name: v1alpha1.AgentLease}, l); {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading the agent Lease of Tenant %s: %w", t.Name, err)
	}
	return l, nil
}

// buildStatus computes a Tenant's status. It also binds a new Tenant to the first cluster whose agent
// connects, and reports agents of other clusters in the AgentConnected condition.
func buildStatus(f statusInputs) v1alpha1.TenantStatus {
	s := *f.tenant.Status.DeepCopy()
	s.Usage = &f.usage
	s.InUse = f.inUse
	s.Hostnames = slices.Clone(f.hostnames.Held)
	blockedMessage := ""
	if len(f.blocking) > 0 {
		blockedMessage = fmt.Sprintf("Deletion is blocked because the Tenant still has LoadBalancers: %s. Delete their Services, Ingresses or Gateways in the tenant cluster, or set spec.suspend to true to delete them now.", diagnostic.List(f.blocking, 3))
	} else if len(f.blockingRoutes) > 0 {
		blockedMessage = fmt.Sprintf("Deletion is blocked because the Tenant still has Routes: %s. "+
			"Delete their Ingresses, Gateways or routes in the tenant cluster, or set spec.suspend to true.", diagnostic.List(f.blockingRoutes, 3))
	}
	kube.SetDeletionBlocked(&s.Conditions, f.tenant.Generation, blockedMessage)
	set := conditions.Setter(&s.Conditions, f.tenant.Generation)
	switch namespace := f.tenant.NamespaceName(); {
	case f.terminating:
		set(v1alpha1.ConditionReady, metav1.ConditionFalse, clusterv1.ReasonDeleting, fmt.Sprintf("Namespace %s is being deleted and will be recreated.", namespace))
	case !f.owned:
		set(v1alpha1.ConditionReady, metav1.ConditionFalse, v1alpha1.ReasonNamespaceConflict,
			fmt.Sprintf("Namespace %s already exists and does not belong to this Tenant. Recreate the Tenant with another namespace, or label the namespace with %s=%s.", namespace, v1alpha1.LabelTenant, f.tenant.Name))
	case f.tenant.Spec.Suspend:
		set(v1alpha1.ConditionReady, metav1.ConditionFalse, clusterv1.ReasonSuspended, "The Tenant is suspended, so its LoadBalancers serve no traffic. Set spec.suspend to false to resume.")
	default:
		var notes []string
		for _, p := range translate.ValidateTenant(f.tenant) {
			notes = append(notes, p.Field+": "+p.Message)
		}
		if len(f.missing) > 0 {
			notes = append(notes, fmt.Sprintf("The Services of these LoadBalancers are missing: %s. "+
				"Recreate them, or each LoadBalancer is deleted at the time in its %s annotation",
				diagnostic.List(f.missing, 3), v1alpha1.AnnotationRetainUntil))
		}
		set(v1alpha1.ConditionReady, metav1.ConditionTrue, clusterv1.ReasonReady, strings.Join(notes, "; "))
	}
	if !f.owned {
		return s
	}
	conflict := hostnameConflictMessage(f.hostnames)
	failingWatches := failingWatchesMessage(f)
	unknownSetting := unknownSettingMessage(f)
	switch over := targetQuotaMessage(f.tenant, f.usage); {
	case unknownSetting != "":
		set(clusterv1.ConditionDegraded, metav1.ConditionTrue, clusterv1.ReasonNotSupported, unknownSetting)
	case failingWatches != "":
		set(clusterv1.ConditionDegraded, metav1.ConditionTrue, watchhealth.ReasonWatchFailing, failingWatches)
	case conflict != "":
		set(clusterv1.ConditionDegraded, metav1.ConditionTrue, v1alpha1.ReasonHostnameConflict, conflict)
	case over != "":
		set(clusterv1.ConditionDegraded, metav1.ConditionTrue, clusterv1.ReasonQuotaExceeded, over)
	case len(f.overlapping) > 0:
		set(clusterv1.ConditionDegraded, metav1.ConditionTrue, v1alpha1.ReasonTargetCIDRsOverlapPool,
			fmt.Sprintf("spec.targetCIDRs overlaps these AddressPools: %s. Their allocated addresses cannot be targets. Narrow spec.targetCIDRs to the cluster's Nodes and Pods.", diagnostic.List(f.overlapping, 3)))
	case meta.FindStatusCondition(s.Conditions, clusterv1.ConditionDegraded) != nil:
		set(clusterv1.ConditionDegraded, metav1.ConditionFalse, clusterv1.ReasonAsExpected, "")
	}
	s.ClusterUID = validUID(f.tenant.BoundClusterUID())
	if f.lease == nil {
		set(v1alpha1.ConditionAgentConnected, metav1.ConditionFalse, v1alpha1.ReasonWaitingForAgent, "No agent has connected yet. Start one with the Tenant's kubeconfig.")
		return s
	}
	cluster := validUID(f.lease.Annotations[v1alpha1.AnnotationClusterUID])
	if f.tenant.BoundClusterUID() == "" {
		s.ClusterUID = cluster // Bind the Tenant to the first cluster that connects.
	}
	isBoundCluster := cluster != "" && cluster == s.ClusterUID
	if v := f.lease.Annotations[v1alpha1.AnnotationVersion]; isBoundCluster && versionPattern.MatchString(v) {
		s.AgentVersion = v
	}
	other := validUID(f.rejectedCluster)
	if other == "" && !isBoundCluster && !f.leaseExpired {
		other = cluster
	}
	mismatch := ""
	isBeingReplaced := f.tenant.Annotations[v1alpha1.AnnotationReplacement] != "" // The old agent is meant to be rejected.
	if other != "" && other != s.ClusterUID && !isBeingReplaced {
		bound := "cluster " + s.ClusterUID
		if s.ClusterUID == "" {
			bound = "no cluster because its annotation " + v1alpha1.AnnotationClusterUID + " is not a valid UID"
		}
		mismatch = fmt.Sprintf("The agent of cluster %s was rejected: this Tenant is bound to %s. "+
			"If the new cluster replaces it, run: kubectl fairlead replace %s",
			other, bound, f.tenant.Name)
	}
	connected := isBoundCluster && !f.leaseExpired
	switch {
	case connected && mismatch != "":
		set(v1alpha1.ConditionAgentConnected, metav1.ConditionTrue, v1alpha1.ReasonClusterUIDMismatch, mismatch)
	case connected:
		set(v1alpha1.ConditionAgentConnected, metav1.ConditionTrue, v1alpha1.ReasonAgentConnected, "")
	case mismatch != "":
		set(v1alpha1.ConditionAgentConnected, metav1.ConditionFalse, v1alpha1.ReasonClusterUIDMismatch, mismatch)
	case s.ClusterUID == "":
		set(v1alpha1.ConditionAgentConnected, metav1.ConditionFalse, v1alpha1.ReasonWaitingForAgent, fmt.Sprintf("The agent Lease has no valid cluster UID in its %s annotation. Start an agent with the Tenant's kubeconfig.", v1alpha1.AnnotationClusterUID))
	case !isBoundCluster:
		set(v1alpha1.ConditionAgentConnected, metav1.ConditionFalse, v1alpha1.ReasonWaitingForAgent, fmt.Sprintf("The Tenant is bound to cluster %s, whose agent has not connected yet. Start the agent with the Tenant's kubeconfig.", s.ClusterUID))
	default:
		set(v1alpha1.ConditionAgentConnected, metav1.ConditionFalse, v1alpha1.ReasonAgentLeaseExpired, "The agent's Lease has expired. Check the agent's logs. Existing load balancers keep working.")
	}
	return s
}

// Tenants control the annotations on their agent's Lease. The values are validated because they
// appear in the status, including in a command that operators are asked to run.
var (
	uidPattern     = regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z._-]{0,63}$`)
	versionPattern = regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z.+_~-]{0,62}$`)
)

// validUID returns its argument if it is a well-formed cluster UID, and "" otherwise.
func validUID(value string) string {
	if !uidPattern.MatchString(value) {
		return ""
	}
	return value
}

// unknownSettingMessage returns a message if the manager or the agent lacks a setting of the Tenant, and "" otherwise.
func unknownSettingMessage(f statusInputs) string {
	const format = "The %[1]s's version lacks %[2]s. If that setting can restrict access, the Tenant's traffic is refused. " +
		"Upgrade the %[1]s, or remove the setting."

	if setting := skew.UnknownOf(f.tenant).Setting(); setting != "" {
		return fmt.Sprintf(format, "manager", setting)
	}
	if f.lease != nil && skew.AgentLacks(f.lease) != "" {
		return fmt.Sprintf(format, "agent", skew.AgentLacks(f.lease))
	}
	return ""
}

// failingWatchesMessage returns a message if a connected agent reports watches that keep failing, and "" otherwise.
func failingWatchesMessage(f statusInputs) string {
	if f.lease == nil || f.leaseExpired {
		return ""
	}
	if f.lease.Annotations[v1alpha1.AnnotationAPIServerUnreachable] != "" {
		return "The agent cannot reach the API server of its own cluster, so changes there have no effect. " +
			"Existing load balancers keep working. Check that API server, and the agent's logs."
	}
	kinds := watchhealth.FailingKinds(f.lease.Annotations)
	if len(kinds) == 0 {
		return ""
	}
	return fmt.Sprintf("The agent cannot watch these kinds, so their changes have no effect: %s. "+
		"Find the error in the agent's logs, and check its RBAC permissions.", diagnostic.List(kinds, 5))
}

// targetQuotaMessage returns a message if the Tenant exceeds its target quota, and "" otherwise.
func targetQuotaMessage(t *v1alpha1.Tenant, u v1alpha1.TenantUsage) string {
	q := t.Spec.Quota
	if q == nil || q.Targets == nil || u.Targets <= *q.Targets {
		return ""
	}
	return fmt.Sprintf("The Tenant has %d targets, but its quota is %d. Targets that were already admitted keep working, and newer ones get no traffic (see the TargetGroups' status). Remove Nodes or targets, or raise spec.quota.targets.", u.Targets, *q.Targets)
}

// deletingStatus returns the status of a Tenant whose deletion waits for its LoadBalancers and addresses to be
// released. blockingProxies names the unreachable proxies that prevent that.
func deletingStatus(t *v1alpha1.Tenant, loadBalancers, addresses int, blockingProxies []string) v1alpha1.TenantStatus {
	blocked := ""
	if len(blockingProxies) > 0 {
		blocked = proxystate.ReleaseBlockedMessage(blockingProxies...)
	}
	waiting := fmt.Sprintf("Waiting for %d LoadBalancers and %d addresses to be released. "+
		"If this persists, check the LoadBalancers for finalizers that the tenant has added, and the AddressPools' conditions.", loadBalancers, addresses)

	s := *t.Status.DeepCopy()
	kube.SetDeletionBlocked(&s.Conditions, t.Generation, blocked)
	conditions.Set(&s.Conditions, t.Generation, v1alpha1.ConditionReady, metav1.ConditionFalse, clusterv1.ReasonDeleting,
		cmp.Or(blocked, waiting))
	return s
}
