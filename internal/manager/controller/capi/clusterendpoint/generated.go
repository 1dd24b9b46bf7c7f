package clusterendpoint

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// generatedOwner returns the owner for a generated ClusterEndpoint: the object that provided the endpoint, or
// else the Cluster. A generated ClusterEndpoint is one that this controller creates to mirror the Cluster's
// control plane endpoint.
func generatedOwner(from rules.Source, c *unstructured.Unstructured, infra, control contract.Reference, lbs *loadBalancerSet) metav1.OwnerReference {
	switch {
	case from == rules.FromInfraCluster && infra.Object != nil:
		return ownedBy(infra.Object)
	case from == rules.FromControlPlane && control.Object != nil:
		return ownedBy(control.Object)
	case from == rules.FromLoadBalancer && lbs.primary != nil:
		return metav1.OwnerReference{APIVersion: clusterv1.GroupVersion.String(), Kind: "LoadBalancer", Name: lbs.primary.Name, UID: lbs.primary.UID}
	}
	return ownedBy(c)
}

// pruneStale deletes ClusterEndpoints that were generated for an earlier Cluster with the same
// name, and returns the remaining ClusterEndpoints. If such a ClusterEndpoint matches the current
// endpoint of c, pruneStale assigns it to c instead, because c may be the same Cluster restored
// from a backup with a new UID.
func (r *Reconciler) pruneStale(
	ctx context.Context,
	c *unstructured.Unstructured,
	infra, control contract.Reference,
	lbs *loadBalancerSet,
	all []clusterv1.ClusterEndpoint,
) ([]clusterv1.ClusterEndpoint, error) {
	var out []clusterv1.ClusterEndpoint
	for i := range all {
		e := &all[i]
		_, generated := e.Annotations[clusterv1.GeneratedFromAnnotation]
		if !generated || e.Annotations[clusterv1.GeneratedForAnnotation] == string(c.GetUID()) {
			out = append(out, *e)
			continue
		}
		if input := endpointInput(e); contract.Endpoint(c).IsComplete() && input.Equivalent(contract.Endpoint(c)) {
			if err := r.adopt(ctx, c, generatedOwner(input.Source, c, infra, control, lbs), e); err != nil {
				return nil, err
			}
			out = append(out, *e)
			continue
		}
		if err := r.deleteGenerated(ctx, e); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// adopt marks a generated ClusterEndpoint as belonging to Cluster c and sets its owner reference.
// It keeps the annotation that records the endpoint's source.
func (r *Reconciler) adopt(ctx context.Context, c *unstructured.Unstructured, owner metav1.OwnerReference, e *clusterv1.ClusterEndpoint) error {
	old := e.DeepCopy()
	e.Annotations[clusterv1.GeneratedForAnnotation] = string(c.GetUID())
	e.OwnerReferences = ownersFor(owner, c)
	if err := r.Client.Patch(ctx, e, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager)); err != nil {
		return fmt.Errorf("assigning Cluster %s to the generated ClusterEndpoint %s/%s: %w", c.GetName(), e.Namespace, e.Name, err)
	}
	return nil
}

// ownersFor returns the owner references of a generated ClusterEndpoint. One that belongs to a
// LoadBalancer also belongs to Cluster c. Otherwise, the garbage collector could delete it with the
// LoadBalancer, and a recreated LoadBalancer would not request the Cluster's address.
func ownersFor(owner metav1.OwnerReference, c *unstructured.Unstructured) []metav1.OwnerReference {
	if owner.Kind == "LoadBalancer" {
		return []metav1.OwnerReference{owner, ownedBy(c)}
	}
	return []metav1.OwnerReference{owner}
}

// hasOwners reports whether e has the given owners, and no other LoadBalancer. syncGenerated uses it to
// notice that the Cluster's LoadBalancer was recreated or replaced, and then updates the owner references.
func hasOwners(e *clusterv1.ClusterEndpoint, want []metav1.OwnerReference) bool {
	missing := sets.New[types.UID]()
	for _, o := range want {
		missing.Insert(o.UID)
	}
	for _, o := range e.OwnerReferences {
		if o.Kind == "LoadBalancer" && !missing.Has(o.UID) {
			return false
		}
		missing.Delete(o.UID)
	}
	return missing.Len() == 0
}

func ownedBy(o *unstructured.Unstructured) metav1.OwnerReference {
	return metav1.OwnerReference{APIVersion: o.GetAPIVersion(), Kind: o.GetKind(), Name: o.GetName(), UID: o.GetUID()}
}

// deleteGenerated deletes a generated ClusterEndpoint unless it has changed since it was read.
func (r *Reconciler) deleteGenerated(ctx context.Context, e *clusterv1.ClusterEndpoint) error {
	if err := r.Client.Delete(ctx, e, client.Preconditions{UID: &e.UID, ResourceVersion: &e.ResourceVersion}); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting the generated ClusterEndpoint %s/%s: %w", e.Namespace, e.Name, err)
	}
	return nil
}

// syncGenerated creates, updates or deletes the generated ClusterEndpoint according to plan. That object
// mirrors the Cluster's control plane endpoint, and records which object provided it. syncGenerated returns
// the Cluster's resulting ClusterEndpoints, including those that users created.
func (r *Reconciler) syncGenerated(ctx context.Context, c *unstructured.Unstructured, owner metav1.OwnerReference, all []clusterv1.ClusterEndpoint, plan rules.Plan) ([]clusterv1.ClusterEndpoint, error) {
	var out []clusterv1.ClusterEndpoint
	found := false
	for i := range all {
		e := &all[i]
		if _, generated := e.Annotations[clusterv1.GeneratedFromAnnotation]; !generated {
			out = append(out, *e)
			continue
		}
		if plan.Generated == nil || found {
			if err := r.deleteGenerated(ctx, e); err != nil {
				return nil, err
			}
			continue
		}
		found = true
		old := e.DeepCopy()
		e.Spec.Host, e.Spec.Port, e.Spec.ServiceRef = plan.Generated.Host, plan.Generated.Port, nil
		if source := plan.Generated.Source; source == rules.FromInfraCluster || source == rules.FromControlPlane {
			// If the provider's endpoint reached the Cluster just before the LoadBalancer's, e still names
			// the LoadBalancer as the source, which would hide that traffic bypasses it.
			if endpointInput(e).Source == rules.FromLoadBalancer {
				e.Annotations[clusterv1.GeneratedFromAnnotation] = string(source)
				e.OwnerReferences = ownersFor(owner, c)
			}
		}
		if plan.Generated.Source == rules.FromLoadBalancer && plan.WaitReason == "" {
			if want := ownersFor(owner, c); !hasOwners(e, want) {
				e.OwnerReferences = want
			}
		}
		if !equality.Semantic.DeepEqual(old, e) {
			if err := r.Client.Patch(ctx, e, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager)); err != nil {
				return nil, fmt.Errorf("writing the generated ClusterEndpoint %s/%s: %w", e.Namespace, e.Name, err)
			}
		}
		out = append(out, *e)
	}
	if plan.Generated == nil || found {
		return out, nil
	}
	e, err := r.newGenerated(ctx, c, owner, *plan.Generated)
	if err != nil {
		return nil, err
	}
	if err := r.Client.Create(ctx, e, client.FieldOwner(kube.FieldManager)); err != nil {
		return nil, fmt.Errorf("creating the ClusterEndpoint of Cluster %s/%s: %w", c.GetNamespace(), c.GetName(), err)
	}
	return append(out, *e), nil
}

// newGenerated builds a generated ClusterEndpoint that is named after the Cluster. It adds a suffix
// if a user's or another Cluster's ClusterEndpoint has that name.
func (r *Reconciler) newGenerated(ctx context.Context, c *unstructured.Unstructured, owner metav1.OwnerReference, g rules.Generated) (*clusterv1.ClusterEndpoint, error) {
	e := &clusterv1.ClusterEndpoint{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: c.GetNamespace(), Name: c.GetName(),
			Labels:          map[string]string{clusterv1.ClusterNameLabel: c.GetName()},
			Annotations:     map[string]string{clusterv1.GeneratedFromAnnotation: string(g.Source), clusterv1.GeneratedForAnnotation: string(c.GetUID())},
			OwnerReferences: ownersFor(owner, c),
		},
		Spec: clusterv1.ClusterEndpointSpec{Cluster: c.GetName(), Host: g.Host, Port: g.Port, Type: clusterv1.ClusterEndpointAPIServer},
	}
	other := &clusterv1.ClusterEndpoint{}
	switch err := r.Client.Get(ctx, client.ObjectKeyFromObject(e), other); {
	case client.IgnoreNotFound(err) != nil:
		return nil, fmt.Errorf("reading ClusterEndpoint %s/%s: %w", e.Namespace, e.Name, err)
	case err != nil:
	case other.Spec.Cluster != e.Spec.Cluster, !endpointInput(other).Generated:
		e.Name += "-generated"
	}
	return e, nil
}
