package kube

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
)

// AddFinalizer patches a finalizer onto o. It does nothing if o already has it or is being deleted.
func AddFinalizer(ctx context.Context, c client.Client, o client.Object, finalizer string) error {
	if o.GetDeletionTimestamp() != nil || controllerutil.ContainsFinalizer(o, finalizer) {
		return nil
	}
	return patchFinalizers(ctx, c, o, func() { controllerutil.AddFinalizer(o, finalizer) })
}

// RemoveFinalizer removes a finalizer from o with a patch. It ignores NotFound errors.
func RemoveFinalizer(ctx context.Context, c client.Client, o client.Object, finalizer string) error {
	if !controllerutil.ContainsFinalizer(o, finalizer) {
		return nil
	}
	return client.IgnoreNotFound(patchFinalizers(ctx, c, o, func() { controllerutil.RemoveFinalizer(o, finalizer) }))
}

// patchFinalizers calls change, which edits the finalizers of o, and writes the result. A merge patch replaces
// the whole list, so the patch fails if o is stale. It could otherwise undo another controller's change.
func patchFinalizers(ctx context.Context, c client.Client, o client.Object, change func()) error {
	old, ok := o.DeepCopyObject().(client.Object)
	if !ok {
		return fmt.Errorf("copying %T %s", o, o.GetName())
	}
	change()
	if err := PatchWithLock(ctx, c, old, o); err != nil {
		return fmt.Errorf("patching finalizers of %T %s: %w", o, o.GetName(), err)
	}
	return nil
}

// SetDeletionBlocked sets the DeletionBlocked condition, or removes it if message is empty.
func SetDeletionBlocked(list *[]metav1.Condition, generation int64, message string) {
	if message == "" {
		meta.RemoveStatusCondition(list, v1alpha1.ConditionDeletionBlocked)
		return
	}
	conditions.Put(list, metav1.Condition{
		Type: v1alpha1.ConditionDeletionBlocked, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonInUse, Message: message, ObservedGeneration: generation,
	})
}

// EventFenced is the reason of the event that is recorded when a proxy is marked as out of service.
const EventFenced = "Fenced"

// Fence marks a proxy as out of service by setting spec.fenced. The manager then no longer waits
// for that proxy to confirm changes. Fence returns false if the field was already set.
func Fence(ctx context.Context, c client.Client, p *v1alpha1.Proxy, f v1alpha1.Fence) (bool, error) {
	if p.Spec.Fenced != nil {
		return false, nil
	}
	old := p.DeepCopy()
	p.Spec.Fenced = &f
	if err := c.Patch(ctx, p, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}), client.FieldOwner(FieldManager)); err != nil {
		return false, fmt.Errorf("marking proxy %s as out of service: %w", p.Name, err)
	}
	return true, nil
}
