package podtargets

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// sliceController is the managed-by label of the EndpointSlices that Kubernetes derives from a
// Service's selector.
const sliceController = "endpointslice-controller.k8s.io"

// VerifiedEndpoints holds the endpoints that a Service may publish.
type VerifiedEndpoints struct {
	// Slices are the Service's EndpointSlices with only the allowed endpoints.
	Slices []discoveryv1.EndpointSlice
	// Refused holds the sorted addresses that were removed from custom EndpointSlices and would have
	// received traffic. Kubernetes' own slices are left out, because they briefly disagree with the
	// Pods during every rollout.
	Refused []string
}

// Explain returns the cause of the refusal and its fix.
func (v VerifiedEndpoints) Explain(s *v1.Service) string {
	return fmt.Sprintf("its EndpointSlices list addresses that are not Pods of namespace %s (%s); "+
		"remove them, or ask the hub administrator to add the namespace to the Tenant's spec.externalEndpointNamespaces",
		s.Namespace, diagnostic.List(v.Refused, 3))
}

// VerifyEndpoints removes the endpoints that are not Pods of the Service's namespace, unless the
// Tenant allows them. It compares addresses, because the author of a slice chooses its targetRef.
func VerifyEndpoints(ctx context.Context, env *syncer.Env, s *v1.Service, from []discoveryv1.EndpointSlice) (VerifiedEndpoints, error) {
	if env.Pods == nil || len(from) == 0 {
		return VerifiedEndpoints{Slices: from}, nil
	}
	tenantKnown := env.Defaults.Synced()
	if env.Defaults.Tenant().AllowsExternalEndpoints(s.Namespace) {
		return VerifiedEndpoints{Slices: from}, nil
	}

	var verified VerifiedEndpoints
	for _, slice := range from {
		if slice.AddressType == discoveryv1.AddressTypeFQDN {
			continue // Neither Fairlead nor kube-proxy forwards to these.
		}

		var allowed []discoveryv1.Endpoint
		for _, e := range slice.Endpoints {
			if len(e.Addresses) == 0 {
				continue
			}
			pods, err := WithAddress(ctx, env.Pods, s.Namespace, e.Addresses[0])
			switch {
			case err != nil:
				return verified, err
			case len(pods) > 0:
				allowed = append(allowed, e)
			case IsCustom(s, &slice) && receivesTraffic(e):
				verified.Refused = append(verified.Refused, e.Addresses[0])
			}
		}
		slice.Endpoints = allowed
		verified.Slices = append(verified.Slices, slice)
	}

	if len(verified.Refused) > 0 && !tenantKnown {
		// A restart of the agent must not interrupt a Service that the Tenant allows.
		return verified, errors.New("waiting to read the Tenant's spec.externalEndpointNamespaces from the hub")
	}
	slices.Sort(verified.Refused)
	verified.Refused = slices.Compact(verified.Refused)
	return verified, nil
}

// WithAddress returns the Pods of a namespace that have an address. It needs Indexes.
func WithAddress(ctx context.Context, pods client.Reader, namespace, address string) ([]v1.Pod, error) {
	list := &v1.PodList{}
	if err := pods.List(ctx, list, client.MatchingFields{addressIndex: addressKey(namespace, address)}); err != nil {
		return nil, fmt.Errorf("listing the Pods of namespace %s: %w", namespace, err)
	}
	return list.Items, nil
}

// receivesTraffic reports whether kube-proxy may forward new connections to an endpoint.
func receivesTraffic(e discoveryv1.Endpoint) bool {
	c := e.Conditions
	return ptr.Deref(c.Ready, true) || ptr.Deref(c.Terminating, false) && ptr.Deref(c.Serving, true)
}

// IsCustom reports whether Kubernetes does not derive a slice from the selector of s. Kubernetes
// corrects or deletes a slice that falsely has its label.
func IsCustom(s *v1.Service, slice *discoveryv1.EndpointSlice) bool {
	return len(s.Spec.Selector) == 0 || slice.Labels[discoveryv1.LabelManagedBy] != sliceController
}

// CustomSlices returns the EndpointSlices that Kubernetes does not derive from the selector of s.
func CustomSlices(s *v1.Service, from []discoveryv1.EndpointSlice) []discoveryv1.EndpointSlice {
	return slices.DeleteFunc(slices.Clone(from), func(slice discoveryv1.EndpointSlice) bool { return !IsCustom(s, &slice) })
}

// SelectorSlices returns the EndpointSlices that Kubernetes derives from the selector of s.
func SelectorSlices(s *v1.Service, from []discoveryv1.EndpointSlice) []discoveryv1.EndpointSlice {
	return slices.DeleteFunc(slices.Clone(from), func(slice discoveryv1.EndpointSlice) bool { return IsCustom(s, &slice) })
}
