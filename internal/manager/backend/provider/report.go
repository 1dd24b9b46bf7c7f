package provider

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/sdk/contract"
	"k8s.io/apimachinery/pkg/runtime"
)

// TargetReport holds the target status that a provider writes to its custom resource.
type TargetReport struct {
	// Name identifies the provider's custom resource in messages.
	Name   string
	Status contract.Status
}

// ReadTargets returns the status of l's targets, as the provider reports it in its custom resource.
// If that resource is missing or unreadable, ReadTargets returns nil and an explanation.
func (k *Backend) ReadTargets(ctx context.Context, l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) (out *TargetReport, explanation string, err error) {
	ref, has := recordedReference(l)
	if !has {
		ref, _, has = desiredReference(l, class)
		if !has {
			return nil, "the LoadBalancer has no provider object", nil
		}
	}
	kind, t, err := k.ensureWatch(ctx, ref.GroupKind)
	if err != nil {
		return nil, "", err
	}
	if t != nil {
		return nil, t.message, nil
	}
	o, err := k.read(ctx, k.Cache, kind, l.Namespace, ref.Name)
	if err != nil {
		return nil, "", err
	}
	name := ref.describe(l.Namespace)
	if o == nil || OwnerOf(o) != l.Name {
		return nil, name + " does not exist or is not owned by this LoadBalancer", nil
	}
	out = &TargetReport{Name: name}
	status, _ := o.Object["status"].(map[string]any)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(status, &out.Status); err != nil {
		return nil, fmt.Sprintf("the status of %s does not match the provider contract: %v", name, err), nil
	}
	return out, "", nil
}

// Generation returns the generation of g that the provider has observed, or 0 if there is none. The
// provider's status of a target is ignored until this reaches the generation in which the target last
// changed, so that an old status cannot end a drain.
func (m *TargetReport) Generation(g *v1alpha1.TargetGroup) int64 {
	if m.Status.Observed == nil {
		return 0
	}
	for _, o := range m.Status.Observed.TargetGroups {
		if o.Name == g.Name && o.UID == string(g.UID) {
			return o.Generation
		}
	}
	return 0
}

// Find returns the status of the target with the given name and address. It returns false unless
// exactly one target matches.
func (m *TargetReport) Find(name, address string) (clusterv1.TargetStatus, bool) {
	var found []clusterv1.TargetStatus
	for _, t := range m.Status.Targets {
		if t.Name == name && t.Address == address {
			found = append(found, t)
		}
	}
	if len(found) != 1 {
		return clusterv1.TargetStatus{}, false
	}
	return found[0], true
}
