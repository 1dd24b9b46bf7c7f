package provider

import (
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// release deletes the provider object of a deleted LoadBalancer, even if a user created the object.
// It returns a progress message, or "" once the object is gone.
func (k *Backend) release(ctx context.Context, l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) (progress string, err error) {
	ref, has := recordedReference(l)
	if !has {
		var ok bool
		ref, _, ok = desiredReference(l, class)
		if !ok {
			return "", nil
		}
	}
	t, err := k.remove(ctx, l, ref)
	switch {
	// If l records no provider object and RBAC denies access to the kind, the manager cannot have created
	// one.
	case err != nil || t == nil, !has && t.reason == clusterv1.ReasonProviderForbidden:
		return "", err
	}
	return t.message, nil
}

// detach deletes the provider object of a LoadBalancer that now uses another backend. If a user
// created the object, detach only removes its owner reference. It returns a progress message, or ""
// when done.
func (k *Backend) detach(ctx context.Context, l *clusterv1.LoadBalancer) (progress string, err error) {
	ref, has := recordedReference(l)
	if !has {
		return "", nil
	}
	if pauseReason, err := k.PauseReason(ctx, l); err != nil || pauseReason != "" {
		return pauseReason, err
	}
	t := pendingDrain(l, ref)
	if t == nil {
		if t, err = k.disown(ctx, l, ref); err != nil {
			return "", err
		}
	}
	if t != nil {
		return t.message, nil
	}
	return "", k.recordReference(ctx, l, "")
}

// disown deletes the provider object of l if the manager created it from a template. An object that
// a user created only loses its owner reference and keeps working. disown returns a nil blocker
// once it has finished.
func (k *Backend) disown(ctx context.Context, l *clusterv1.LoadBalancer, ref reference) (*blocker, error) {
	o, t, err := k.getOwned(ctx, l, ref)
	if err != nil || t != nil || o == nil {
		return t, err
	}
	if hasAnnotation(o, v1alpha1.AnnotationClonedFromTemplate) {
		return k.remove(ctx, l, ref)
	}
	next := o.DeepCopy()
	next.SetOwnerReferences(nonControllerOwners(o))
	return k.patch(ctx, o, next, "writing", ref.describe(l.Namespace))
}

// getOwned reads a provider object from the API server. It returns nil if the object does not exist
// or l does not own it.
func (k *Backend) getOwned(ctx context.Context, l *clusterv1.LoadBalancer, ref reference) (*unstructured.Unstructured, *blocker, error) {
	kind, t, err := k.preferredVersion(ref.GroupKind)
	switch {
	case err != nil:
		return nil, nil, err
	case t != nil:
		return nil, nil, nil // Without the CRD, the object cannot exist.
	}
	o, err := k.read(ctx, k.Reader, kind, l.Namespace, ref.Name)
	if t, err := classifyError(err, "reading", ref.describe(l.Namespace)); err != nil || t != nil {
		return nil, t, err
	}
	if o == nil || OwnerOf(o) != l.Name {
		k.forget(l.Namespace, ref)
		return nil, nil, nil
	}
	return o, nil, nil
}

// remove deletes the provider object of l. Until the object is gone, it returns a blocker that says
// what the deletion is waiting for.
func (k *Backend) remove(ctx context.Context, l *clusterv1.LoadBalancer, ref reference) (*blocker, error) {
	o, t, err := k.getOwned(ctx, l, ref)
	if err != nil || t != nil || o == nil {
		return t, err
	}
	if _, _, err := k.ensureWatch(ctx, ref.GroupKind); err != nil { // The watch enqueues l when the object is gone.
		return nil, err
	}
	if o.GetDeletionTimestamp() == nil {
		uid := o.GetUID()
		err := client.IgnoreNotFound(k.Client.Delete(ctx, o, client.Preconditions{UID: &uid}))
		if t, err := classifyError(err, "deleting", ref.describe(l.Namespace)); err != nil || t != nil {
			return t, err
		}
		k.Logger.Info("deleted provider object", "loadbalancer", l.Namespace+"/"+l.Name, "kind", ref.Kind, "name", ref.Name)
		return newBlocker(clusterv1.ReasonWaitingForProvider, "%s is being deleted", ref.describe(l.Namespace)), nil
	}
	return newBlocker(clusterv1.ReasonWaitingForProvider, "deletion of %s is waiting for finalizers %s; check the provider's controller and that object's conditions%s", ref.describe(l.Namespace), strings.Join(o.GetFinalizers(), ", "), conditionSuffix(o, "Degraded")), nil
}

// conditionSuffix formats a condition of o for the end of a message. It returns "" unless the
// condition is true and has a message.
func conditionSuffix(o *unstructured.Unstructured, kind string) string {
	if c, ok := conditions(o)[kind]; ok && c.Status == metav1.ConditionTrue && c.Message != "" {
		return fmt.Sprintf(" (it reports %s: %s)", c.Reason, strings.TrimSuffix(c.Message, "."))
	}
	return ""
}
