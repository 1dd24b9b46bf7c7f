package fks

import (
	"context"
	"errors"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/fks-provider/api/infrastructure"
	"fairlead.dev/fairlead/examples/fks-provider/cloud"
	"fairlead.dev/fairlead/sdk/managed"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

type clusterReconciler struct{ base }

// Reconcile syncs the cloud resources of an FKSCluster and updates its status.
func (r *clusterReconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o := &infrastructure.FKSCluster{}
	if err := r.client.Get(ctx, req.NamespacedName, o); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	before := o.DeepCopy()
	syncErr := r.sync(ctx, o)
	if o.DeletionTimestamp != nil && !controllerutil.ContainsFinalizer(o, Finalizer) {
		return reconcile.Result{}, syncErr
	}
	before.ObjectMeta, before.Spec = o.ObjectMeta, o.Spec
	if err := errors.Join(syncErr, writeStatus(ctx, r.client, before, o)); err != nil {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: r.Resync}, nil
}

// sync creates or deletes the cloud resources and records the outcome in o.Status. The caller
// writes the status.
func (r *clusterReconciler) sync(ctx context.Context, o *infrastructure.FKSCluster) error {
	report := func(status metav1.ConditionStatus, reason, message string) {
		setCondition(&o.Status.Conditions, o.Generation, infrastructure.ConditionReady, status, reason, message)
	}
	cluster, err := managed.OwnerCluster(ctx, r.live, r.mapper, o)
	if err != nil {
		return err
	}
	if message := managed.PauseMessage(o, cluster); message != "" {
		setCondition(&o.Status.Conditions, o.Generation, infrastructure.ConditionPaused, metav1.ConditionTrue, infrastructure.ReasonPaused, message)
		return nil
	}
	setCondition(&o.Status.Conditions, o.Generation, infrastructure.ConditionPaused, metav1.ConditionFalse, infrastructure.ReasonNotPaused, "")
	if o.DeletionTimestamp != nil {
		report(metav1.ConditionFalse, infrastructure.ReasonDeleting, "The cloud resources are being deleted.")
		return r.delete(ctx, o)
	}
	if cluster == nil {
		report(metav1.ConditionFalse, infrastructure.ReasonWaitingForCluster, "No Cluster owns this FKSCluster. Reference it in a Cluster's spec.infrastructureRef.")
		return nil
	}
	if err := patch(ctx, r.client, o, func(o *infrastructure.FKSCluster) { controllerutil.AddFinalizer(o, Finalizer) }); err != nil {
		return err
	}
	bastion, err := r.ensureResource(ctx, o, "bastion", func(o *infrastructure.FKSCluster) *infrastructure.Resource { return o.Spec.Bastion })
	if err == nil && bastion != nil {
		o.Status.Bastion = bastion.Endpoint.Addr().String()
	}
	var endpoint *cloud.Resource
	if err == nil {
		endpoint, err = r.ensureResource(ctx, o, "endpoint", func(o *infrastructure.FKSCluster) *infrastructure.Resource { return o.Spec.Endpoint })
	}
	if err != nil {
		report(metav1.ConditionFalse, infrastructure.ReasonCloudFailed, err.Error()+"; retrying.")
		return err
	}
	if endpoint != nil { // If the FKSCluster requests no endpoint, the FKSControlPlane publishes one.
		e := clusterv1.Endpoint{Host: endpoint.Endpoint.Addr().String(), Port: int32(endpoint.Endpoint.Port())}
		err := managed.Publish(ctx, r.client, o, cluster.Name(), e)
		var conflict *managed.NameConflictError
		if errors.As(err, &conflict) {
			report(metav1.ConditionFalse, infrastructure.ReasonEndpointNameConflict, err.Error()+".")
			return nil
		}
		if err != nil {
			return err
		}
	}
	o.Status.Initialization, o.Status.Ready = &infrastructure.Initialization{Provisioned: true}, true
	report(metav1.ConditionTrue, infrastructure.ReasonReady, "")
	return nil
}

// ensureResource creates a cloud resource and records its ID in the spec. It returns nil if the
// spec does not request the resource.
func (r *clusterReconciler) ensureResource(ctx context.Context, o *infrastructure.FKSCluster, name string, field func(*infrastructure.FKSCluster) *infrastructure.Resource) (*cloud.Resource, error) {
	requested := field(o)
	if requested == nil {
		return nil, nil
	}
	p, err := withTimeout(ctx, r.Timeout, func(ctx context.Context) (cloud.Resource, error) {
		return r.Service.EnsureResource(ctx, requested.ID, resourceOwner(o, name))
	})
	if err != nil {
		return nil, fmt.Errorf("creating the %s: %w", name, err)
	}
	return &p, patch(ctx, r.client, o, func(o *infrastructure.FKSCluster) { field(o).ID = p.ID })
}

func resourceOwner(o *infrastructure.FKSCluster, name string) string {
	return string(o.UID) + "/" + name
}

func (r *clusterReconciler) delete(ctx context.Context, o *infrastructure.FKSCluster) error {
	if !controllerutil.ContainsFinalizer(o, Finalizer) {
		return nil
	}
	for name, p := range map[string]*infrastructure.Resource{"bastion": o.Spec.Bastion, "endpoint": o.Spec.Endpoint} {
		if p == nil {
			continue
		}
		_, err := withTimeout(ctx, r.Timeout, func(ctx context.Context) (struct{}, error) {
			return struct{}{}, r.Service.DeleteResource(ctx, p.ID, resourceOwner(o, name))
		})
		if err != nil && !errors.Is(err, cloud.ErrNotFound) {
			return fmt.Errorf("deleting the %s: %w", name, err)
		}
	}
	return removeFinalizer(ctx, r.client, o)
}
