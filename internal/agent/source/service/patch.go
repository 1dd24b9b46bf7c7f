package service

import (
	"context"
	"encoding/json"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// The patches of a Service name its UID, so that none meets a later Service of the same name.

// holdPatch puts finalizer and mark on a Service, and takes off the finalizer that it has from when it was served otherwise.
func holdPatch(s *v1.Service, at Place) map[string]any {
	meta := map[string]any{
		"uid":         s.UID,
		"annotations": map[string]any{v1alpha1.AnnotationLoadBalancer: Name(Key(s))},
	}
	add, remove := Finalizers(s, at)
	if add != "" {
		meta["finalizers"] = []string{add}
	}
	if remove != "" {
		meta["$deleteFromPrimitiveList/finalizers"] = []string{remove}
	}
	return map[string]any{"metadata": meta}
}

// unholdPatch takes both away; held is the finalizer, empty if none is ours.
func unholdPatch(s *v1.Service, held string) map[string]any {
	meta := map[string]any{"uid": s.UID, "annotations": map[string]any{v1alpha1.AnnotationLoadBalancer: nil}}
	if held != "" {
		meta["$deleteFromPrimitiveList/finalizers"] = []string{held}
	}
	return map[string]any{"metadata": meta}
}

// publishPatch writes what the user reads, all at once: the API server takes annotations with a Service's status. A nil condition
// is left as it is.
func publishPatch(s *v1.Service, at Place, ingress []v1.LoadBalancerIngress, condition *metav1.Condition) map[string]any {
	meta, status := map[string]any{"uid": s.UID}, map[string]any{}
	_, annotated := s.Annotations[v1alpha1.AnnotationPublished]
	switch {
	case at == InStatus:
		status["loadBalancer"] = map[string]any{"ingress": ingress}
		if annotated {
			meta["annotations"] = map[string]any{v1alpha1.AnnotationPublished: nil}
		}
	case len(ingress) > 0:
		meta["annotations"] = map[string]any{v1alpha1.AnnotationPublished: Published(ingress)}
	}
	if condition != nil {
		status["conditions"] = []any{condition}
	}
	return map[string]any{"metadata": meta, "status": status}
}

// emptyPatch takes from a Service what publishPatch wrote there, with the addresses in its status where they are ours: another
// controller's may have changed since they were read.
func emptyPatch(s *v1.Service, addresses bool) map[string]any {
	status := map[string]any{"conditions": []any{map[string]any{"$patch": "delete", "type": ConditionProgrammed}}}
	if addresses {
		status["loadBalancer"] = map[string]any{"ingress": nil}
	}
	return map[string]any{
		"metadata": map[string]any{"uid": s.UID, "annotations": map[string]any{v1alpha1.AnnotationPublished: nil}},
		"status":   status,
	}
}

func rawPatch(patch map[string]any) (client.Patch, error) {
	b, err := json.Marshal(patch)
	if err != nil {
		return nil, fmt.Errorf("encoding a patch: %w", err)
	}
	return client.RawPatch(types.StrategicMergePatchType, b), nil
}

// patch writes to a Service, and remembers it until the cache shows it. A Service that is gone is no error.
func (r *adapter) patch(ctx context.Context, s *v1.Service, what string, patch map[string]any) error {
	p, err := rawPatch(patch)
	if err != nil {
		return err
	}
	answer := &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}}
	err = r.Tenant.Patch(ctx, answer, p, client.FieldOwner(syncer.FieldManager))
	return r.patched(s, what, answer, err)
}

func (r *adapter) patchStatus(ctx context.Context, s *v1.Service, patch map[string]any) error {
	p, err := rawPatch(patch)
	if err != nil {
		return err
	}
	answer := &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}}
	err = r.Tenant.Status().Patch(ctx, answer, p, client.FieldOwner(syncer.FieldManager))
	return r.patched(s, "status", answer, err)
}

func (r *adapter) patched(s *v1.Service, what string, answer *v1.Service, err error) error {
	r.Metrics.RecordWrite(syncer.Tenant, what, err)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("writing %s of Service %s: %w", what, Key(s), err)
	}
	r.patches.Expect(Key(s), struct{}{}, answer.ResourceVersion)
	return nil
}

// empty takes our words out of a Service.
func (r *adapter) empty(ctx context.Context, s *v1.Service, held string) error {
	_, annotated := s.Annotations[v1alpha1.AnnotationPublished]
	ours := Showed(s, held)
	if !Told(s) && !annotated && !(ours && len(s.Status.LoadBalancer.Ingress) > 0) {
		return nil
	}
	return r.patchStatus(ctx, s, emptyPatch(s, ours))
}
