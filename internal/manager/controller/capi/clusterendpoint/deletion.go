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
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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

// providerKind returns the kind of the provider's object that implements l, or "" if there is none. During
// the deletion of a Cluster, the kind tells releaseNetwork whether l uses the Cluster's cloud network, and
// would block its deletion.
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

// releaseLoadBalancer deletes l, unless it serves more than Cluster c. In that case it warns on the Cluster
// that l may block the deletion.
func (r *Reconciler) releaseLoadBalancer(ctx context.Context, c *unstructured.Unstructured, l *clusterv1.LoadBalancer) error {
	other, err := r.otherUse(ctx, c, l)
	if err != nil {
		return err
	}
	if other != "" {
		r.recordEvent(c, "Warning", EventDeletionBlocked, fmt.Sprintf(
			"LoadBalancer %s is kept because %s. If it is in the Cluster's network, the deletion cannot finish until you delete it.", l.Name, other))
		return nil
	}

	err = r.Client.Delete(ctx, l, client.Preconditions{UID: &l.UID, ResourceVersion: &l.ResourceVersion})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	r.Logger.Info("deleted the LoadBalancer of a deleted Cluster", "loadbalancer", l.Namespace+"/"+l.Name, "cluster", c.GetName())
	return nil
}

// otherUse returns a clause that says what l serves besides the Machines of Cluster c, or "". It reads from
// the API server, because a deletion cannot be undone.
func (r *Reconciler) otherUse(ctx context.Context, c *unstructured.Unstructured, l *clusterv1.LoadBalancer) (string, error) {
	if !translate.TargetsMachines(l) {
		return "its targets are not the Cluster's Machines", nil
	}
	if targetstate.ClusterName(l) == c.GetName() {
		return "", nil // It selects only that Cluster's Machines, and no other Cluster can get its endpoint.
	}

	// Only the Cluster's annotation links the two, and anyone who can create a Cluster can set that.
	if l.Spec.Role == clusterv1.RoleWorkload {
		return "it is not a control plane load balancer", nil
	}
	other, err := r.otherClusterThatNames(ctx, c, l.Name)
	if err != nil || other != "" {
		return "Cluster " + other + " refers to it", err
	}
	other, err = r.firstSelectedMachine(ctx, c, l)
	if err != nil || other != "" {
		return "it selects Machine " + other, err
	}
	return "", nil
}

// otherClusterThatNames returns a Cluster besides c whose annotations select the named LoadBalancer, or "". c
// is being deleted, and a LoadBalancer that another Cluster still needs must not be deleted with it.
func (r *Reconciler) otherClusterThatNames(ctx context.Context, c *unstructured.Unstructured, loadBalancer string) (string, error) {
	clusters := &unstructured.UnstructuredList{}
	clusters.SetGroupVersionKind(c.GroupVersionKind().GroupVersion().WithKind("ClusterList"))
	if err := r.Reader.List(ctx, clusters, client.InNamespace(c.GetNamespace())); err != nil {
		return "", fmt.Errorf("listing the Clusters of namespace %s: %w", c.GetNamespace(), err)
	}

	for i := range clusters.Items {
		other := &clusters.Items[i]
		if other.GetName() == c.GetName() {
			continue
		}
		control, err := contract.Resolve(ctx, r.Reader, r.Mapper, other, "controlPlaneRef")
		if err != nil {
			return "", err
		}
		if targetstate.ControlPlaneLoadBalancerName(other.GetName(), other.GetAnnotations(), control.Annotations()) == loadBalancer {
			return other.GetName(), nil
		}
	}
	return "", nil
}

// firstSelectedMachine returns a Machine that l selects, or "". It runs at the end of the deletion of Cluster
// c, whose own Machines are gone by then. A result therefore means that l serves another Cluster, and must
// not be deleted with c.
func (r *Reconciler) firstSelectedMachine(ctx context.Context, c *unstructured.Unstructured, l *clusterv1.LoadBalancer) (string, error) {
	selector, err := targetstate.Selector(l)
	if err != nil {
		return "", nil //nolint:nilerr // An invalid selector selects nothing.
	}

	machines := &metav1.PartialObjectMetadataList{}
	machines.SetGroupVersionKind(c.GroupVersionKind().GroupVersion().WithKind("MachineList"))
	err = r.Reader.List(ctx, machines, client.InNamespace(l.Namespace), client.MatchingLabelsSelector{Selector: selector}, client.Limit(1))
	if err != nil {
		return "", fmt.Errorf("listing the Machines of LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	if len(machines.Items) == 0 {
		return "", nil
	}
	return machines.Items[0].Name, nil
}
