package gateway_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/source/gateway"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache/informertest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllertest"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

// settleTime exceeds the waits for new node ports and between status writes.
const settleTime = 5 * time.Second

// slowKubeProxy opens node ports three seconds after the creation of their Service.
type slowKubeProxy struct{}

func (slowKubeProxy) Wait(port syncer.NodePort) time.Duration {
	return max(time.Until(port.Service.CreationTimestamp.Add(3*time.Second)), 0) //wallclock: the clock is fake
}

// newScheme has CRDs too, because a fake client would otherwise add them while other tests use the scheme.
var newScheme = sync.OnceValues(func() (*runtime.Scheme, error) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return nil, err
	}
	return scheme, apiextensionsv1.AddToScheme(scheme)
})

// fixture runs the source against two fake clusters, on a fake clock. Only watch events and requeue
// delays start a pass, as in the agent.
type fixture struct {
	*testing.T
	// secretNamespaces and clusterID take effect when the source starts.
	secretNamespaces secretcopy.Namespaces
	clusterID        clusterid.ID

	scheme      *runtime.Scheme
	tenant, hub *fakeCluster
	settings    *fakeSettings
	source      syncer.Source
	stop        func()
	// pods is syncer.Env.Pods. If it is nil, the source does not check addresses.
	pods client.Reader

	mu     sync.Mutex
	events []syncer.Event
}

// run calls test with a fixture whose tenant cluster has the GatewayClass "fairlead". The source is not
// started yet.
func run(t *testing.T, test func(*fixture)) {
	scheme, err := newScheme()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{T: t, scheme: scheme, tenant: newFakeCluster(scheme), hub: newFakeCluster(scheme), stop: func() {}}
		f.settings = &fakeSettings{defaultClass: golden.Class}
		f.prepareTenant()
		defer func() { f.stop() }()
		test(f)
	})
}

// prepareTenant adds the index and the GatewayClass that an empty tenant cluster needs.
func (f *fixture) prepareTenant() {
	f.must(fake.AddIndex(f.tenant.store, &discoveryv1.EndpointSlice{}, podtargets.OwnerIndex, func(o client.Object) []string {
		return []string{o.GetNamespace() + "/" + o.GetLabels()[discoveryv1.LabelServiceName]}
	}))
	f.must(f.tenant.Create(f.Context(), &gwv1.GatewayClass{
		ObjectMeta: metav1.ObjectMeta{Name: "fairlead"},
		Spec:       gwv1.GatewayClassSpec{ControllerName: v1alpha1.GatewayController},
	}))
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// advance lets the fake clock run, and returns when the source is idle.
func (f *fixture) advance(d time.Duration) {
	time.Sleep(d) // fake clock
	synctest.Wait()
}

// start starts a new source, as after a restart of the agent, and lets it settle.
func (f *fixture) start() {
	f.source = gateway.NewSource(&syncer.Env{
		Tenant:     f.tenant,
		TenantLive: f.tenant,
		Pods:       f.pods,
		Hub:        f.hub,
		HubLive:    f.hub,
		HubAccess:  syncer.NewHubAccess(f.hub),
		Namespace:  golden.Tenant,
		Defaults:   f.settings,
		NodePorts:  slowKubeProxy{},
		Emit:       f.emit,
		Log:        slog.New(slog.DiscardHandler),
		Metrics:    syncer.NewMetrics(golden.Tenant),

		SecretNamespaces: f.secretNamespaces,
		ClusterID:        f.clusterID,
	})
	controller := f.source.Controllers()[0]
	queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
	ctx, cancel := context.WithCancel(f.Context())
	f.stop = func() {
		cancel()
		queue.ShutDown()
		synctest.Wait()
	}

	caches := map[syncer.Cluster]cache.Cache{syncer.Tenant: f.tenant.newCache(), syncer.Hub: f.hub.newCache()}
	for _, watch := range controller.Watches {
		f.must(watch.Source(caches[watch.Cluster]).Start(ctx, queue))
		synctest.Wait()
	}
	go work(ctx, queue, controller.Reconciler)
	f.advance(settleTime)
}

func work(ctx context.Context, queue workqueue.TypedRateLimitingInterface[reconcile.Request], reconciler reconcile.Reconciler) {
	for {
		request, shutdown := queue.Get()
		if shutdown {
			return
		}
		result, err := reconciler.Reconcile(ctx, request)
		if err != nil {
			queue.AddAfter(request, time.Second)
		} else if result.RequeueAfter > 0 {
			queue.AddAfter(request, result.RequeueAfter)
		}
		queue.Done(request)
	}
}

func (f *fixture) emit(e syncer.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, e)
}

// create creates an object in the namespace "shop", and lets the source settle.
func (f *fixture) create(o client.Object, name, fields string) {
	f.Helper()
	f.must(yaml.UnmarshalStrict([]byte(fields), o))
	o.SetNamespace("shop")
	o.SetName(name)
	f.must(f.tenant.Create(f.Context(), o))
	f.advance(settleTime)
}

// patch applies a merge patch in YAML to a tenant object, and lets the source settle.
func (f *fixture) patch(o client.Object, patch string) {
	f.Helper()
	f.patchNow(o, patch)
	f.advance(settleTime)
}

// patchNow is like patch, but lets no time pass.
func (f *fixture) patchNow(o client.Object, patch string) {
	f.Helper()
	encoded, err := yaml.YAMLToJSON([]byte(patch))
	f.must(err)
	f.must(f.tenant.Patch(f.Context(), o, client.RawPatch(types.MergePatchType, encoded)))
}

// remove deletes a tenant object, and lets the source settle.
func (f *fixture) remove(o client.Object) {
	f.Helper()
	f.must(f.tenant.Delete(f.Context(), o))
	f.advance(settleTime)
}

// refresh reads a tenant object again.
func (f *fixture) refresh(o client.Object) {
	f.Helper()
	f.must(f.tenant.Get(f.Context(), client.ObjectKeyFromObject(o), o))
}

// list returns the objects of one kind, sorted by name.
func (f *fixture) list(in *fakeCluster, list client.ObjectList) (objects []client.Object) {
	f.Helper()
	f.must(in.store.List(f.Context(), list))
	f.must(meta.EachListItem(list, func(o runtime.Object) error {
		objects = append(objects, o.(client.Object))
		return nil
	}))
	slices.SortFunc(objects, func(a, b client.Object) int { return strings.Compare(a.GetName(), b.GetName()) })
	return objects
}

// fakeSettings implements syncer.Defaults. All classes but "missing" exist.
type fakeSettings struct {
	syncer.Defaults
	mu           sync.Mutex
	defaultClass string
	tenant       v1alpha1.TenantSpec
	changed      chan event.GenericEvent
}

func (s *fakeSettings) Class() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.defaultClass
}

func (*fakeSettings) Synced() bool { return true }

func (s *fakeSettings) Tenant() *v1alpha1.Tenant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &v1alpha1.Tenant{Spec: s.tenant}
}

func (*fakeSettings) TargetType() v1alpha1.TargetType { return v1alpha1.TargetTypeNodePort }

func (*fakeSettings) CheckClass(name string) *diagnostic.Problem {
	if name == "missing" {
		return diagnostic.Problemf(clusterv1.ReasonClassNotFound, "load balancer class %q not found", name)
	}
	return nil
}

func (s *fakeSettings) SettingsChanged() <-chan event.GenericEvent {
	s.changed = make(chan event.GenericEvent, 1)
	return s.changed
}

// changeSettings changes the hub's settings while the source runs, and lets the source settle.
func (f *fixture) changeSettings(change func(*fakeSettings)) {
	f.settings.mu.Lock()
	change(f.settings)
	f.settings.mu.Unlock()
	f.settings.changed <- event.GenericEvent{Object: &v1alpha1.Tenant{}}
	f.advance(settleTime)
}

// fakeCluster adds to a fake client what the source needs from an API server and from the manager: UIDs,
// generations, node ports, watch events, and the status of hub objects.
type fakeCluster struct {
	client.WithWatch
	store client.WithWatch
	// updating keeps the source's updates from landing between the two writes of Patch.
	updating sync.Mutex

	mu        sync.Mutex
	informers *informertest.FakeInformers
	indexes   map[string]bool
	created   int
	faults    faults
	// writes counts the attempts to apply an object or to update its status.
	writes int
}

// faults describes how a cluster misbehaves.
type faults struct {
	// write returns the error for an attempt to apply an object or to update its status.
	write func(client.Object) error
	// create returns the error for an attempt to create an object.
	create func(client.Object) error
	// list returns the error for an attempt to list objects.
	list func(client.ObjectList) error
	// status edits the status that the manager gives to a hub object.
	status func(client.Object)
}

func newFakeCluster(scheme *runtime.Scheme) *fakeCluster {
	c := &fakeCluster{informers: &informertest.FakeInformers{Scheme: scheme}, indexes: map[string]bool{}}
	c.store = fake.NewClientBuilder().
		WithScheme(scheme).
		WithObjectTracker(clienttesting.NewObjectTracker(scheme, serializer.NewCodecFactory(scheme).UniversalDecoder())).
		Build()
	c.WithWatch = interceptor.NewClient(c.store, interceptor.Funcs{SubResourceUpdate: c.updateStatus})
	return c
}

func (c *fakeCluster) setFaults(f faults) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = f
}

func (c *fakeCluster) currentFaults() faults {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.faults
}

func (c *fakeCluster) writeCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writes
}

func (c *fakeCluster) admit(o client.Object) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writes++
	if c.faults.write == nil {
		return nil
	}
	return c.faults.write(o)
}

func (c *fakeCluster) notify(ctx context.Context, o client.Object, send func(*controllertest.FakeInformer, client.Object)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	informer, err := c.informers.FakeInformerFor(ctx, o)
	if err != nil {
		return err
	}
	send(informer, o.DeepCopyObject().(client.Object))
	return nil
}

func (c *fakeCluster) notifyUpdate(ctx context.Context, o client.Object) error {
	return c.notify(ctx, o, func(informer *controllertest.FakeInformer, o client.Object) { informer.Update(o, o) })
}

func (c *fakeCluster) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	if fail := c.currentFaults().list; fail != nil {
		if err := fail(list); err != nil {
			return err
		}
	}
	if _, isForeign := list.(runtime.Unstructured); isForeign {
		return nil // The store would add the kind to the shared scheme.
	}
	if (&client.ListOptions{}).ApplyOptions(options).Limit > 0 {
		return nil // The agent only asks whether the kind exists. The store would ignore the limit.
	}
	return c.store.List(ctx, list, options...)
}

func (c *fakeCluster) Create(ctx context.Context, o client.Object, _ ...client.CreateOption) error {
	if fail := c.currentFaults().create; fail != nil {
		if err := fail(o); err != nil {
			return err
		}
	}

	c.mu.Lock()
	c.created++
	o.SetUID(types.UID(fmt.Sprint("uid-", c.created)))
	c.mu.Unlock()

	o.SetGeneration(1)
	if o.GetCreationTimestamp().Time.IsZero() {
		o.SetCreationTimestamp(metav1.Now())
	}
	if s, ok := o.(*v1.Service); ok {
		setServiceDefaults(s)
	}
	c.program(o)
	if err := c.store.Create(ctx, o); err != nil {
		return err
	}
	return c.notify(ctx, o, func(informer *controllertest.FakeInformer, o client.Object) { informer.Add(o) })
}

func setServiceDefaults(s *v1.Service) {
	for i := range s.Spec.Ports {
		port := &s.Spec.Ports[i]
		if port.Protocol == "" {
			port.Protocol = v1.ProtocolTCP
		}
		if port.NodePort == 0 && s.Spec.Type == v1.ServiceTypeNodePort {
			port.NodePort = 30000 + port.Port%1000
		}
	}
}

func (c *fakeCluster) Patch(ctx context.Context, o client.Object, patch client.Patch, _ ...client.PatchOption) error {
	c.updating.Lock()
	defer c.updating.Unlock()
	if err := c.store.Patch(ctx, o, patch); err != nil {
		return err
	}
	o.SetGeneration(o.GetGeneration() + 1)
	if err := c.store.Update(ctx, o); err != nil {
		return err
	}
	return c.notifyUpdate(ctx, o)
}

// Delete also removes the finalizers, as the manager would.
func (c *fakeCluster) Delete(ctx context.Context, o client.Object, _ ...client.DeleteOption) error {
	if err := c.store.Patch(ctx, o, client.RawPatch(types.MergePatchType, []byte(`{"metadata": {"finalizers": null}}`))); err != nil {
		return err
	}
	if err := c.store.Delete(ctx, o); err != nil {
		return err
	}
	return c.notify(ctx, o, func(informer *controllertest.FakeInformer, o client.Object) { informer.Delete(o) })
}

func (c *fakeCluster) updateStatus(ctx context.Context, _ client.Client, _ string, o client.Object, _ ...client.SubResourceUpdateOption) error {
	if err := c.admit(o); err != nil {
		return err
	}
	return c.update(ctx, o)
}

func (c *fakeCluster) update(ctx context.Context, o client.Object) error {
	c.updating.Lock()
	defer c.updating.Unlock()
	if err := c.store.Update(ctx, o); err != nil {
		return err
	}
	return c.notifyUpdate(ctx, o)
}

// Apply replaces the whole object, as server-side apply does if there is one field manager.
func (c *fakeCluster) Apply(ctx context.Context, configuration runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
	encoded, err := json.Marshal(configuration)
	if err != nil {
		return err
	}
	decoded, _, err := serializer.NewCodecFactory(c.Scheme()).UniversalDeserializer().Decode(encoded, nil, nil)
	if err != nil {
		return err
	}
	next := decoded.(client.Object)
	if err := c.admit(next); err != nil {
		return err
	}

	current := next.DeepCopyObject().(client.Object)
	err = c.store.Get(ctx, client.ObjectKeyFromObject(next), current)
	if apierrors.IsNotFound(err) {
		err = c.Create(ctx, next)
	} else if err == nil {
		err = c.replace(ctx, current, next)
	}
	configuration.(metav1.Object).SetResourceVersion(next.GetResourceVersion())
	return err
}

func (c *fakeCluster) replace(ctx context.Context, current, next client.Object) error {
	spec := func(o client.Object) any { return reflect.ValueOf(o).Elem().FieldByName("Spec").Interface() }
	next.SetUID(current.GetUID())
	next.SetResourceVersion(current.GetResourceVersion())
	next.SetGeneration(current.GetGeneration())
	if !equality.Semantic.DeepEqual(spec(current), spec(next)) {
		next.SetGeneration(current.GetGeneration() + 1)
	}
	c.program(next)
	return c.update(ctx, next)
}

// program gives a hub object the status that it has once the proxies serve it.
func (c *fakeCluster) program(o client.Object) {
	met := func(kind string) metav1.Condition {
		return metav1.Condition{
			Type:               kind,
			Status:             metav1.ConditionTrue,
			Reason:             kind,
			ObservedGeneration: o.GetGeneration(),
			LastTransitionTime: metav1.Now(),
		}
	}
	switch o := o.(type) {
	case *v1alpha1.Route:
		o.Status.Conditions = []metav1.Condition{met(clusterv1.ConditionProgrammed)}
	case *clusterv1.LoadBalancer:
		o.Status.Conditions = []metav1.Condition{met(clusterv1.ConditionProgrammed), met(clusterv1.ConditionReady)}
		addresses := o.Spec.Addresses
		if len(addresses) == 0 {
			addresses = []string{"192.0.2.1"}
		}
		for _, address := range addresses {
			o.Status.Addresses = append(o.Status.Addresses, clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeIP, Value: address})
		}
	}
	if edit := c.currentFaults().status; edit != nil {
		edit(o)
	}
}

// fakeCache gives a source the watch events and indexes of a fakeCluster.
type fakeCache struct {
	cache.Cache
	cluster *fakeCluster
}

// newCache disconnects the previous cache, if any.
func (c *fakeCluster) newCache() cache.Cache {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.informers = &informertest.FakeInformers{Scheme: c.Scheme()}
	return fakeCache{c.informers, c}
}

func (c fakeCache) GetInformer(ctx context.Context, o client.Object, _ ...cache.InformerGetOption) (cache.Informer, error) {
	c.cluster.mu.Lock()
	defer c.cluster.mu.Unlock()
	return c.Cache.GetInformer(ctx, o)
}

func (c fakeCache) IndexField(_ context.Context, o client.Object, field string, values client.IndexerFunc) error {
	if c.cluster.indexes[field] {
		return nil
	}
	c.cluster.indexes[field] = true
	return fake.AddIndex(c.cluster.store, o, field, values)
}
