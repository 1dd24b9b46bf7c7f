package podtargets

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// OwnerIndex indexes EndpointSlices and Pod TargetGroups by their Service's namespace/name.
const OwnerIndex = "service"

// addressIndex indexes Pods and EndpointSlices by addressKey.
const addressIndex = "address"

// Indexes returns the cache indexes that this package and its users read. Only one controller may
// register them. That is the one for Services, which always runs.
func Indexes() []syncer.Watch {
	return []syncer.Watch{
		syncer.Index(syncer.Tenant, &discoveryv1.EndpointSlice{}, OwnerIndex, SliceOwner),
		syncer.Index(syncer.Hub, &v1alpha1.TargetGroup{}, OwnerIndex, GroupOwner),
		syncer.IndexValues(syncer.Tenant, &v1.Pod{}, addressIndex, podAddressKeys),
		syncer.IndexValues(syncer.Tenant, &discoveryv1.EndpointSlice{}, addressIndex, sliceAddressKeys),
	}
}

// SliceOwner returns the Service of an EndpointSlice.
func SliceOwner(o metav1.Object) (types.NamespacedName, bool) {
	name := o.GetLabels()[discoveryv1.LabelServiceName]
	return types.NamespacedName{Namespace: o.GetNamespace(), Name: name}, name != ""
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
		Spec:       v1.PodSpec{HostNetwork: pod.Spec.HostNetwork},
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

// WatchPods enqueues the keys that affected returns for each EndpointSlice that lists an address which a Pod has
// gained or lost. It needs Indexes. VerifyEndpoints allows only the addresses of Pods, so its result can change
// although the slice does not.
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

// changedAddressKeys returns the index keys of the addresses that a Pod may have gained or lost in an event. It
// ignores the initial list, because everything is reconciled at startup.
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

// SlicesOf returns the cached EndpointSlices of a Service. It needs Indexes.
func SlicesOf(ctx context.Context, tenant client.Reader, s *v1.Service) ([]discoveryv1.EndpointSlice, error) {
	key := client.ObjectKeyFromObject(s)
	list := &discoveryv1.EndpointSliceList{}
	if err := tenant.List(ctx, list, client.MatchingFields{OwnerIndex: key.String()}); err != nil {
		return nil, fmt.Errorf("listing EndpointSlices of Service %s: %w", key, err)
	}
	return list.Items, nil
}
