package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	eventsv1 "k8s.io/api/events/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const waitTimeout = 2 * time.Minute

type plane struct {
	*testkit.ControlPlane
	// apiServerBinary replaces the API server of the test kit, unless it is empty.
	apiServerBinary string
	api             client.WithWatch
}

// clusters holds a hub and a tenant cluster. Tests reuse them because they take seconds to start.
type clusters struct{ hub, tenant plane }

// idleClusters holds the clusters that no test is using. A test needs a pair to itself, because its
// agent sees all Services and Nodes, and because it may stop an API server.
var idleClusters = make(chan clusters, 2)

// nodePorts is the size of the node port range. It is small so that a test can exhaust it quickly.
// It must fit TestBurstWriteCount and the ports that the API server leaked in earlier tests' failed
// updates.
const nodePorts = 500

func TestMain(m *testing.M) {
	app.SetGlobalLoggers(slog.New(slog.DiscardHandler))
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	defer cancel()

	for range cap(idleClusters) {
		var pair clusters
		defer func() { err = errors.Join(err, pair.hub.stop(), pair.tenant.stop()) }()

		tenantErr := make(chan error, 1)
		go func() { tenantErr <- pair.tenant.start(ctx, "tenant", rbac.InstallTenant) }()
		hubErr := pair.hub.start(ctx, "hub", crd.Install, rbac.InstallHub)
		if err := errors.Join(hubErr, <-tenantErr); err != nil {
			return 0, err
		}
		idleClusters <- pair
	}
	return m.Run(), nil
}

func (p *plane) start(ctx context.Context, name string, installers ...kubetest.Installer) (err error) {
	p.ControlPlane, err = testkit.Start(ctx, testkit.Options{
		Name:            name,
		Audit:           true,
		APIServerBinary: p.apiServerBinary,
		// The tests' Nodes send no heartbeats, so the node lifecycle controller must not mark them NotReady.
		ControllerFlags: []string{"--node-monitor-grace-period=24h"},
		APIServerFlags:  []string{fmt.Sprintf("--service-node-port-range=30000-%d", 30000+nodePorts-1)},
	})
	if err != nil {
		return err
	}
	for _, install := range installers {
		if err := install(ctx, p.RESTConfig()); err != nil {
			return err
		}
	}

	scheme, err := kubeclient.Scheme()
	if err != nil {
		return err
	}
	p.api, err = client.NewWithWatch(p.RESTConfig(), client.Options{Scheme: scheme})
	return err
}

func (p *plane) stop() error {
	if p.ControlPlane == nil {
		return nil
	}
	return p.Stop(context.Background())
}

// testEnv is the fixture for one test: a namespace in each cluster, an agent that runs with its
// real RBAC permissions, and a fake manager.
type testEnv struct {
	testing.TB
	clusters
	hubNamespace, namespace string
	clusterID               clusterid.ID
	manager                 *fakeManager
	agentHub, agentTenant   *rest.Config
	writing                 sync.RWMutex // See writeBarrier.
	filter                  serviceclaim.Filter
	nodePorts               syncertest.NodePorts
	nodeAddressType         v1.NodeAddressType
	ingress, tunnel         bool     // takes effect when the agent next starts
	secretNamespaces        []string // likewise
	log                     *slog.Logger
	healthAddress           string // takes effect when the agent next starts
	stop                    func()
}

// output forwards logs to a test until it ends. Goroutines of a stopped agent may write later,
// which would otherwise panic.
type output struct {
	mu   sync.Mutex
	into io.Writer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.into.Write(b)
}

func (o *output) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.into = io.Discard
}

// newTestEnv marks the test as parallel, and waits for idle clusters.
func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	t.Parallel()
	pair := <-idleClusters
	t.Cleanup(func() { idleClusters <- pair })
	return newTestEnvIn(t, pair)
}

// newTestEnvIn is like newTestEnv, for clusters that the caller has reserved.
func newTestEnvIn(t *testing.T, pair clusters) *testEnv {
	t.Helper()
	name := strings.ToLower(strings.ReplaceAll(t.Name(), "/", "-"))
	if len(name) > 50 {
		name = name[:50]
	}
	w := &testEnv{TB: t, clusters: pair, hubNamespace: "hub-" + name, namespace: name, filter: serviceclaim.Filter{ClassPrefix: app.DefaultClassPrefix, Unclassed: true}}
	account := metav1.ObjectMeta{Namespace: w.hubNamespace, Name: v1alpha1.AgentServiceAccount}
	for _, o := range []client.Object{
		&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: w.hubNamespace}},
		&v1.ServiceAccount{ObjectMeta: account},
		&rbacv1.RoleBinding{ObjectMeta: account,
			Subjects: []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: account.Namespace, Name: account.Name}},
			RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "fairlead-agent"}},
	} {
		w.must(w.hub.api.Create(t.Context(), o))
	}
	w.must(w.tenant.api.Create(t.Context(), &v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: w.namespace}}))
	w.createTenant()
	w.agentHub = w.identity(w.hub, account.Namespace, account.Name)
	w.agentTenant = w.identity(w.tenant, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount)
	w.manager = startFakeManager(t, w.hub.api, w.hubNamespace)
	out := &output{into: w.Output()}
	t.Cleanup(out.end)
	w.log = slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelInfo}))
	w.start()
	t.Cleanup(w.clean)
	return w
}

// createTenant creates a Tenant that is bound to the tenant cluster.
func (w *testEnv) createTenant() {
	w.Helper()
	system := &v1.Namespace{}
	w.must(w.tenant.api.Get(w.Context(), client.ObjectKey{Name: metav1.NamespaceSystem}, system))
	name := metav1.ObjectMeta{Name: w.hubNamespace}
	// Most tests write EndpointSlices without Pods.
	w.createInHub(&v1alpha1.Tenant{ObjectMeta: name, Spec: v1alpha1.TenantSpec{ExternalEndpointNamespaces: []string{"*"}}})
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Status.ClusterUID = string(system.UID) })
	w.clusterID = clusterid.FromUID(string(system.UID))
}

// nodeGroup returns the name of the first TargetGroup of the cluster's Nodes.
func (w *testEnv) nodeGroup() string { return nodetargets.GroupName(w.clusterID, 0) }

func (w *testEnv) updateTenant(change func(*v1alpha1.Tenant)) {
	w.Helper()
	t := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: w.hubNamespace}}
	w.must(w.hub.api.Get(w.Context(), client.ObjectKeyFromObject(t), t))
	old := t.DeepCopy()
	change(t)
	status := t.DeepCopy()
	w.must(w.hub.api.Patch(w.Context(), t, client.MergeFrom(old)))
	w.must(w.hub.api.Status().Patch(w.Context(), status, client.MergeFrom(old)))
	w.publishTenant(status)
}

func (w *testEnv) patchTenant(patch string) {
	w.Helper()
	t := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: w.hubNamespace}}
	w.must(w.hub.api.Patch(w.Context(), t, jsonMerge(patch)))
	w.publishTenant(t)
}

// publishTenant writes the copy of t that the manager would write.
func (w *testEnv) publishTenant(t *v1alpha1.Tenant) {
	w.Helper()
	system := &v1.Namespace{}
	w.must(w.hub.api.Get(w.Context(), client.ObjectKey{Name: metav1.NamespaceSystem}, system))
	published, err := tenantcopy.Encode(t, string(system.UID))
	w.must(err)

	err = w.hub.api.Update(w.Context(), published)
	if apierrors.IsNotFound(err) {
		err = w.hub.api.Create(w.Context(), published)
	}
	w.must(err)
}

func (w *testEnv) createInHub(o client.Object) {
	w.Helper()
	w.must(w.hub.api.Create(w.Context(), o))
	w.Cleanup(func() {
		if err := w.hub.api.Delete(context.Background(), o); err != nil {
			w.Error(err)
		}
	})
}

func (w *testEnv) identity(p plane, namespace, name string) *rest.Config {
	w.Helper()
	path, err := p.ServiceAccountKubeconfig(w.Context(), namespace, name)
	w.must(err)
	config := kubetest.Config(w, path)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return writeBarrier{&w.writing, next} })
	return config
}

// start starts the agent and sets w.stop, which shuts it down gracefully.
func (w *testEnv) start() {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- app.RunAgentWith(ctx, w.agentTenant, w.agentHub, app.AgentOptions{
			HubNamespace: w.hubNamespace, Tenant: w.hubNamespace, Filter: w.filter, LeaderElection: app.DefaultLeaderElection(),
			Logger: w.log, HealthAddress: w.healthAddress, NodeAddressType: w.nodeAddressType, Ingress: w.ingress,
			NodePorts: &w.nodePorts, KubeProxyPort: w.tenant.KubeProxyPort(), Tunnel: w.tunnel, SecretNamespaces: w.secretNamespaces,
		})
	}()
	w.stop = func() {
		cancel()
		if err := <-ended; err != nil {
			w.Errorf("agent failed: %v", err)
		}
		w.stop = func() {}
	}
}

// stopAPIServer stops an API server until restart is called or the test ends.
func (w *testEnv) stopAPIServer(p plane) (restart func()) {
	w.Helper()
	w.must(p.StopAPIServer(w.Context()))
	start := sync.OnceValue(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		return p.StartAPIServer(ctx)
	})
	restart = func() { w.must(start()) }
	w.Cleanup(restart)
	return restart
}

// clean checks that the test's Services can be deleted, stops the agent, and prepares the clusters
// for the next test.
func (w *testEnv) clean() {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := w.tenant.api.DeleteAllOf(ctx, &v1.Service{}, client.InNamespace(w.namespace)); err != nil {
		w.Error(err)
	}
	if err := poll.Until(ctx, 100*time.Millisecond, "all Services to be deleted", func(ctx context.Context) error {
		list := &v1.ServiceList{}
		if err := w.tenant.api.List(ctx, list, client.InNamespace(w.namespace)); err != nil || len(list.Items) == 0 {
			return err
		}
		return fmt.Errorf("%s is left with finalizers %q", list.Items[0].Name, list.Items[0].Finalizers)
	}); err != nil {
		w.Error(err)
	}
	w.stop()
	w.manager.stop()
	w.resetTenantCluster()
}

// resetTenantCluster deletes the namespaced objects that could affect the next test. It does not
// rely on Kubernetes' controllers, which lag after an API server restart. The hub needs no reset,
// because an agent sees only its own namespace there.
func (w *testEnv) resetTenantCluster() {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	w.must(errors.Join(
		w.tenant.purge(ctx, &networkingv1.IngressList{}, w.namespace),
		w.tenant.purge(ctx, &v1.ServiceList{}, w.namespace),
		w.tenant.purge(ctx, &discoveryv1.EndpointSliceList{}, w.namespace),
		w.tenant.purge(ctx, &v1.PodList{}, metav1.NamespaceAll),
		leftovers.RemoveProbeService(ctx, w.tenant.api),
		w.tenant.purge(ctx, &discoveryv1.EndpointSliceList{}, v1alpha1.SystemNamespace),
		w.tenant.purge(ctx, &coordinationv1.LeaseList{}, v1alpha1.SystemNamespace),
		w.tenant.purge(ctx, &eventsv1.EventList{}, metav1.NamespaceDefault),
	))
}

// purge immediately deletes all objects of a kind in a namespace, even if they have finalizers.
func (p *plane) purge(ctx context.Context, list client.ObjectList, namespace string) error {
	if err := p.api.List(ctx, list, client.InNamespace(namespace)); err != nil {
		return err
	}
	return meta.EachListItem(list, func(item runtime.Object) error {
		o := item.(client.Object)
		if len(o.GetFinalizers()) > 0 {
			if err := p.api.Patch(ctx, o, jsonMerge(`{"metadata":{"finalizers":null}}`)); err != nil {
				return client.IgnoreNotFound(err)
			}
		}
		return client.IgnoreNotFound(p.api.Delete(ctx, o, client.GracePeriodSeconds(0)))
	})
}

func (w *testEnv) must(err error) {
	w.Helper()
	kubetest.Must(w, err)
}

func (w *testEnv) eventually(what string, f func(context.Context) error) {
	w.Helper()
	poll.Eventually(w, waitTimeout, what, f)
}
