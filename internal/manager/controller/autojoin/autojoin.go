// Package autojoin joins Cluster API Clusters to the hub, so that administrators need not run kubectl fairlead join for
// each new cluster. For a Cluster with the label fairlead.dev/join=true, it creates a Tenant and installs the
// agent with the Cluster's kubeconfig Secret. Start at reconciler.sync.
package autojoin

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterwatch"
	"fairlead.dev/fairlead/internal/manager/controller/capi/externalcontrolplane"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	retryInterval = 30 * time.Second
	// reinstallInterval is how often an agent that has never connected is installed again. Each installation
	// gives it a new join token before the previous one expires.
	reinstallInterval = install.JoinTokenTTL / 2
	// reminderInterval repeats a warning before its event expires.
	reminderInterval = 30 * time.Minute
)

// Options configures the controller.
type Options struct {
	// Server is the URL at which agents reach the hub. If it is empty, the controller does not run.
	Server string
	// Namespaces lists the namespaces whose Clusters can join. The permission to read their kubeconfigs is not
	// enough, because the administrator of any namespace can grant that.
	Namespaces []string
	// Networks contains all target ranges that Clusters can get. Without it, they need a tunnel.
	Networks []netip.Prefix
	// AllowLocal lets kubeconfigs use loopback and link-local addresses.
	AllowLocal bool
}

// installer holds the methods of install.Hub that the controller uses.
type installer interface {
	Join(context.Context, *install.Cluster, install.JoinOptions) (*install.Joined, error)
	Abandon(context.Context, *v1alpha1.Tenant) error
}

type reconciler struct {
	Options
	// cache reads Tenants. reader reads Clusters and Secrets from the API server.
	cache, reader client.Reader
	mapper        meta.RESTMapper
	hub           installer
	connect       func(context.Context, *rest.Config) (*install.Cluster, error)
	events        kube.Recorder[*unstructured.Unstructured]
	tenantEvents  kube.Recorder[*v1alpha1.Tenant]
	// installedAt maps each installation by this process to its time.
	installedAt sync.Map
}

// installation holds the settings of an agent.
type installation struct {
	tenant  string
	ingress bool
	// tunnel is the value of the Cluster's label.
	tunnel string
	// drainsTunnel is true until the connectors of a disabled tunnel can be removed.
	drainsTunnel bool
}

// Setup adds the controller that joins Cluster API Clusters with the label fairlead.dev/join=true to the hub,
// by creating a Tenant and installing the agent. It starts when Cluster API is installed, and is disabled if
// o.Server is empty.
func Setup(m *setup.Manager, o Options) error {
	if o.Server == "" {
		return nil
	}

	r := &reconciler{
		Options: o,
		cache:   m.Client,
		reader:  m.GetAPIReader(),
		mapper:  m.GetRESTMapper(),
		hub: &install.Hub{
			Cluster:  &install.Cluster{Client: uncached{m.Client, m.GetAPIReader()}, Config: m.GetConfig()},
			Server:   o.Server,
			Progress: func(string) {},
		},
		connect:      install.ConnectUntrusted,
		events:       setup.Recorder[*unstructured.Unstructured](m, "Join"),
		tenantEvents: setup.Recorder[*v1alpha1.Tenant](m, "Join"),
	}
	c, err := m.NewController("autojoin", m.Polling(r), 4)
	if err != nil {
		return err
	}

	return clusterwatch.WhenServed(m, contract.Manager(), func(cluster client.Object) error {
		// Watch the creation of Tenants, which includes the initial list, to find the Clusters that were
		// deleted while no manager ran.
		onlyCreation := predicate.Funcs{
			UpdateFunc: func(event.UpdateEvent) bool { return false },
			DeleteFunc: func(event.DeleteEvent) bool { return false },
		}
		return setup.Watch(c,
			m.Kind(cluster, nil, predicate.NewPredicateFuncs(asksToJoin), setup.ContentChanged),
			m.Kind(&v1alpha1.Tenant{}, clusterOfTenant, onlyCreation),
		)
	}, nil)
}

func clusterOfTenant(_ context.Context, tenant client.Object) []reconcile.Request {
	origin := v1alpha1.OriginOf(tenant)
	if origin.Kind != v1alpha1.OriginCluster {
		return nil
	}
	return []reconcile.Request{{NamespacedName: origin.Key()}}
}

func tenantName(cluster client.ObjectKey) string { return cluster.Namespace + "-" + cluster.Name }

// asksToJoin reports whether a Cluster has the join label, and has not been replaced by another.
func asksToJoin(cluster client.Object) bool {
	return cluster.GetLabels()[v1alpha1.LabelJoin] == "true" && cluster.GetAnnotations()[v1alpha1.AnnotationReplaced] != "true"
}

// originOf returns the annotation that marks the Tenant of a Cluster.
func originOf(cluster client.Object) string {
	return v1alpha1.NewOrigin(v1alpha1.OriginCluster, client.ObjectKeyFromObject(cluster)).String()
}

// Reconcile joins one Cluster if it has the join label and is neither paused nor being moved. It reports a
// failure as an event on the Cluster, and retries after retryInterval.
func (r *reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	cluster, err := contract.GetCluster(ctx, r.reader, r.mapper, req.NamespacedName)
	if err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	if cluster == nil {
		return r.reportLeftoverTenant(ctx, req.NamespacedName)
	}
	if !asksToJoin(cluster) || contract.IsPaused(cluster) || contract.IsMoving(cluster) {
		return reconcile.Result{}, nil
	}

	if err := r.sync(ctx, cluster); err != nil {
		r.events.Event(cluster, corev1.EventTypeWarning, "JoinFailed", "The cluster has not joined Fairlead: "+err.Error())
		return reconcile.Result{RequeueAfter: retryInterval}, nil
	}
	return reconcile.Result{RequeueAfter: reinstallInterval}, nil
}

// reportLeftoverTenant warns about the Tenant of a missing Cluster. It must not delete the Tenant,
// because a running cluster also has no Cluster after clusterctl move, or during a hub restore.
func (r *reconciler) reportLeftoverTenant(ctx context.Context, cluster client.ObjectKey) (reconcile.Result, error) {
	tenant, _, err := r.tenantOf(ctx, cluster)
	if tenant == nil || tenant.DeletionTimestamp != nil {
		return reconcile.Result{}, err
	}

	message := fmt.Sprintf("Cluster %s does not exist. If it was deleted, run kubectl fairlead leave %s --force. "+
		"If it was moved permanently, remove the Tenant's annotation %s", cluster, tenant.Name, v1alpha1.AnnotationOrigin)
	r.tenantEvents.Event(tenant, corev1.EventTypeWarning, "ClusterNotFound", message)
	return reconcile.Result{RequeueAfter: reminderInterval}, nil
}

// sync joins a Cluster API Cluster to the hub as a tenant, so that no administrator has to run kubectl
// fairlead join for it. If the Cluster is being deleted, sync deletes its Tenant instead.
func (r *reconciler) sync(ctx context.Context, cluster *unstructured.Unstructured) error {
	agent := installation{
		tenant:  tenantName(client.ObjectKeyFromObject(cluster)),
		ingress: cluster.GetLabels()[v1alpha1.LabelJoinIngress] == "true",
		tunnel:  cluster.GetLabels()[v1alpha1.LabelJoinTunnel],
	}
	tenant, nameTaken, err := r.tenantOf(ctx, client.ObjectKeyFromObject(cluster))
	switch {
	case err != nil:
		return err
	case tenant != nil:
		agent.tenant = tenant.Name
	case nameTaken:
		return fmt.Errorf("the name %s is in use by another Tenant; join the cluster with kubectl fairlead join", agent.tenant)
	}

	if cluster.GetDeletionTimestamp() != nil {
		r.forget(agent.tenant)
		if tenant == nil {
			return nil
		}
		return r.hub.Abandon(ctx, tenant)
	}

	agent.drainsTunnel = agent.tunnel == "false" && tenant != nil && tenant.Status.Tunnel != nil
	if !r.needsInstall(agent, tenant) {
		return nil
	}
	if err := r.join(ctx, cluster, agent); err != nil {
		return err
	}
	r.forget(agent.tenant)
	r.installedAt.Store(agent, time.Now())
	r.events.Event(cluster, corev1.EventTypeNormal, "Joined", "Installed the Fairlead agent for Tenant "+agent.tenant)
	return nil
}

// forget drops a Tenant's installations, so that a return to earlier settings installs the agent again.
func (r *reconciler) forget(tenant string) {
	for agent := range r.installedAt.Range {
		if agent.(installation).tenant == tenant {
			r.installedAt.Delete(agent)
		}
	}
}

// tenantOf returns the Tenant whose origin is a Cluster, or nil. A Cluster that has replaced another has that one's
// Tenant, whose name differs from tenantName. nameTaken is true if there is none, and another Tenant has that name.
func (r *reconciler) tenantOf(ctx context.Context, cluster client.ObjectKey) (_ *v1alpha1.Tenant, nameTaken bool, _ error) {
	origin := v1alpha1.NewOrigin(v1alpha1.OriginCluster, cluster)
	named := &v1alpha1.Tenant{}
	err := r.cache.Get(ctx, client.ObjectKey{Name: tenantName(cluster)}, named)
	if client.IgnoreNotFound(err) != nil {
		return nil, false, err
	}
	nameExists := err == nil
	if nameExists && v1alpha1.OriginOf(named) == origin {
		return named, false, nil
	}

	all := &v1alpha1.TenantList{}
	if err := r.cache.List(ctx, all, client.UnsafeDisableDeepCopy); err != nil {
		return nil, false, err
	}
	for i := range all.Items {
		if v1alpha1.OriginOf(&all.Items[i]) == origin {
			return all.Items[i].DeepCopy(), false, nil
		}
	}
	return nil, nameExists, nil
}

// needsInstall reports whether to install an agent. That happens once after each start of the manager,
// which upgrades the agent. After that, only an agent whose Tenant is missing or that has never
// connected is installed again.
func (r *reconciler) needsInstall(agent installation, tenant *v1alpha1.Tenant) bool {
	at, installed := r.installedAt.Load(agent)
	if !installed || tenant == nil {
		return true
	}
	neverConnected := tenant.BoundClusterUID() == ""
	return neverConnected && time.Since(at.(time.Time)) >= reinstallInterval
}

// join connects to a Cluster with its kubeconfig Secret, creates its Tenant and installs its agent.
func (r *reconciler) join(ctx context.Context, cluster *unstructured.Unstructured, agent installation) error {
	if !slices.Contains(r.Namespaces, cluster.GetNamespace()) {
		return fmt.Errorf("its namespace is not allowed; ask the hub administrator to add %s to the manager's --auto-join-namespaces",
			cluster.GetNamespace())
	}

	secret := &corev1.Secret{}
	key := client.ObjectKey{Namespace: cluster.GetNamespace(), Name: cluster.GetName() + "-kubeconfig"}
	if err := r.reader.Get(ctx, key, secret); err != nil {
		return fmt.Errorf("%w; if access is forbidden, bind the ClusterRole fairlead-kubeconfig-reader to the manager in this namespace", err)
	}
	cfg, err := externalcontrolplane.UntrustedConfig(secret.Data["value"], r.AllowLocal)
	if err != nil {
		return fmt.Errorf("reading Secret %s: %w", secret.Name, err)
	}
	workload, err := r.connect(ctx, cfg)
	if err != nil {
		return err
	}

	var tunnel *bool
	if agent.tunnel == "true" || agent.tunnel == "false" {
		tunnel = new(agent.tunnel == "true")
	}
	joined, err := r.hub.Join(ctx, workload, install.JoinOptions{
		TenantOptions: install.TenantOptions{
			Name:        agent.tenant,
			Tunnel:      tunnel,
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: originOf(cluster)},
		},
		Ingress:   agent.ingress,
		Automatic: &install.AutomaticJoin{Networks: r.Networks},
	})
	if err != nil {
		return err
	}

	if joined.Withheld != "" {
		r.events.Event(cluster, corev1.EventTypeWarning, "RangesWithheld", "The Tenant did not get all ranges of the cluster's Nodes: "+
			joined.Withheld+". If it needs one, ask the hub administrator to add it to the Tenant's spec.targetCIDRs")
	}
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

func (u uncached) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	return u.reader.List(ctx, list, options...)
}
