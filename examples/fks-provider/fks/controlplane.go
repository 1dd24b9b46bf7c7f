package fks

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/fks-provider/api/controlplane"
	"fairlead.dev/fairlead/examples/fks-provider/cloud"
	"fairlead.dev/fairlead/sdk/managed"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

type controlPlaneReconciler struct{ base }

// Reconcile syncs an FKSControlPlane to the cloud and updates its status.
func (r *controlPlaneReconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o := &controlplane.FKSControlPlane{}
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

// sync creates, updates or deletes the control plane and records the outcome in o.Status. The
// caller writes the status.
func (r *controlPlaneReconciler) sync(ctx context.Context, o *controlplane.FKSControlPlane) error {
	report := func(status metav1.ConditionStatus, reason, message string) {
		setCondition(&o.Status.Conditions, o.Generation, controlplane.ConditionAvailable, status, reason, message)
	}
	o.Status.ExternalManagedControlPlane = true
	cluster, err := managed.OwnerCluster(ctx, r.live, r.mapper, o)
	if err != nil {
		return err
	}
	if message := managed.PauseMessage(o, cluster); message != "" {
		setCondition(&o.Status.Conditions, o.Generation, controlplane.ConditionPaused, metav1.ConditionTrue, controlplane.ReasonPaused, message)
		return nil
	}
	setCondition(&o.Status.Conditions, o.Generation, controlplane.ConditionPaused, metav1.ConditionFalse, controlplane.ReasonNotPaused, "")
	if o.DeletionTimestamp != nil {
		report(metav1.ConditionFalse, controlplane.ReasonDeleting, "The control plane is being deleted.")
		return r.delete(ctx, o)
	}
	if cluster == nil {
		report(metav1.ConditionFalse, controlplane.ReasonWaitingForCluster, "No Cluster owns this FKSControlPlane. Reference it in a Cluster's spec.controlPlaneRef.")
		return nil
	}
	clusterEndpoint, has := cluster.Endpoint()
	if o.Spec.ID == "" { // Wait for the Cluster only if the control plane does not exist yet.
		switch {
		case !cluster.InfrastructureProvisioned():
			report(metav1.ConditionFalse, controlplane.ReasonWaitingForInfrastructure, fmt.Sprintf("Waiting for the infrastructure of Cluster %s to be provisioned.", cluster.Name()))
			return nil
		case o.Spec.EndpointFrom == controlplane.FromCluster && !has:
			report(metav1.ConditionFalse, controlplane.ReasonWaitingForEndpoint, fmt.Sprintf("spec.endpointFrom is Cluster, but Cluster %s has no endpoint yet. Create a ClusterEndpoint.", cluster.Name()))
			return nil
		}
	}
	if err := patch(ctx, r.client, o, func(o *controlplane.FKSControlPlane) { controllerutil.AddFinalizer(o, Finalizer) }); err != nil {
		return err
	}
	plane, err := withTimeout(ctx, r.Timeout, func(ctx context.Context) (cloud.ControlPlane, error) {
		return r.Service.EnsureControlPlane(ctx, o.Spec.ID, string(o.UID), cloudSpec(o, clusterEndpoint))
	})
	if errors.Is(err, cloud.ErrNotFound) {
		report(metav1.ConditionFalse, controlplane.ReasonServiceFailed, fmt.Sprintf("Control plane %s no longer exists in the cloud. Remove spec.id to create a new, empty one.", o.Spec.ID))
		return nil
	}
	if err != nil {
		report(metav1.ConditionFalse, controlplane.ReasonServiceFailed, err.Error()+"; retrying.")
		return fmt.Errorf("ensuring the control plane: %w", err)
	}
	if err := patch(ctx, r.client, o, func(o *controlplane.FKSControlPlane) { o.Spec.ID = plane.ID }); err != nil {
		return err
	}
	return r.publish(ctx, o, cluster, plane, clusterEndpoint)
}

func cloudSpec(o *controlplane.FKSControlPlane, clusterEndpoint clusterv1.Endpoint) cloud.Spec {
	s := cloud.Spec{Version: o.Spec.Version}
	at := o.Spec.Address
	if o.Spec.EndpointFrom == controlplane.FromCluster && clusterEndpoint.Host != "" {
		s.Names = []string{clusterEndpoint.Host}
		if at == nil {
			at = &clusterEndpoint
		}
	}
	if at == nil {
		return s
	}
	if a, err := netip.ParseAddr(at.Host); err == nil {
		s.Endpoint = netip.AddrPortFrom(a, uint16(at.Port))
	} else { // The host is a DNS name, so the cloud chooses the IP address.
		s.Names = append(s.Names, at.Host)
	}
	return s
}

// publish writes the kubeconfig Secret and, if the cloud created the endpoint, the ClusterEndpoint.
// It then sets the Available condition.
func (r *controlPlaneReconciler) publish(ctx context.Context, o *controlplane.FKSControlPlane, cluster *managed.Cluster, plane cloud.ControlPlane, clusterEndpoint clusterv1.Endpoint) error {
	report := func(status metav1.ConditionStatus, reason, message string) {
		setCondition(&o.Status.Conditions, o.Generation, controlplane.ConditionAvailable, status, reason, message)
	}
	e := clusterv1.Endpoint{Host: plane.Endpoint.Addr().String(), Port: int32(plane.Endpoint.Port())}
	switch {
	case o.Spec.EndpointFrom != controlplane.FromCluster:
		err := managed.Publish(ctx, r.client, o, cluster.Name(), e)
		var conflict *managed.NameConflictError
		if errors.As(err, &conflict) {
			report(metav1.ConditionFalse, controlplane.ReasonEndpointNameConflict, err.Error()+".")
			return nil
		}
		if err != nil {
			return err
		}
	case clusterEndpoint.Host != "":
		e = clusterEndpoint
	}
	o.Status.Endpoint, o.Status.Version = &e, plane.Version
	conflict, err := r.ensureKubeconfig(ctx, o, cluster.Name(), plane, e)
	if err != nil {
		return err
	}
	if conflict != "" {
		report(metav1.ConditionFalse, controlplane.ReasonKubeconfigConflict, conflict)
		return nil
	}
	if !plane.Running {
		report(metav1.ConditionFalse, controlplane.ReasonPending, "Waiting for the cloud to start the control plane.")
		return nil
	}
	o.Status.Initialization = &controlplane.Initialization{ControlPlaneInitialized: true}
	o.Status.Initialized, o.Status.Ready = true, true
	report(metav1.ConditionTrue, controlplane.ReasonAvailable, "")
	return nil
}

func (r *controlPlaneReconciler) delete(ctx context.Context, o *controlplane.FKSControlPlane) error {
	if !controllerutil.ContainsFinalizer(o, Finalizer) {
		return nil
	}
	_, err := withTimeout(ctx, r.Timeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, r.Service.DeleteControlPlane(ctx, o.Spec.ID, string(o.UID))
	})
	if err != nil && !errors.Is(err, cloud.ErrNotFound) {
		return fmt.Errorf("deleting the control plane: %w", err)
	}
	return removeFinalizer(ctx, r.client, o)
}
