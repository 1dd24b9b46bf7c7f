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

// release deletes the provider object of a deleted LoadBalancer, even if the object was adopted. It
// returns a progress message, or "" once the object is gone.
func (k *Kinds) release(ctx context.Context, l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) (left string, err error) {
	of, has := noted(l)
	if !has {
		var may bool
		if of, _, may = wanted(l, class); !may {
			return "", nil
		}
	}
	t, err := k.remove(ctx, l, of)
	switch {
	case err != nil || t == nil, !has && t.reason == clusterv1.ReasonProviderForbidden: // With no recorded object and no access, nothing was created.
		return "", err
	}
	return t.message, nil
}

// detach releases the provider object of a LoadBalancer that now uses another backend. It returns a
// progress message, or "" when done.
func (k *Kinds) detach(ctx context.Context, l *clusterv1.LoadBalancer) (left string, err error) {
	of, has := noted(l)
	if !has {
		return "", nil
	}
	if still, err := k.Still(ctx, l); err != nil || still != "" {
		return still, err
	}
	t := drains(l, of)
	if t == nil {
		if t, err = k.leave(ctx, l, of); err != nil {
			return "", err
		}
	}
	if t != nil {
		return t.message, nil
	}
	return "", k.note(ctx, l, "")
}

// disown deletes a provider object that was cloned from a template. An adopted object only loses
// its owner reference and keeps working. The blocker is nil when done.
func (k *Kinds) leave(ctx context.Context, l *clusterv1.LoadBalancer, of reference) (*trouble, error) {
	o, t, err := k.live(ctx, l, of)
	if err != nil || t != nil || o == nil {
		return t, err
	}
	if hasAnnotation(o, v1alpha1.AnnotationTemplate) {
		return k.remove(ctx, l, of)
	}
	next := o.DeepCopy()
	next.SetOwnerReferences(others(o))
	return k.patch(ctx, o, next, "writing", of.text(l.Namespace))
}

// getOwned reads a provider object from the API server. It returns nil if the object does not exist
// or l does not own it.
func (k *Kinds) live(ctx context.Context, l *clusterv1.LoadBalancer, of reference) (*unstructured.Unstructured, *trouble, error) {
	kind, t, err := k.served(of.GroupKind)
	switch {
	case err != nil:
		return nil, nil, err
	case t != nil:
		return nil, nil, nil // Without the CRD, the object cannot exist.
	}
	o, err := k.read(ctx, k.Reader, kind, l.Namespace, of.Name)
	if t, err := refusedBy(err, "reading", of.text(l.Namespace)); err != nil || t != nil {
		return nil, t, err
	}
	if o == nil || OwnerOf(o) != l.Name {
		k.forget(l.Namespace, of)
		return nil, nil, nil
	}
	return o, nil, nil
}

// remove deletes the provider object of l. It returns a blocker until the object is gone.
func (k *Kinds) remove(ctx context.Context, l *clusterv1.LoadBalancer, of reference) (*trouble, error) {
	o, t, err := k.live(ctx, l, of)
	if err != nil || t != nil || o == nil {
		return t, err
	}
	if _, _, err := k.follow(ctx, of.GroupKind); err != nil { // The watch enqueues l when the object is gone.
		return nil, err
	}
	if o.GetDeletionTimestamp() == nil {
		uid := o.GetUID()
		err := client.IgnoreNotFound(k.Client.Delete(ctx, o, client.Preconditions{UID: &uid}))
		if t, err := refusedBy(err, "deleting", of.text(l.Namespace)); err != nil || t != nil {
			return t, err
		}
		k.Logger.Info("deleted provider object", "loadbalancer", l.Namespace+"/"+l.Name, "kind", of.Kind, "name", of.Name)
		return problem(clusterv1.ReasonWaitingForProvider, "%s is being deleted", of.text(l.Namespace)), nil
	}
	return problem(clusterv1.ReasonWaitingForProvider, "deletion of %s is waiting for finalizers %s; check its conditions and the provider's controller%s", of.text(l.Namespace), strings.Join(o.GetFinalizers(), ", "), word(o, "Degraded")), nil
}

// conditionSuffix formats a condition of o for the end of a message. It returns "" unless the
// condition is true and has a message.
func word(o *unstructured.Unstructured, kind string) string {
	if c, ok := conditions(o)[kind]; ok && c.Status == metav1.ConditionTrue && c.Message != "" {
		return fmt.Sprintf(" (it reports %s: %s)", c.Reason, strings.TrimSuffix(c.Message, "."))
	}
	return ""
}
