package install

import (
	"context"
	"errors"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// deletionPolicy names the admission policy that refuses mistaken deletions, and its binding.
const deletionPolicy = "fairlead-deletion"

// allowDeletion overrides the deletion policies for one object.
func (c *Cluster) allowDeletion(ctx context.Context, o client.Object) error {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"true"}}}`, v1alpha1.AnnotationAllowDeletion)
	if err := c.Patch(ctx, o, client.RawPatch(types.MergePatchType, patch)); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("allowing the deletion of %s: %w", o.GetName(), err)
	}
	return nil
}

// withoutProtection annotates o so that the admission policy against mistaken deletions lets it be deleted, and
// calls remove. If that fails, it removes the annotation, so that o does not stay unprotected.
func (h *Hub) withoutProtection(ctx context.Context, o client.Object, remove func() error) error {
	if err := h.allowDeletion(ctx, o); err != nil {
		return err
	}
	removeErr := remove()
	if removeErr == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second) // The failure may be a timeout.
	defer cancel()
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:null}}}`, v1alpha1.AnnotationAllowDeletion)
	if err := h.Patch(ctx, o, client.RawPatch(types.MergePatchType, patch)); client.IgnoreNotFound(err) != nil {
		return errors.Join(removeErr, fmt.Errorf("removing the annotation %s from %s: %w", v1alpha1.AnnotationAllowDeletion, o.GetName(), err))
	}
	return removeErr
}

// waitUntilDeletable waits because the API server evaluates policies from its caches.
func (h *Hub) waitUntilDeletable(ctx context.Context, o client.Object) error {
	return h.wait(ctx, "the deletion protection to end", func() error {
		return client.IgnoreNotFound(h.Delete(ctx, o, client.DryRunAll))
	})
}

// removeDeletionPolicy deletes the deletion policy. Helm would delete it only after the objects that it protects.
func (h *Hub) removeDeletionPolicy(ctx context.Context) error {
	name := metav1.ObjectMeta{Name: deletionPolicy}
	noFinalizers := client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`))
	objects := []client.Object{
		&admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: name},
		&admissionv1.ValidatingAdmissionPolicy{ObjectMeta: name},
	}
	for _, o := range objects {
		err := h.Patch(ctx, o, noFinalizers)
		if err == nil {
			err = h.Delete(ctx, o)
		}
		if client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("deleting the admission policy %s: %w", deletionPolicy, err)
		}
	}
	return h.waitUntilDeletable(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.ProxyNamespace}})
}
