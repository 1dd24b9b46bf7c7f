package service

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// addressIndex indexes Pods and EndpointSlices by addressKey.
	addressIndex = "address"
	// sliceController is the managed-by label of the EndpointSlices that Kubernetes derives from a
	// Service's selector.
	sliceController = "endpointslice-controller.k8s.io"
)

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
		s.Namespace, diag.List(v.Refused, 3))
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
			found, err := isPodAddress(ctx, env.Pods, s.Namespace, e.Addresses[0])
			switch {
			case err != nil:
				return verified, err
			case found:
				allowed = append(allowed, e)
			case isCustom(s, &slice) && receivesTraffic(e):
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

// verifyNodePortEndpoints verifies the custom endpoints that the node ports of s forward to.
func (r *adapter) verifyNodePortEndpoints(ctx context.Context, s *v1.Service) (VerifiedEndpoints, error) {
	if r.Pods == nil {
		return VerifiedEndpoints{}, nil
	}
	from, err := r.endpointSlices(ctx, s)
	if err != nil {
		return VerifiedEndpoints{}, err
	}
	return VerifyEndpoints(ctx, r.Env, s, CustomSlices(s, from))
}

func isPodAddress(ctx context.Context, pods client.Reader, namespace, address string) (bool, error) {
	list := &v1.PodList{}
	if err := pods.List(ctx, list, client.MatchingFields{addressIndex: addressKey(namespace, address)}); err != nil {
		return false, fmt.Errorf("listing the Pods of namespace %s: %w", namespace, err)
	}
	return len(list.Items) > 0, nil
}

// receivesTraffic reports whether kube-proxy may forward new connections to an endpoint.
func receivesTraffic(e discoveryv1.Endpoint) bool {
	c := e.Conditions
	return ptr.Deref(c.Ready, true) || deref(c.Terminating) && ptr.Deref(c.Serving, true)
}

// isCustom reports whether Kubernetes does not derive a slice from the selector of s. Kubernetes
// corrects or deletes a slice that falsely has its label.
func isCustom(s *v1.Service, slice *discoveryv1.EndpointSlice) bool {
	return len(s.Spec.Selector) == 0 || slice.Labels[discoveryv1.LabelManagedBy] != sliceController
}

// CustomSlices returns the EndpointSlices that Kubernetes does not derive from the selector of s.
func CustomSlices(s *v1.Service, from []discoveryv1.EndpointSlice) []discoveryv1.EndpointSlice {
	return slices.DeleteFunc(slices.Clone(from), func(slice discoveryv1.EndpointSlice) bool { return !isCustom(s, &slice) })
}

// SelectorSlices returns the EndpointSlices that Kubernetes derives from the selector of s.
func SelectorSlices(s *v1.Service, from []discoveryv1.EndpointSlice) []discoveryv1.EndpointSlice {
	return slices.DeleteFunc(slices.Clone(from), func(slice discoveryv1.EndpointSlice) bool { return isCustom(s, &slice) })
}

// reportRefused reports the endpoints that a Service with Pod targets does not use. If no target is
// left, that is the Service's main problem.
func (w *Desired) reportRefused(s *v1.Service, verified VerifiedEndpoints) {
	switch {
	case len(verified.Refused) == 0:
	case len(w.Pods) == 0:
		w.closeIfRefused(s, verified)
	default:
		w.Problems = append(w.Problems, Problem{
			Reason:  ReasonEndpointNotAllowed,
			Message: "Some endpoints of the Service get no traffic because " + verified.Explain(s),
		})
	}
}

// closeIfRefused closes all ports if an endpoint was refused. A node port cannot leave one out.
func (w *Desired) closeIfRefused(s *v1.Service, verified VerifiedEndpoints) {
	if len(verified.Refused) == 0 {
		return
	}
	w.Spec.Ports = nil
	w.Problems = append(w.Problems, Problem{
		Reason:  ReasonEndpointNotAllowed,
		Message: "The Service is not served because " + verified.Explain(s),
		Fatal:   true,
	})
}

// TrimPod is a cache transform that keeps only a Pod's identity and addresses. A Pod that has
// finished has no addresses, because other Pods can reuse them.
func TrimPod(o any) (any, error) {
	pod, ok := o.(*v1.Pod)
	if !ok {
		return o, nil
	}

	trimmed := &v1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, ResourceVersion: pod.ResourceVersion},
	}
	if pod.Status.Phase != v1.PodSucceeded && pod.Status.Phase != v1.PodFailed {
		trimmed.Status.PodIPs = pod.Status.PodIPs
	}
	return trimmed, nil
}

func addressKey(namespace, address string) string {
	if a, err := netip.ParseAddr(address); err == nil {
		address = a.String()
	}
	return namespace + "/" + address
}

func podAddressKeys(o client.Object) (keys []string) {
	for _, address := range o.(*v1.Pod).Status.PodIPs {
		keys = append(keys, addressKey(o.GetNamespace(), address.IP))
	}
	return keys
}

func sliceAddressKeys(o client.Object) (keys []string) {
	for _, e := range o.(*discoveryv1.EndpointSlice).Endpoints {
		if len(e.Addresses) > 0 {
			keys = append(keys, addressKey(o.GetNamespace(), e.Addresses[0]))
		}
	}
	return keys
}

// WatchPods enqueues the keys that affected returns for each EndpointSlice that lists an address
// which a Pod has gained or lost. It needs the indexes of the source for Services.
func WatchPods(env *syncer.Env, affected func(context.Context, *discoveryv1.EndpointSlice) []syncer.Key) syncer.Watch {
	return syncer.WatchKind(syncer.Tenant, func(ctx context.Context, e syncer.WatchEvent[*v1.Pod]) (keys []syncer.Key) {
		for _, address := range changedAddressKeys(e) {
			list := &discoveryv1.EndpointSliceList{}
			if err := env.Tenant.List(ctx, list, client.MatchingFields{addressIndex: address}); err != nil && ctx.Err() == nil {
				env.Log.Warn("failed to list the EndpointSlices of a Pod", "pod", client.ObjectKeyFromObject(e.Object), "err", err)
			}
			for i := range list.Items {
				keys = append(keys, affected(ctx, &list.Items[i])...)
			}
		}
		return keys
	})
}

// changedAddressKeys ignores the initial list, because everything is reconciled at startup.
func changedAddressKeys(e syncer.WatchEvent[*v1.Pod]) []string {
	switch {
	case e.Type == syncer.Listed:
		return nil
	case e.Old == nil:
		return podAddressKeys(e.Object)
	case slices.Equal(e.Old.Status.PodIPs, e.Object.Status.PodIPs):
		return nil
	}
	return append(podAddressKeys(e.Old), podAddressKeys(e.Object)...)
}
