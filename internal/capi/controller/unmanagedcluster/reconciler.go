package unmanagedcluster

import (
	"context"
	"fmt"
	"time"

	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	"fairlead.dev/fairlead/internal/capi/contract"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// ManagedBy is Cluster API's annotation on infrastructure of which somebody else writes the status.
const ManagedBy = "cluster.x-k8s.io/managed-by"

// lookAgain is when the control plane that a Cluster without an endpoint refers to is looked at again: nobody watches it.
const lookAgain = 5 * time.Second

// Options of a Reconciler.
type Options struct {
	// Client reads the cache and writes; Reader reads from the API server itself.
	Client client.Client
	Reader client.Reader
	// Kinds says in which version the hub serves a kind, if at all.
	Kinds meta.RESTMapper
}

// Reconciler reconciles UnmanagedClusters.
type Reconciler struct{ Options }

// New returns a reconciler.
func New(o Options) *Reconciler { return &Reconciler{o} }

// Reconcile says whether one is provisioned.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o := &infrav1.UnmanagedCluster{}
	if err := r.Client.Get(ctx, req.NamespacedName, o); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	if _, others := o.Annotations[ManagedBy]; others || contract.Leaving(o) {
		return reconcile.Result{}, nil
	}
	cluster, err := contract.Of(ctx, r.Reader, r.Kinds, o)
	if err != nil || cluster != nil && contract.Leaving(cluster) {
		return reconcile.Result{}, err
	}
	plane := contract.Reference{}
	if cluster != nil && !contract.Endpoint(cluster).Whole() {
		if plane, err = contract.Resolve(ctx, r.Reader, r.Kinds, cluster, "controlPlaneRef"); err != nil {
			return reconcile.Result{}, err
		}
	}
	next := o.DeepCopy()
	judge(next, cluster, plane)
	if _, err := kube.PatchStatusAsRead(ctx, r.Client, o, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("UnmanagedCluster %s/%s: %w", o.Namespace, o.Name, err)
	}
	result := reconcile.Result{}
	if plane.Name != "" && !contract.IsExternallyManaged(plane.Object) {
		result.RequeueAfter = lookAgain
	}
	return result, nil
}

// judge says in a status what is so with that Cluster, nil: there is none, and the control plane that it refers to.
func judge(o *infrav1.UnmanagedCluster, cluster *unstructured.Unstructured, plane contract.Reference) {
	set := conditions.Setter(&o.Status.Conditions, o.Generation)
	if contract.IsPaused(o) || cluster != nil && contract.IsPaused(cluster) {
		set(infrav1.ConditionPaused, metav1.ConditionTrue, infrav1.ReasonPaused, "")
		return
	}
	set(infrav1.ConditionPaused, metav1.ConditionFalse, infrav1.ReasonNotPaused, "")
	switch {
	case cluster == nil:
		set(infrav1.ConditionReady, metav1.ConditionFalse, infrav1.ReasonWaitingForCluster, "No Cluster owns it: name it in spec.infrastructureRef of one.")
	case !contract.Endpoint(cluster).Whole() && !contract.IsExternallyManaged(plane.Object):
		message := fmt.Sprintf("Cluster %s has no endpoint: make a ClusterEndpoint, or set its spec.controlPlaneEndpoint.", cluster.GetName())
		if plane.Name != "" {
			message += fmt.Sprintf(" Or have the status of %s %s say externalManagedControlPlane, if whoever runs it makes the endpoint.", plane.Kind.Kind, plane.Name)
		}
		set(infrav1.ConditionReady, metav1.ConditionFalse, infrav1.ReasonWaitingForEndpoint, message)
	default:
		o.Status.Initialization = &infrav1.Initialization{Provisioned: true}
		set(infrav1.ConditionReady, metav1.ConditionTrue, infrav1.ReasonReady, "")
	}
}
