package fks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/fks-provider/api/controlplane"
	"fairlead.dev/fairlead/examples/fks-provider/api/infrastructure"
	"fairlead.dev/fairlead/examples/fks-provider/cloud"
	"fairlead.dev/fairlead/sdk/managed"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Finalizer blocks the deletion of an object until its cloud resources are deleted.
const Finalizer = "fks.fairlead.dev/external-resources"

// Service is the part of the Foo Kubernetes Service API that the controllers use.
type Service interface {
	EnsureControlPlane(ctx context.Context, id, owner string, s cloud.Spec) (cloud.ControlPlane, error)
	DeleteControlPlane(ctx context.Context, id, owner string) error
	EnsureResource(ctx context.Context, id, owner string) (cloud.Resource, error)
	DeleteResource(ctx context.Context, id, owner string) error
}

// Options configures the controllers.
type Options struct {
	Service Service
	// Timeout limits each call to Service. It defaults to 30 seconds.
	Timeout time.Duration
	// Resync is the interval between periodic reconciles. It defaults to 30 seconds.
	Resync time.Duration
}

// AddToScheme adds all kinds that the controllers read and write.
func AddToScheme(s *runtime.Scheme) error {
	return errors.Join(corev1.AddToScheme(s), clusterv1.AddToScheme(s), infrastructure.AddToScheme(s), controlplane.AddToScheme(s))
}

// Setup adds both controllers to mgr, whose scheme must include the kinds from AddToScheme. Cluster
// API must be installed.
func Setup(mgr manager.Manager, o Options) error {
	o.Timeout, o.Resync = cmp.Or(o.Timeout, 30*time.Second), cmp.Or(o.Resync, 30*time.Second)
	h := base{Options: o, client: mgr.GetClient(), live: mgr.GetAPIReader(), mapper: mgr.GetRESTMapper()}
	m, err := h.mapper.RESTMapping(managed.ClusterKind)
	if err != nil {
		return fmt.Errorf("discovering the Cluster kind: %w; install Cluster API first", err)
	}
	cluster := &unstructured.Unstructured{}
	cluster.SetGroupVersionKind(m.GroupVersionKind)
	return errors.Join(
		newBuilder(mgr, cluster, h, &infrastructure.FKSCluster{}, &infrastructure.FKSClusterList{}).Complete(&clusterReconciler{h}),
		newBuilder(mgr, cluster, h, &controlplane.FKSControlPlane{}, &controlplane.FKSControlPlaneList{}).Complete(&controlPlaneReconciler{h}),
	)
}

type base struct {
	Options
	client client.Client
	// live bypasses the cache, so that stale data cannot trigger changes in the cloud.
	live   client.Reader
	mapper meta.RESTMapper
}

func controllerOptions() controller.Options {
	return controller.Options{MaxConcurrentReconciles: 8, RateLimiter: workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](500*time.Millisecond, 2*time.Minute)}
}

// mapCluster returns a function that maps a Cluster to the objects that the Cluster owns. list
// determines the kind of those objects.
func (h base) mapCluster(list client.ObjectList) handler.MapFunc {
	return func(ctx context.Context, c client.Object) []reconcile.Request {
		all, ok := list.DeepCopyObject().(client.ObjectList)
		if !ok {
			return nil
		}
		if err := h.client.List(ctx, all, client.InNamespace(c.GetNamespace())); err != nil {
			return nil // The objects are also reconciled periodically.
		}
		var out []reconcile.Request
		if err := meta.EachListItem(all, func(x runtime.Object) error {
			if o, ok := x.(client.Object); ok && managed.IsOwnedBy(o, c.GetName()) {
				out = append(out, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(o)})
			}
			return nil
		}); err != nil {
			return nil
		}
		return out
	}
}

func withTimeout[T any](ctx context.Context, timeout time.Duration, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return f(ctx)
}

// patch applies change to the metadata and spec of o with an optimistic lock. It skips no-op writes
// and preserves unsaved changes to the status of o.
func patch[T client.Object](ctx context.Context, c client.Client, o T, change func(T)) error {
	next, ok := o.DeepCopyObject().(T)
	before, ok2 := o.DeepCopyObject().(T)
	if !ok || !ok2 {
		return fmt.Errorf("DeepCopyObject of %T returned %T; regenerate the deepcopy functions", o, o.DeepCopyObject())
	}
	change(next)
	if equality.Semantic.DeepEqual(before, next) {
		return nil
	}
	if err := c.Patch(ctx, next, client.MergeFromWithOptions(before, client.MergeFromWithOptimisticLock{})); err != nil {
		return fmt.Errorf("patching the object: %w", err)
	}
	change(o)
	o.SetResourceVersion(next.GetResourceVersion())
	o.SetGeneration(next.GetGeneration())
	return nil
}

// writeStatus patches the status of o if it differs from before.
func writeStatus(ctx context.Context, c client.Client, before, o client.Object) error {
	if equality.Semantic.DeepEqual(before, o) {
		return nil
	}
	if err := client.IgnoreNotFound(c.Status().Patch(ctx, o, client.MergeFrom(before))); err != nil {
		return fmt.Errorf("writing status: %w", err)
	}
	return nil
}

func removeFinalizer[T client.Object](ctx context.Context, c client.Client, o T) error {
	return client.IgnoreNotFound(patch(ctx, c, o, func(o T) { controllerutil.RemoveFinalizer(o, Finalizer) }))
}

func setCondition(all *[]metav1.Condition, generation int64, kind string, status metav1.ConditionStatus, reason, message string) {
	meta.SetStatusCondition(all, metav1.Condition{Type: kind, Status: status, Reason: reason, Message: message, ObservedGeneration: generation})
}

// newBuilder returns a controller builder that watches objects of o's kind, their ClusterEndpoints
// and their owning Clusters.
func newBuilder(mgr manager.Manager, cluster client.Object, h base, o client.Object, list client.ObjectList) *builder.Builder {
	return builder.ControllerManagedBy(mgr).For(o).Owns(&clusterv1.ClusterEndpoint{}).
		Watches(cluster, handler.EnqueueRequestsFromMapFunc(h.mapCluster(list))).WithOptions(controllerOptions())
}
