package clusterendpoint

import (
	"context"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// isBeingDeleted reports whether Cluster API is deleting the infrastructure of a Cluster. It does not
// during clusterctl move.
func isBeingDeleted(c *unstructured.Unstructured) bool {
	return c.GetDeletionTimestamp() != nil && !contract.IsMoving(c) && !contract.IsPaused(c)
}

func networkUsers(infra contract.Reference) []string {
	return rules.InfraRuleFor(infra.Kind.Group, infra.Kind.Kind).NetworkUsers
}

// releaseNetwork deletes the LoadBalancers that would keep a deleted Cluster's network from being deleted.
// Those are the ones in the same cloud, and that serve only the Cluster's Machines. named is the
// LoadBalancer that the Cluster's annotations select, or "".
//
// Cluster API deletes the InfraCluster after the last Machine, so the endpoint works until then.
func (r *Reconciler) releaseNetwork(ctx context.Context, c *unstructured.Unstructured, infra contract.Reference, named string) error {
	if infra.Object == nil || infra.Object.GetDeletionTimestamp() == nil {
		return nil
	}
	if r.RemoteHub != nil {
		return nil // A management cluster outside the hub cannot use providers.
	}

	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.InNamespace(c.GetNamespace())); err != nil {
		return fmt.Errorf("listing the LoadBalancers of namespace %s: %w", c.GetNamespace(), err)
	}
	for i := range list.Items {
		l := &list.Items[i]
		owner := targetstate.ClusterName(l)
		belongs := owner == c.GetName() || owner == "" && l.Name == named
		if !belongs || l.DeletionTimestamp != nil {
			continue
		}

		kind, err := r.providerKind(ctx, l)
		if err == nil && slices.Contains(networkUsers(infra), kind) {
			err = r.releaseLoadBalancer(ctx, c, l)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// providerKind returns the kind of the provider's object that implements l, or "" if there is none.
func (r *Reconciler) providerKind(ctx context.Context, l *clusterv1.LoadBalancer) (string, error) {
	if l.Spec.InfrastructureRef != nil {
		return l.Spec.InfrastructureRef.Kind, nil
	}
	if l.Spec.ClassName == "" {
		return "", nil
	}

	class := &v1alpha1.LoadBalancerClass{}
	if err := r.Client.Get(ctx, client.ObjectKey{Name: l.Spec.ClassName}, class); client.IgnoreNotFound(err) != nil {
		return "", fmt.Errorf("reading LoadBalancerClass %s: %w", l.Spec.ClassName, err)
	}
	if class.Spec.InfrastructureTemplate == nil {
		return "", nil
	}
	return strings.TrimSuffix(class.Spec.InfrastructureTemplate.Kind, "Template"), nil
}

// releaseLoadBalancer deletes l unless something else than Cluster c depends on it.
func (r *Reconciler) releaseLoadBalancer(ctx context.Context, c *unstructured.Unstructured, l *clusterv1.LoadBalancer) error {
	if other := r.otherUse(c, l); other != "" {
		r.recordEvent(c, "Warning", EventDeletionBlocked, fmt.Sprintf(
			"LoadBalancer %s is kept because %s. If it is in the Cluster's network, the deletion cannot finish until you delete it.", l.Name, other))
		return nil
	}

	err := r.Client.Delete(ctx, l, client.Preconditions{UID: &l.UID, ResourceVersion: &l.ResourceVersion})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	r.Logger.Info("deleted the LoadBalancer of a deleted Cluster", "loadbalancer", l.Namespace+"/"+l.Name, "cluster", c.GetName())
	return nil
}

// otherUse returns a clause that says what l serves besides the Machines of Cluster c, or "".
func (r *Reconciler) otherUse(c *unstructured.Unstructured, l *clusterv1.LoadBalancer) string {
	if !translate.TargetsMachines(l) { // A LoadBalancer selects the Machines of only one Cluster.
		return "its targets are not the Cluster's Machines"
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for cluster := range r.clustersByLB[client.ObjectKeyFromObject(l)] {
		if cluster != c.GetName() {
			return "another Cluster refers to it"
		}
	}
	return ""
}
