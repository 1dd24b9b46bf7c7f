package clusterendpoint

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/conditions"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// namePollInterval is how often to check whether a Cluster's control plane object, which is not
// watched, has been annotated with the name of a LoadBalancer.
const namePollInterval = time.Minute

// loadBalancerSet holds the LoadBalancers that are relevant to a Cluster's endpoint.
type loadBalancerSet struct {
	// named is the LoadBalancer that the annotations of the Cluster or its control plane object select,
	// or is empty.
	named string
	// namedExists is true if the named LoadBalancer exists.
	namedExists bool
	// namedConflict is a message that is set if the named LoadBalancer belongs to another Cluster.
	namedConflict string
	// namedIsReportedByOther is true if another Cluster names the same LoadBalancer, and writes its condition.
	namedIsReportedByOther bool

	// controlPlane lists the control plane LoadBalancers, sorted by name.
	controlPlane []*clusterv1.LoadBalancer
	// former lists LoadBalancers that no longer serve the control plane but still have the
	// EndpointPublished condition.
	former []*clusterv1.LoadBalancer
	// primary is the LoadBalancer that provides the Cluster's endpoint. If none of the control plane
	// LoadBalancers could be chosen, primary is nil and problem says why.
	primary *clusterv1.LoadBalancer
	problem *rules.Problem

	// roleUnknown is true if a LoadBalancer has no spec.role and the Cluster does not yet refer to a
	// control plane LoadBalancer.
	roleUnknown bool
	// rejection explains why no LoadBalancer in this namespace may publish an endpoint, or is empty.
	rejection string
}

// listLoadBalancers lists a Cluster's LoadBalancers and determines which of them serve its control
// plane, ignoring those being deleted. named is the LoadBalancer that the Cluster's annotations
// select, if any.
func (r *Reconciler) listLoadBalancers(ctx context.Context, cluster types.NamespacedName, named string, currentEndpoint rules.HostPort) (*loadBalancerSet, error) {
	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.InNamespace(cluster.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the LoadBalancers of namespace %s: %w", cluster.Namespace, err)
	}
	out := &loadBalancerSet{named: named}
	for i := range list.Items {
		l := &list.Items[i]
		owner := targetstate.ClusterName(l)
		if l.Name == named {
			out.namedExists = true
			if owner == "" {
				out.namedIsReportedByOther = r.isNamedByEarlierCluster(cluster, named)
			} else if owner != cluster.Name {
				out.namedConflict = fmt.Sprintf("LoadBalancer %s belongs to Cluster %s", l.Name, owner)
			}
		}

		belongsToCluster := owner == cluster.Name || owner == "" && l.Name == named
		if belongsToCluster && l.DeletionTimestamp == nil {
			out.add(l)
		}
	}
	slices.SortFunc(out.controlPlane, func(a, b *clusterv1.LoadBalancer) int { return strings.Compare(a.Name, b.Name) })
	if len(out.controlPlane) == 0 && named == "" {
		return out, nil
	}

	var tenant *v1alpha1.Tenant
	if r.RemoteHub == nil { // Tenants only exist in the hub.
		var err error
		if tenant, err = kube.TenantOf(ctx, r.Client, cluster.Namespace); err != nil {
			return nil, err
		}
	}
	if tenant != nil { // A tenant can write LoadBalancers in this namespace, and could use one to redirect the Cluster's API traffic.
		out.rejection = fmt.Sprintf("control plane endpoints are not published in the namespace of Tenant %s: create the LoadBalancer and its Cluster in a namespace that does not belong to a Tenant", tenant.Name)
		return out, nil
	}

	out.choosePrimary(currentEndpoint)
	return out, nil
}

// add records a LoadBalancer of the Cluster according to its role. It stores a copy of l.
func (lbs *loadBalancerSet) add(l *clusterv1.LoadBalancer) {
	if targetstate.RoleOf(l, lbs.named) == clusterv1.RoleControlPlane {
		lbs.controlPlane = append(lbs.controlPlane, l.DeepCopy())
		return
	}

	if l.Spec.Role == "" && lbs.named == "" {
		lbs.roleUnknown = true
	}
	if meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished) != nil {
		lbs.former = append(lbs.former, l.DeepCopy())
	}
}

// choosePrimary sets primary to one of the control plane LoadBalancers, or records why none was chosen.
func (lbs *loadBalancerSet) choosePrimary(currentEndpoint rules.HostPort) {
	var candidates []rules.LoadBalancer
	for _, l := range lbs.controlPlane {
		candidates = append(candidates, loadBalancerInput(l))
	}

	chosen, problem := rules.Choose(candidates, lbs.named, currentEndpoint)
	lbs.problem = problem
	for _, l := range lbs.controlPlane {
		if chosen != nil && l.Name == chosen.Name {
			lbs.primary = l
		}
	}
}

// awaitsCreationOrPublication reports whether Cluster c still waits for a step of this controller: it names a
// LoadBalancer but has no primary one, or it has a primary LoadBalancer but no endpoint yet.
func (lbs *loadBalancerSet) awaitsCreationOrPublication(c *unstructured.Unstructured) bool {
	if lbs.primary == nil {
		return lbs.named != ""
	}
	return !contract.Endpoint(c).IsComplete()
}

func (lbs *loadBalancerSet) primaryInput() *rules.LoadBalancer {
	if lbs.primary == nil {
		return nil
	}
	out := loadBalancerInput(lbs.primary)
	return &out
}

// loadBalancerInput extracts the fields of l that the endpoint rules need. The allocated endpoint is the first
// address of l with its first TCP port.
func loadBalancerInput(l *clusterv1.LoadBalancer) rules.LoadBalancer {
	out := rules.LoadBalancer{Name: l.Name, Spec: hostPort(l.Spec.Endpoint)}
	for i := range l.Spec.AlternateEndpoints {
		out.Alternates = append(out.Alternates, hostPort(&l.Spec.AlternateEndpoints[i]))
	}
	for _, address := range l.Status.Addresses {
		out.Addresses = append(out.Addresses, address.Value)
	}
	tcp := slices.IndexFunc(translate.Ports(l), func(p clusterv1.Port) bool { return p.Protocol == clusterv1.ProtocolTCP || p.Protocol == "" })
	if tcp >= 0 && len(l.Status.Addresses) > 0 {
		out.Allocated = rules.HostPort{Host: l.Status.Addresses[0].Value, Port: translate.Ports(l)[tcp].Port}
	}
	out.Programmed = conditions.IsTrue(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation) && !out.Allocated.IsEmpty()
	out.UnusableReason = translate.AddressFailure(l)
	if _, err := netip.ParseAddr(out.Spec.Host); l.Spec.WaitForDNS && out.Spec.Host != "" && err != nil {
		out.WaitsForDNS = !conditions.IsTrue(l.Status.Conditions, clusterv1.ConditionDNSResolvable, l.Generation)
	}
	return out
}

func hostPort(e *clusterv1.Endpoint) rules.HostPort {
	if e == nil {
		return rules.HostPort{}
	}
	return rules.HostPort{Host: e.Host, Port: e.Port}
}

// verifyPrimary rereads the LoadBalancer that provides the Cluster's endpoint and returns a
// conflict error if the cached copy is stale. This keeps an outdated endpoint from being published
// and copied into certificates and kubeconfigs.
func (r *Reconciler) verifyPrimary(ctx context.Context, lbs *loadBalancerSet) error {
	l := &clusterv1.LoadBalancer{}
	err := r.Reader.Get(ctx, client.ObjectKeyFromObject(lbs.primary), l)
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("reading LoadBalancer %s/%s: %w", lbs.primary.Namespace, lbs.primary.Name, err)
	}
	if err != nil || l.UID != lbs.primary.UID || l.DeletionTimestamp != nil || !sameEndpointState(loadBalancerInput(l), loadBalancerInput(lbs.primary)) {
		return apierrors.NewConflict(clusterv1.GroupVersion.WithResource("loadbalancers").GroupResource(), lbs.primary.Name, fmt.Errorf("the cached object is out of date"))
	}
	return nil
}

func sameEndpointState(a, b rules.LoadBalancer) bool {
	return a.Programmed == b.Programmed && a.UnusableReason == b.UnusableReason && a.WaitsForDNS == b.WaitsForDNS &&
		a.Spec == b.Spec && a.Allocated == b.Allocated
}

// verifyAddress returns why the address of l must not become a Cluster's endpoint yet, and when to check
// again. It returns "" and 0 if the address is final.
func (r *Reconciler) verifyAddress(ctx context.Context, l *clusterv1.LoadBalancer) (string, time.Duration) {
	// Only with this role does Programmed mean that the address was probed, so that Degraded would report another
	// host. updateLoadBalancers sets the role, which triggers another reconcile.
	if l.Spec.Role != clusterv1.RoleControlPlane {
		return "its spec.role is not set yet", 0
	}
	if r.RemoteHub != nil {
		if reason := r.RemoteHub.VerifyStatus(ctx, l); reason != "" {
			return reason, hubRetryInterval
		}
	}
	return "", 0
}

// updateLoadBalancers sets spec.role to ControlPlane on the Cluster's control plane LoadBalancers,
// because proxies do not read Clusters and cannot infer the role. If h has a host and a port, it
// also writes h to the primary LoadBalancer's spec.endpoint.
func (r *Reconciler) updateLoadBalancers(ctx context.Context, lbs *loadBalancerSet, h rules.HostPort) error {
	for _, l := range lbs.controlPlane {
		old := l.DeepCopy()
		l.Spec.Role = clusterv1.RoleControlPlane
		if l == lbs.primary && h.IsComplete() {
			l.Spec.Endpoint = &clusterv1.Endpoint{Host: h.Host, Port: h.Port}
		}
		if l.Spec.Role == old.Spec.Role && hostPort(l.Spec.Endpoint) == hostPort(old.Spec.Endpoint) {
			continue
		}
		if err := r.Client.Patch(ctx, l, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager)); err != nil {
			return fmt.Errorf("writing role and endpoint to LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
		}
		r.Logger.Info("updated LoadBalancer role and endpoint", "loadbalancer", l.Namespace+"/"+l.Name, "role", string(l.Spec.Role), "endpoint", hostPort(l.Spec.Endpoint).String())
	}
	return nil
}

// updateLoadBalancerStatus sets the EndpointPublished condition on the LoadBalancers that serve the
// control plane and removes it from those that no longer do.
func (r *Reconciler) updateLoadBalancerStatus(
	ctx context.Context,
	lbs *loadBalancerSet,
	conditionFor func(*clusterv1.LoadBalancer) metav1.Condition,
) error {
	for _, l := range lbs.controlPlane {
		if l.Name == lbs.named && lbs.namedIsReportedByOther {
			continue // Otherwise, each write would make the other Cluster's reconcile revert it.
		}
		next := l.DeepCopy()
		c := conditionFor(l)
		c.Type, c.ObservedGeneration = clusterv1.ConditionEndpointPublished, l.Generation
		conditions.Put(&next.Status.Conditions, c)
		if _, err := kube.PatchStatusWithLock(ctx, r.Client, l, next); err != nil {
			return fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
		}
	}
	for _, l := range lbs.former {
		next := l.DeepCopy()
		meta.RemoveStatusCondition(&next.Status.Conditions, clusterv1.ConditionEndpointPublished)
		if _, err := kube.PatchStatusWithLock(ctx, r.Client, l, next); err != nil {
			return fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
		}
	}
	return nil
}

// publishedCondition returns the EndpointPublished condition of l, a LoadBalancer of the Cluster. It tells
// the user whether the Cluster's control plane endpoint, the address of its API servers, leads to l, and
// otherwise why not.
func (lbs *loadBalancerSet) publishedCondition(l *clusterv1.LoadBalancer, cluster *unstructured.Unstructured, p rules.Plan) metav1.Condition {
	current := contract.Endpoint(cluster)
	cond := func(status metav1.ConditionStatus, reason, message string) metav1.Condition {
		return metav1.Condition{Status: status, Reason: reason, Message: message}
	}
	no := func(reason, message string) metav1.Condition {
		return cond(metav1.ConditionFalse, reason, diagnostic.Sentence(message))
	}
	at := slices.IndexFunc(p.Problems, func(x rules.Problem) bool {
		return x.Source == rules.FromLoadBalancer && x.Reason == rules.ReasonEndpointConflict || x.Source == "" && x.Reason == rules.ReasonEndpointIncomplete
	})
	pending := func(message string) metav1.Condition {
		if cause := servingFailure(l); cause != "" {
			message += ": " + cause
		}
		return no(clusterv1.ReasonPending, message)
	}
	fact := loadBalancerInput(l)
	bypass := findProblem(p, rules.ReasonLoadBalancerBypassed)
	switch {
	case lbs.rejection != "":
		return no(clusterv1.ReasonNotSupported, lbs.rejection)
	case lbs.primary == nil && lbs.problem != nil:
		return no(lbs.problem.Reason, lbs.problem.Message)
	case lbs.primary != l:
		return no(clusterv1.ReasonNotPrimary, fmt.Sprintf("the Cluster uses the endpoint of LoadBalancer %s instead of this LoadBalancer's endpoint", lbs.primary.Name))
	case bypass != nil:
		return no(clusterv1.ReasonLoadBalancerBypassed, bypass.Message)
	case current.IsComplete() && (fact.Spec.Equivalent(current) || slices.ContainsFunc(fact.Alternates, current.Equivalent)):
		if current.IsIP() && awaitsRequestedAddress(l) {
			return pending(fmt.Sprintf("the Cluster's endpoint is %s, but LoadBalancer %s has no address yet", current, l.Name))
		}
		// A running cluster may be moving from another load balancer, which still has the address.
		if fact.UnusableReason != "" && !contract.ControlPlaneInitialized(cluster) {
			return no(clusterv1.ReasonPending, fmt.Sprintf("the Cluster's endpoint %s is not usable: %s", current, fact.UnusableReason))
		}
		if isUnassignedIP(l, current.Host) {
			return cond(metav1.ConditionTrue, clusterv1.ReasonEndpointAddressNotAssigned, fmt.Sprintf("The Cluster's control plane endpoint is %s, but the LoadBalancer's address is %s: request the endpoint's IP address in the LoadBalancer's spec.addresses, or forward its traffic there.", current, fact.Allocated.Host))
		}
		return cond(metav1.ConditionTrue, clusterv1.ReasonPublished, "")
	case at >= 0:
		return no(p.Problems[at].Reason, p.Problems[at].Message)
	case p.WaitReason != "":
		return pending(p.WaitReason)
	}
	return no(clusterv1.ReasonPending, "waiting for the Cluster's control plane endpoint to be set")
}

// awaitsRequestedAddress reports whether l requests an address and has not been given one.
func awaitsRequestedAddress(l *clusterv1.LoadBalancer) bool {
	allocated := meta.IsStatusConditionTrue(l.Status.Conditions, clusterv1.ConditionAddressAllocated)
	return len(l.Spec.Addresses) > 0 && len(l.Status.Addresses) == 0 && !allocated
}

// isUnassignedIP reports whether host is an IP address that differs from all addresses of l. It returns false
// if l has none yet. host is the Cluster's control plane endpoint, so the EndpointPublished condition then
// warns that its traffic may not reach l.
func isUnassignedIP(l *clusterv1.LoadBalancer, host string) bool {
	want, err := netip.ParseAddr(host)
	if err != nil || len(l.Status.Addresses) == 0 {
		return false
	}
	return !slices.ContainsFunc(l.Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool {
		is, err := netip.ParseAddr(a.Value)
		return err != nil || is.Unmap() == want.Unmap() // Treat a DNS name in the LoadBalancer's status as a match, because it might resolve to the wanted IP address.
	})
}
