package ipamclaim

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// SetupWithManager adds the controller to m. The IPAM kinds are watched only once a pool needs them.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	w := &watches{manager: m, queue: r.Queue, started: sets.New[schema.GroupVersionKind]()}
	r.watch = w.start
	return m.AddController("ipamclaim", r, 1, m.Kind(&v1alpha1.AddressPool{}, nil), m.Barrier(r.Queue, nil))
}

// watches starts the informers of the IPAM kinds.
type watches struct {
	manager *setup.Manager
	queue   *kube.Queue
	started sets.Set[schema.GroupVersionKind]
}

// start starts the informers for Cluster API's IPAddressClaims and IPAddresses unless they are running, and
// returns the API version that they use. They start on demand, because only AddressPools with spec.ipam need
// them and their CRDs may not be installed.
func (w *watches) start(ctx context.Context) (schema.GroupVersion, error) {
	version, err := w.servedVersion()
	if err != nil {
		return version, err
	}

	for _, kind := range []schema.GroupVersionKind{version.WithKind(claimKind), version.WithKind(addressKind)} {
		if w.started.Has(kind) {
			continue
		}
		if err := w.manager.StartInformer(ctx, kind); err != nil {
			return version, err
		}

		informer, err := w.manager.GetCache().GetInformer(ctx, setup.Unstructured(kind))
		if err != nil {
			return version, fmt.Errorf("watching %s: %w", kind.Kind, err)
		}
		if _, err := informer.AddEventHandler(kube.Handler(w.enqueuePools, w.enqueuePools)); err != nil {
			return version, fmt.Errorf("watching %s: %w", kind.Kind, err)
		}
		w.started.Insert(kind)
	}
	return version, nil
}

// servedVersion returns the newest served version of the IPAM API, or a NoMatch error.
func (w *watches) servedVersion() (schema.GroupVersion, error) {
	mapper, kind := w.manager.GetRESTMapper(), schema.GroupKind{Group: group, Kind: claimKind}
	mapping, err := mapper.RESTMapping(kind, "v1beta2")
	if meta.IsNoMatchError(err) {
		mapping, err = mapper.RESTMapping(kind, "v1beta1")
	}
	if err != nil {
		return schema.GroupVersion{}, err
	}
	return mapping.GroupVersionKind.GroupVersion(), nil
}

// enqueuePools enqueues the pools that keep their claims in the namespace of an IPAM object.
func (w *watches) enqueuePools(object *unstructured.Unstructured) {
	pools := &v1alpha1.AddressPoolList{}
	if err := w.manager.Client.List(context.Background(), pools, client.UnsafeDisableDeepCopy); err != nil {
		w.manager.Logger.Error("failed to list AddressPools", "err", err)
	}

	for i := range pools.Items {
		if source := pools.Items[i].Spec.IPAM; source != nil && source.Namespace == object.GetNamespace() {
			w.queue.Add("", pools.Items[i].Name)
		}
	}
}
