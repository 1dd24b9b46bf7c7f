// Package autojoin adds the Cluster API Clusters that have the label fairlead.dev/join to the hub.
package autojoin

import (
	"context"
	"fmt"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/capi/contract"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterwatch"
	"fairlead.dev/fairlead/internal/manager/controller/capi/externalcontrolplane"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	retryInterval = 30 * time.Second
	// reinstallInterval gives an agent that has not started yet a new join token in time.
	reinstallInterval = install.JoinTokenTTL / 2
)

// Options configures the controller.
type Options struct {
	// Server is the URL at which agents reach the hub. If it is empty, the controller does not run.
	Server string
	// AllowLocal lets kubeconfigs use loopback and link-local addresses.
	AllowLocal bool
}

type reconciler struct {
	Options
	manager *setup.Manager
	events  kube.Recorder[*unstructured.Unstructured]
	// joined holds the time at which this process installed each agent, by Tenant and Ingress label.
	joined sync.Map
}

// Setup adds the controller to m. It starts when Cluster API is installed.
func Setup(m *setup.Manager, o Options) error {
	if o.Server == "" {
		return nil
	}
	r := &reconciler{Options: o, manager: m, events: setup.Recorder[*unstructured.Unstructured](m, "Join")}
	c, err := m.NewController("autojoin", m.Polling(r), 4)
	if err != nil {
		return err
	}
	labeled := predicate.NewPredicateFuncs(func(o client.Object) bool { return o.GetLabels()[v1alpha1.LabelJoin] == "true" })
	return clusterwatch.WhenServed(m, contract.Manager(), func(cluster client.Object) error {
		return c.Watch(m.Kind(cluster, nil, labeled, setup.ContentChanged))
	}, nil)
}

func (r *reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cluster, err := contract.GetCluster(ctx, r.manager.GetAPIReader(), r.manager.GetRESTMapper(), req.NamespacedName)
	if err != nil || cluster == nil || cluster.GetLabels()[v1alpha1.LabelJoin] != "true" || contract.IsPaused(cluster) || contract.IsMoving(cluster) {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	if err := r.sync(ctx, cluster); err != nil {
		r.events.Event(cluster, corev1.EventTypeWarning, "JoinFailed", "The cluster has not joined Fairlead: "+err.Error())
		return reconcile.Result{RequeueAfter: retryInterval}, nil
	}
	return reconcile.Result{RequeueAfter: reinstallInterval}, nil
}

func (r *reconciler) sync(ctx context.Context, cluster *unstructured.Unstructured) error {
	m := r.manager
	origin := v1alpha1.NewOrigin(v1alpha1.OriginCluster, client.ObjectKeyFromObject(cluster)).String()
	tenant, name := &v1alpha1.Tenant{}, cluster.GetNamespace()+"-"+cluster.GetName()
	if err := m.Client.Get(ctx, client.ObjectKey{Name: name}, tenant); client.IgnoreNotFound(err) != nil {
		return err
	}
	if tenant.UID != "" && tenant.Annotations[v1alpha1.AnnotationOrigin] != origin {
		return fmt.Errorf("the name %s is in use by another Tenant; join the cluster with kubectl fairlead join", name)
	}
	ingress := cluster.GetLabels()[v1alpha1.LabelJoinIngress] == "true"
	key := fmt.Sprint(name, "/", ingress)
	hub := &install.Hub{Server: r.Server, Progress: func(string) {}, Cluster: &install.Cluster{Client: uncached{m.Client, m.GetAPIReader()}, Config: m.GetConfig()}}
	if cluster.GetDeletionTimestamp() != nil {
		if r.joined.Delete(key); tenant.UID == "" {
			return nil
		}
		return hub.Abandon(ctx, tenant)
	}
	// Install once after each start of the manager, which upgrades the agent. After that, only an agent
	// that has never connected is installed again.
	if at, ok := r.joined.Load(key); ok && tenant.UID != "" && (tenant.BoundClusterUID() != "" || time.Since(at.(time.Time)) < reinstallInterval) {
		return nil
	}
	secret := &corev1.Secret{}
	if err := m.GetAPIReader().Get(ctx, client.ObjectKey{Namespace: cluster.GetNamespace(), Name: cluster.GetName() + "-kubeconfig"}, secret); err != nil {
		return fmt.Errorf("%w; if access is forbidden, bind the ClusterRole fairlead-kubeconfig-reader to the manager in this namespace", err)
	}
	cfg, err := externalcontrolplane.UntrustedConfig(secret.Data["value"], r.AllowLocal)
	if err != nil {
		return fmt.Errorf("reading Secret %s: %w", secret.Name, err)
	}
	workload, err := install.Connect(ctx, cfg)
	if err != nil {
		return err
	}
	o := install.JoinOptions{Ingress: ingress, TenantOptions: install.TenantOptions{Name: name, Annotations: map[string]string{v1alpha1.AnnotationOrigin: origin}}}
	if _, err := hub.Join(ctx, workload, o); err != nil {
		return err
	}
	r.joined.Store(key, time.Now())
	r.events.Event(cluster, corev1.EventTypeNormal, "Joined", "Installed the Fairlead agent for Tenant "+name)
	return nil
}

// uncached reads from the API server, because the manager's cache lacks the kinds that a join reads.
type uncached struct {
	client.Client
	reader client.Reader
}

func (u uncached) Get(ctx context.Context, key client.ObjectKey, o client.Object, options ...client.GetOption) error {
	return u.reader.Get(ctx, key, o, options...)
}
