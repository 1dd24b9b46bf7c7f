package unmanagedcluster

import (
	"context"
	"fmt"
	"time"

	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// ManagedByAnnotation is the Cluster API annotation for infrastructure whose status another system
// writes.
const ManagedByAnnotation = "cluster.x-k8s.io/managed-by"

// pollInterval is the requeue delay while waiting for a change to the Cluster's control plane
// object, such as a KubeadmControlPlane, which the controller does not watch.
const pollInterval = 5 * time.Second

// Options configures a Reconciler.
type Options struct {
	// Client reads from the cache. Reader reads directly from the API server.
	Client client.Client
	Reader client.Reader
	// Mapper finds the served version of a kind.
	Mapper meta.RESTMapper
}

// Reconciler reconciles UnmanagedClusters.
type Reconciler struct{ Options }

// New returns a reconciler.
func New(o Options) *Reconciler { return &Reconciler{o} }

// Reconcile marks an UnmanagedCluster as provisioned once its Cluster has a control plane endpoint, or an
// externally managed control plane that will provide one. Cluster API waits for a provisioned infrastructure
// object, and an UnmanagedCluster fills that role when there is no infrastructure to create.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o := &infrav1.UnmanagedCluster{}
	if err := r.Client.Get(ctx, req.NamespacedName, o); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	if contract.IsDeletingOrMoving(o) {
		return reconcile.Result{}, nil
	}
	if _, external := o.Annotations[ManagedByAnnotation]; external {
		return reconcile.Result{}, r.clearDefaultStatus(ctx, o)
	}
	cluster, err := contract.GetOwnerCluster(ctx, r.Reader, r.Mapper, o)
	if err != nil || cluster != nil && contract.IsDeletingOrMoving(cluster) {
		return reconcile.Result{}, err
	}
	plane := contract.Reference{}
	if cluster != nil && !contract.Endpoint(cluster).IsComplete() {
		if plane, err = contract.Resolve(ctx, r.Reader, r.Mapper, cluster, "controlPlaneRef"); err != nil {
			return reconcile.Result{}, err
		}
	}
	next := o.DeepCopy()
	setStatus(next, cluster, plane)
	if _, err := kube.PatchStatusWithLock(ctx, r.Client, o, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("UnmanagedCluster %s/%s: %w", o.Namespace, o.Name, err)
	}
	result := reconcile.Result{}
	if plane.Name != "" && !contract.IsExternallyManaged(plane.Object) {
		result.RequeueAfter = pollInterval
	}
	return result, nil
}

// clearDefaultStatus removes the CRD's default for status.observedGeneration. The system that manages o
// may not know the field, and GitOps tools would then wait forever.
func (r *Reconciler) clearDefaultStatus(ctx context.Context, o *infrav1.UnmanagedCluster) error {
	if o.Status.ObservedGeneration >= 0 {
		return nil
	}

	patch := client.MergeFromWithOptions(o.DeepCopy(), client.MergeFromWithOptimisticLock{})
	o.Status.ObservedGeneration = 0
	if err := r.Client.Status().Patch(ctx, o, patch, client.FieldOwner(kube.FieldManager)); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("clearing the status of UnmanagedCluster %s/%s: %w", o.Namespace, o.Name, err)
	}
	return nil
}

// setStatus computes the status of o from its Cluster, which may be nil, and that Cluster's control
// plane.
func setStatus(o *infrav1.UnmanagedCluster, cluster *unstructured.Unstructured, plane contract.Reference) {
	set := conditions.Setter(&o.Status.Conditions, o.Generation)
	if contract.IsPaused(o) || cluster != nil && contract.IsPaused(cluster) {
		set(infrav1.ConditionPaused, metav1.ConditionTrue, infrav1.ReasonPaused, "")
		return
	}
	set(infrav1.ConditionPaused, metav1.ConditionFalse, infrav1.ReasonNotPaused, "")
	switch {
	case cluster == nil:
		set(infrav1.ConditionReady, metav1.ConditionFalse, infrav1.ReasonWaitingForCluster, "No Cluster owns this UnmanagedCluster: reference it in a Cluster's spec.infrastructureRef.")
	case !contract.Endpoint(cluster).IsComplete() && !contract.IsExternallyManaged(plane.Object):
		message := fmt.Sprintf("Cluster %s has no endpoint: create a ClusterEndpoint, or set the Cluster's spec.controlPlaneEndpoint.", cluster.GetName())
		if plane.Name != "" {
			message += fmt.Sprintf(" If %s %s provides the endpoint, its controller must set status.externalManagedControlPlane.", plane.Kind.Kind, plane.Name)
		}
		set(infrav1.ConditionReady, metav1.ConditionFalse, infrav1.ReasonWaitingForEndpoint, message)
	default:
		o.Status.Initialization = &infrav1.Initialization{Provisioned: true}
		set(infrav1.ConditionReady, metav1.ConditionTrue, infrav1.ReasonReady, "")
	}
}
