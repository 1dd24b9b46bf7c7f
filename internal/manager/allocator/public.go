package allocator

import (
	"context"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"k8s.io/apimachinery/pkg/api/equality"
)

// SetPublic writes spec.public and spec.external of an Address. It fails with a conflict if a is outdated.
// The holders are enqueued, and their next [Result] has the new values and version.
func (k *Allocator) SetPublic(
	ctx context.Context, a *v1alpha1.Address, public []v1alpha1.PublicAddress, external *v1alpha1.AddressExternal,
) error {
	if slices.Equal(a.Spec.Public, public) && equality.Semantic.DeepEqual(a.Spec.External, external) {
		return nil
	}
	next := a.DeepCopy()
	next.Spec.Public, next.Spec.External = slices.Clone(public), external.DeepCopy()
	return k.update(ctx, next)
}

// publicOf returns the spec.public and spec.external to write with e. For an Address behind an external
// load balancer, it preserves what SetPublic wrote. Otherwise, the public address comes from the pool. The
// caller must hold k.mu.
func (k *Allocator) publicOf(e ipam.Entry) ([]v1alpha1.PublicAddress, *v1alpha1.AddressExternal) {
	if r := k.objects[e.Name]; r != nil && r.object.Spec.External != nil {
		return slices.Clone(r.object.Spec.Public), r.object.Spec.External.DeepCopy()
	}
	if k.allocations.HasExternalLoadBalancer(e.Pool) {
		return nil, &v1alpha1.AddressExternal{}
	}
	return slices.Clone(k.allocations.DesiredPublic(e)), nil
}
