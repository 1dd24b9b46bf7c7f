package service

import (
	"context"
	"encoding/json"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Each patch includes the Service's UID, so that it cannot apply to a recreated Service.

// claimPatch marks s as managed by the agent, with a finalizer and an annotation. It also removes a
// finalizer that the agent no longer needs.
func claimPatch(s *v1.Service, at serviceclaim.PublishMode) map[string]any {
	annotations := map[string]any{v1alpha1.AnnotationLoadBalancer: hubname.For(Key(s))}
	if adoptsAddresses(s, at) {
		annotations[v1alpha1.AnnotationAdoptedAddresses] = FormatAddresses(s.Status.LoadBalancer.Ingress)
	}

	meta := map[string]any{"uid": s.UID, "annotations": annotations}
	add, remove := serviceclaim.FinalizerChanges(s, at)
	if add != "" {
		meta["finalizers"] = []string{add}
	}
	if remove != "" {
		meta["$deleteFromPrimitiveList/finalizers"] = []string{remove}
	}
	return map[string]any{"metadata": meta}
}

// publishPatch returns one patch that sets a Service's addresses and its Programmed condition. One
// patch is enough even if the addresses go into an annotation, because the status subresource also
// accepts annotations. direct is the value of AnnotationDirectAddresses. A nil condition leaves the
// existing one unchanged.
func publishPatch(
	s *v1.Service, at serviceclaim.PublishMode, ingress []v1.LoadBalancerIngress, direct string, condition *metav1.Condition,
) map[string]any {
	meta, status := map[string]any{"uid": s.UID}, map[string]any{}
	published := ""
	if at == serviceclaim.InStatus {
		status["loadBalancer"] = map[string]any{"ingress": ingress}
	} else {
		published = FormatAddresses(ingress)
	}

	annotations := map[string]any{}
	for key, value := range map[string]string{v1alpha1.AnnotationPublishedAddresses: published, v1alpha1.AnnotationDirectAddresses: direct} {
		if value != "" {
			annotations[key] = value
		} else if _, annotated := s.Annotations[key]; annotated {
			annotations[key] = nil
		}
	}
	if len(annotations) > 0 {
		meta["annotations"] = annotations
	}

	if condition != nil {
		status["conditions"] = []any{condition}
	}
	return map[string]any{"metadata": meta, "status": status}
}

func rawPatch(patch map[string]any) (client.Patch, error) {
	b, err := json.Marshal(patch)
	if err != nil {
		return nil, fmt.Errorf("encoding a patch: %w", err)
	}
	return client.RawPatch(types.StrategicMergePatchType, b), nil
}

// patch patches a Service and tracks the write until it reaches the cache. It ignores NotFound
// errors.
func (r *adapter) patch(ctx context.Context, s *v1.Service, what string, patch map[string]any) error {
	p, err := rawPatch(patch)
	if err != nil {
		return err
	}
	response := &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}}
	err = r.Tenant.Patch(ctx, response, p, client.FieldOwner(v1alpha1.AgentFieldManager))
	return r.recordPatch(s, what, response, err)
}

func (r *adapter) patchStatus(ctx context.Context, s *v1.Service, patch map[string]any) error {
	p, err := rawPatch(patch)
	if err != nil {
		return err
	}
	response := &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}}
	err = r.Tenant.Status().Patch(ctx, response, p, client.FieldOwner(v1alpha1.AgentFieldManager))
	return r.recordPatch(s, "status", response, err)
}

// recordPatch handles the result of a patch of s, and counts it in the metrics. It remembers the new resource
// version, so that Prepare delays the next sync until the cache shows the patch. A Service that was deleted
// meanwhile is not an error.
func (r *adapter) recordPatch(s *v1.Service, what string, response *v1.Service, err error) error {
	r.Metrics.RecordWrite(syncer.Tenant, what, err)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("writing %s of Service %s: %w", what, Key(s), err)
	}
	r.patches.Expect(Key(s), struct{}{}, response.ResourceVersion)
	return nil
}

// removeStatus removes the agent's condition and published addresses from s.
func (r *adapter) removeStatus(ctx context.Context, s *v1.Service, finalizer string) error {
	// A Service that only changes its class must not carry its addresses over to the new one.
	var keep []v1.LoadBalancerIngress
	if _, ours := r.filter.Class(s); !ours {
		keep = serviceclaim.ForeignIngress(s)
	}

	_, annotated := s.Annotations[v1alpha1.AnnotationPublishedAddresses]
	annotated = annotated || s.Annotations[v1alpha1.AnnotationDirectAddresses] != ""
	showsOwn := serviceclaim.OwnsIngress(s, finalizer) && len(s.Status.LoadBalancer.Ingress) > len(keep)
	if !serviceclaim.HasCondition(s) && !annotated && !showsOwn {
		return nil
	}
	return r.patchStatus(ctx, s, serviceclaim.ClearStatusPatch(s, finalizer, keep))
}
