package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	capicontract "fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/sdk/contract"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
)

// prepare builds the argument for Provider.Ensure, and writes the finalizer and spec.endpoint to
// the provider's custom resource. If it returns a Problem, the caller must not call the provider.
func (p *scope) prepare(ctx context.Context, l *clusterv1.LoadBalancer, cluster *unstructured.Unstructured) (Desired, *diagnostic.Problem, error) {
	spec, _ := p.object.Contract()
	if problem, err := p.checkID(ctx, spec); problem != nil || err != nil {
		return Desired{}, problem, err
	}
	controlPlane, unknown, err := p.isControlPlane(ctx, l, cluster)
	if err != nil || unknown != nil && spec.ID == "" {
		return Desired{}, unknown, err
	}
	p.rejected = unknown
	decision := resolveEndpoint(endpointSources{
		cluster: capicontract.ValidEndpoint(cluster), loadBalancer: endpointOrZero(l.Spec.Endpoint), object: endpointOrZero(spec.Endpoint),
		controlPlane: controlPlane, exists: spec.ID != "",
	})
	if decision.wait != nil {
		return Desired{}, decision.wait, nil
	}
	if p.tenant != nil {
		decision.followPorts(l.Spec.Ports)
	}
	p.endpointMismatch = decision.endpointMismatch
	w := Desired{
		Name: p.object.GetNamespace() + "/" + p.object.GetName(), Endpoint: decision.endpoint, Ports: effectivePorts(l, controlPlane, decision.endpoint),
		HealthCheck: p.healthCheck(l, controlPlane), SourceRanges: l.Spec.SourceRanges, ProxyProtocol: l.Spec.ProxyProtocol,
		ClientAffinity: l.Spec.SessionAffinity == clusterv1.SessionAffinityClientIP,
		Address:        spec.Address,
	}
	if !isSet(w.Endpoint) {
		w.Endpoint = clusterv1.Endpoint{}
	}
	if problem := cmp.Or(p.blocked, p.lackedSetting(l), p.Supports.validate(w, l)); problem != nil && spec.ID == "" {
		return Desired{}, problem, nil
	} else if problem != nil && unknown == nil {
		p.rejected = problem
	}
	if p.tenant != nil && len(w.SourceRanges) > 0 { // Source ranges that cannot be applied block all clients.
		p.blocked = p.rejected
	}
	var problem *diagnostic.Problem
	if w.Credentials, problem, err = p.credentials(ctx, p.object, cluster); problem != nil || err != nil {
		return Desired{}, problem, err
	}
	createdID := p.object.GetAnnotations()[contract.CreatedIDAnnotation]
	if err := p.patch(ctx, func(o Object) {
		spec, _ := o.Contract()
		controllerutil.AddFinalizer(o, contract.Finalizer)
		if decision.endpointToWrite != nil {
			spec.Endpoint = decision.endpointToWrite
		}
		if spec.ID == "" {
			spec.ID = createdID // Restore the ID if the object was reapplied without it.
		}
		saveCredentialRef(o, w.Credentials)
		// Even a failed call can change the source ranges, so the previous ones no longer count as applied.
		if o.GetAnnotations()[contract.SourceRangesAnnotation] != contract.SourceRangesDigest(w.SourceRanges) {
			setAnnotation(o, contract.SourceRangesAnnotation, "")
		}
	}); err != nil {
		return Desired{}, nil, err
	}
	w.Ref, err = p.ref(w.Credentials, cluster)
	w.Desired = new(w)
	return w, nil, err
}

func (p *scope) ref(c Credentials, cluster *unstructured.Unstructured) (Ref, error) {
	o, err := copyOf(p.object)
	spec, _ := p.object.Contract()
	ref := Ref{ID: spec.ID, Owner: string(p.object.GetUID()), Object: o, Credentials: c}
	if infra, found := capicontract.ReferenceOf(cluster, "infrastructureRef"); found {
		ref.InfraCluster = &clusterv1.ObjectReference{APIGroup: infra.Kind.Group, Kind: infra.Kind.Kind, Name: infra.Name}
	}
	return ref, err
}

// checkID returns a Problem if spec.id no longer names the external load balancer that this object
// created, or if another object manages that load balancer.
func (p *scope) checkID(ctx context.Context, spec *contract.Spec) (*diagnostic.Problem, error) {
	createdID := p.object.GetAnnotations()[contract.CreatedIDAnnotation]
	if createdID != "" && spec.ID != "" && createdID != spec.ID {
		return diagnostic.Problemf(contract.ReasonIDChanged, "spec.id was changed to %s, but this object created load balancer %s. Revert spec.id, and use a new object to adopt another load balancer.", spec.ID, createdID), nil
	}
	if spec.ID == "" {
		return nil, nil
	}
	same, err := p.listObjects(ctx, client.MatchingFields{indexID: spec.ID})
	if err != nil {
		return nil, err
	}
	for _, x := range same {
		if x.GetUID() != p.object.GetUID() && takesPrecedence(x, p.object) {
			return diagnostic.Problemf(contract.ReasonIDInUse, "spec.id: load balancer %s is already managed by %s/%s. Remove spec.id from one of the two objects.", spec.ID, x.GetNamespace(), x.GetName()), nil
		}
	}
	return nil, nil
}

// takesPrecedence reports whether a rather than b manages the external load balancer that both name
// in spec.id. An object with the finalizer wins, then the older one, then the lower UID.
func takesPrecedence(a, b Object) bool {
	if has := controllerutil.ContainsFinalizer(a, contract.Finalizer); has != controllerutil.ContainsFinalizer(b, contract.Finalizer) {
		return has
	}
	x, y := a.GetCreationTimestamp(), b.GetCreationTimestamp()
	if x.Equal(&y) {
		return a.GetUID() < b.GetUID()
	}
	return x.Before(&y)
}

// patch applies change to the object's metadata and spec with an optimistic lock. It skips no-op
// writes.
func (p *scope) patch(ctx context.Context, change func(Object)) error {
	next, err := copyOf(p.object)
	if err != nil {
		return err
	}
	change(next)
	patch := client.MergeFromWithOptions(p.object, client.MergeFromWithOptimisticLock{})
	if same, err := equalObjects(p.object, next); same || err != nil {
		return err
	}
	if err := p.client.Patch(ctx, next, patch); err != nil {
		return fmt.Errorf("patching the provider object: %w", err)
	}
	p.object = next
	return nil
}

func setAnnotation(o Object, key, value string) {
	annotations := o.GetAnnotations()
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[key] = value
	o.SetAnnotations(annotations)
}

func equalObjects(a, b Object) (bool, error) {
	x, err := json.Marshal(a)
	if err != nil {
		return false, fmt.Errorf("encoding the provider object: %w", err)
	}
	y, err := json.Marshal(b)
	return string(x) == string(y), err
}
