package externalcontrolplane

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/conditions"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// kubeconfigKey is the Secret key under which Cluster API stores a kubeconfig.
const kubeconfigKey = "value"

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client reads from the cache. Reader reads directly from the API server.
	Client client.Client
	Reader client.Reader
	// Mapper finds the API version in which the API server serves a kind.
	Mapper meta.RESTMapper
	// Component identifies this process in RBAC error messages. It defaults to the manager.
	Component contract.Component
	// AllowLocal allows probes of loopback and link-local addresses.
	AllowLocal bool
}

// Reconciler writes probe results to the status of ExternalControlPlanes.
type Reconciler struct {
	Options
	// Queue triggers a reconcile when a probe finishes.
	Queue  *kube.Queue
	prober *prober
}

// New returns a Reconciler. The caller must also run its Start method.
func New(o Options) *Reconciler {
	o.Component = cmp.Or(o.Component, contract.Manager())
	r := &Reconciler{Options: o, Queue: &kube.Queue{}}
	r.prober = newProber(func(key types.NamespacedName) { r.Queue.Add(key.Namespace, key.Name) })
	return r
}

// Start blocks until ctx is canceled and then stops all probes.
func (r *Reconciler) Start(ctx context.Context) error {
	<-ctx.Done()
	r.prober.stop()
	return nil
}

// Reconcile tells Cluster API whether a control plane that it does not manage is available. It writes the
// result of the latest probe of that cluster's API server to the ExternalControlPlane's status, and starts
// the next probe in the background if it is due.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o := &controlplanev1.ExternalControlPlane{}
	if err := r.Client.Get(ctx, req.NamespacedName, o); err != nil {
		r.prober.forget(req.NamespacedName)
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	cluster, err := contract.GetOwnerCluster(ctx, r.Reader, r.Mapper, o)
	if err != nil {
		return reconcile.Result{}, err
	}
	if contract.IsDeletingOrMoving(o) || cluster != nil && contract.IsDeletingOrMoving(cluster) {
		r.prober.forget(req.NamespacedName)
		return reconcile.Result{}, nil
	}
	next := o.DeepCopy()
	if contract.IsPaused(o) || cluster != nil && contract.IsPaused(cluster) {
		r.prober.forget(req.NamespacedName)
		setCondition(next, metav1.Condition{Type: controlplanev1.ConditionPaused, Status: metav1.ConditionTrue, Reason: controlplanev1.ReasonPaused})
		return reconcile.Result{}, r.updateStatus(ctx, o, next)
	}
	setCondition(next, metav1.Condition{Type: controlplanev1.ConditionPaused, Status: metav1.ConditionFalse, Reason: controlplanev1.ReasonNotPaused})
	next.Status.ExternalManagedControlPlane = true
	if cluster == nil {
		r.prober.forget(req.NamespacedName)
		applyResult(next, failure(controlplanev1.ReasonWaitingForCluster, "No Cluster owns this ExternalControlPlane: reference it in a Cluster's spec.controlPlaneRef."))
		return reconcile.Result{}, r.updateStatus(ctx, o, next)
	}
	object := probedObject{uid: o.UID, generation: o.Generation, cluster: cluster.GetUID()}
	available := meta.IsStatusConditionTrue(o.Status.Conditions, controlplanev1.ConditionAvailable)
	result, requeue := r.prober.poll(req.NamespacedName, object, available, func(ctx context.Context) *ProbeResult {
		return r.probe(ctx, o.Namespace, cluster.GetName())
	})
	if result != nil {
		applyResult(next, *result)
	}
	return reconcile.Result{RequeueAfter: requeue}, r.updateStatus(ctx, o, next)
}

// updateStatus patches the status with optimistic locking and logs changes in availability.
func (r *Reconciler) updateStatus(ctx context.Context, o, next *controlplanev1.ExternalControlPlane) error {
	was, is := availableReason(o), availableReason(next)
	wrote, err := kube.PatchStatusWithLock(ctx, r.Client, o, next)
	if err != nil {
		return fmt.Errorf("ExternalControlPlane %s/%s: %w", o.Namespace, o.Name, err)
	}
	if wrote && was != is {
		r.Logger.Info("external control plane availability changed", "name", o.Namespace+"/"+o.Name, "reason", is, "previousReason", was)
	}
	return nil
}

func availableReason(o *controlplanev1.ExternalControlPlane) string {
	if c := meta.FindStatusCondition(o.Status.Conditions, controlplanev1.ConditionAvailable); c != nil {
		return c.Reason
	}
	return ""
}

// applyResult records a probe result in the status. It records a failure if the probed cluster's
// UID differs from spec.clusterUID or, if that field is empty, from the UID that an earlier probe
// stored in status.clusterUID.
func applyResult(o *controlplanev1.ExternalControlPlane, f ProbeResult) {
	if expected := cmp.Or(o.Spec.ClusterUID, o.Status.ClusterUID); f.available() && expected != "" && f.ClusterUID != expected {
		f = failure(controlplanev1.ReasonClusterUIDMismatch,
			"The kubeconfig points to the cluster with UID %s instead of %s: correct the kubeconfig or, if the cluster was replaced on purpose, set spec.clusterUID to the new UID.", f.ClusterUID, expected)
	}
	c := metav1.Condition{Type: controlplanev1.ConditionAvailable, Status: metav1.ConditionFalse, Reason: f.Reason, Message: f.Message}
	if f.available() {
		c.Status = metav1.ConditionTrue
		o.Status.Version, o.Status.ClusterUID = f.Version, f.ClusterUID
		o.Status.Initialization = &controlplanev1.Initialization{ControlPlaneInitialized: true}
	}
	setCondition(o, c)
}

func setCondition(o *controlplanev1.ExternalControlPlane, c metav1.Condition) {
	c.ObservedGeneration = o.Generation
	conditions.Put(&o.Status.Conditions, c)
}

// probe reads the Cluster's kubeconfig Secret and probes the control plane. It returns nil after a
// transient error reading the Secret.
func (r *Reconciler) probe(ctx context.Context, namespace, cluster string) *ProbeResult {
	s := &corev1.Secret{}
	s.Namespace, s.Name = namespace, cluster+"-kubeconfig"
	reading, cancel := context.WithTimeout(ctx, apiretry.RequestTimeout)
	defer cancel()
	err := r.Reader.Get(reading, client.ObjectKeyFromObject(s), s)
	if err == nil {
		out := r.probeWithSecret(ctx, s, cluster)
		return &out
	}
	var out ProbeResult
	switch {
	case apierrors.IsNotFound(err):
		out = failure(controlplanev1.ReasonKubeconfigMissing, "Secret %s not found in this namespace: create it with the kubeconfig in data.%s.", s.Name, kubeconfigKey)
	case apierrors.IsForbidden(err):
		out = failure(controlplanev1.ReasonKubeconfigForbidden, "Secret %s cannot be read because %s lacks permission: %s. Then bind the ClusterRole fairlead-kubeconfig-reader to its ServiceAccount in this namespace.", s.Name, r.Component.Name, r.Component.RBACFix)
	default:
		r.Logger.Warn("failed to read the kubeconfig Secret of an external control plane", "secret", namespace+"/"+s.Name, "err", err)
		return nil
	}
	return &out
}

// probeWithSecret validates a kubeconfig Secret and uses it to probe the control plane.
func (r *Reconciler) probeWithSecret(ctx context.Context, s *corev1.Secret, cluster string) ProbeResult {
	if label := s.Labels[clusterv1.ClusterNameLabel]; label != cluster {
		return failure(controlplanev1.ReasonKubeconfigInvalid, "Secret %s must have the label %s=%s for Cluster API to find it, but the value is %q.", s.Name, clusterv1.ClusterNameLabel, cluster, label)
	}
	cfg, err := UntrustedConfig(s.Data[kubeconfigKey], r.AllowLocal)
	if err != nil {
		return failure(controlplanev1.ReasonKubeconfigInvalid, "Secret %s, key %s: %s.", s.Name, kubeconfigKey, err)
	}
	out := probeAPIServer(ctx, cfg)
	if out.Reason == controlplanev1.ReasonKubeconfigInvalid {
		out.Message = fmt.Sprintf("Secret %s, key %s: %s.", s.Name, kubeconfigKey, out.Message)
	}
	return out
}
