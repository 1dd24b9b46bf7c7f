package provider

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/provider/contract"
	"k8s.io/apimachinery/pkg/runtime"
)

// TargetReport is the target status that a provider object reports.
type Members struct {
	// Name identifies the provider object in messages.
	Name   string
	Status contract.Status
}

// ReadTargets returns the target status from the provider object of l. If the object is missing or
// unreadable, it returns nil and an explanation.
func (k *Kinds) Members(ctx context.Context, l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) (out *Members, why string, err error) {
	of, has := noted(l)
	if !has {
		if of, _, has = wanted(l, class); !has {
			return nil, "the LoadBalancer has no provider object", nil
		}
	}
	kind, t, err := k.follow(ctx, of.GroupKind)
	if err != nil {
		return nil, "", err
	}
	if t != nil {
		return nil, t.message, nil
	}
	o, err := k.read(ctx, k.Cache, kind, l.Namespace, of.Name)
	if err != nil {
		return nil, "", err
	}
	name := of.text(l.Namespace)
	if o == nil || OwnerOf(o) != l.Name {
		return nil, name + " does not exist or is not owned by this LoadBalancer", nil
	}
	out = &Members{Name: name}
	status, _ := o.Object["status"].(map[string]any)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(status, &out.Status); err != nil {
		return nil, fmt.Sprintf("the status of %s does not match the provider contract: %v", name, err), nil
	}
	return out, "", nil
}

// Generation returns the generation of g that the provider has observed, or 0 if there is none.
func (m *Members) Generation(g *v1alpha1.TargetGroup) int64 {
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
func (m *Members) Of(name, address string) (clusterv1.TargetStatus, bool) {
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
