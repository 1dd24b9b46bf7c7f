package ingress_test

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/source/ingress"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/yaml"
)

const (
	namespace = "shop"
	shopHost  = "shop.example.com"
	address   = "192.0.2.1"
	nginx     = "nginx.ingress.kubernetes.io/"
)

var newScheme = sync.OnceValues(kubeclient.Scheme)

// fixture runs the source against two fake clusters, on a fake clock. Its methods that change something
// return when the source is idle, without advancing the clock.
type fixture struct {
	*testing.T
	tenant, hub *syncertest.Cluster
	settings    *hubSettings
	nodePorts   syncertest.NodePorts
	clusterID   clusterid.ID
	// pods is syncer.Env.Pods. If it is nil, the source does not check addresses.
	pods client.Reader
	// dns holds the known hosts. If it is nil, the DNS server is unreachable.
	dns map[string][]netip.Addr
	// stop stops the source, if it runs.
	stop func()
	// unreadable is the type of the objects or lists that the source fails to read.
	unreadable atomic.Pointer[reflect.Type]
	// forbidden makes the source's uncached reads of ConfigMaps fail, and parametersForbidden those of IngressClassParameters.
	forbidden, parametersForbidden atomic.Bool

	mu     sync.Mutex
	events []syncer.Event
}

// run calls test with a fixture whose source is not started yet. The tenant cluster has the default
// IngressClass "fairlead", and the hub programs each Route at once.
func run(t *testing.T, test func(*fixture)) {
	scheme, err := newScheme()
	if err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		f := &fixture{
			T:        t,
			tenant:   syncertest.NewTenant(scheme),
			hub:      syncertest.NewHub(scheme),
			settings: &hubSettings{},
			stop:     func() {},
		}
		defer func() { f.stop() }()

		f.hub.SetAdmission(program)
		f.indexEndpointSlices()
		f.create(newIngressClass())
		test(f)
	})
}

func (f *fixture) indexEndpointSlices() {
	f.must(f.tenant.AddIndex(&discoveryv1.EndpointSlice{}, podtargets.OwnerIndex, func(slice client.Object) []string {
		return []string{slice.GetNamespace() + "/" + slice.GetLabels()[discoveryv1.LabelServiceName]}
	}))
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) newSource() syncer.Source {
	return ingress.NewSource(&syncer.Env{
		Tenant:     flakyCache{Client: f.tenant, unreadable: &f.unreadable},
		TenantLive: liveReader{Reader: f.tenant, forbidden: &f.forbidden, parametersForbidden: &f.parametersForbidden},
		Pods:       f.pods,
		Hub:        flakyCache{Client: f.hub, unreadable: &f.unreadable},
		HubLive:    f.hub,
		HubAccess:  syncer.NewHubAccess(f.hub),
		LookupIP:   f.lookupIP,
		Namespace:  golden.Tenant,
		ClusterID:  f.clusterID,
		Defaults:   f.settings,
		NodePorts:  &f.nodePorts,
		Emit:       f.emit,
		Log:        slog.New(slog.DiscardHandler),
		Metrics:    syncer.NewMetrics(golden.Tenant),
	})
}

func (f *fixture) lookupIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if found, ok := f.dns[strings.TrimSuffix(host, ".")]; ok {
		return slices.Clone(found), nil
	}
	return nil, &net.DNSError{Name: host, IsNotFound: f.dns != nil}
}

// failReads makes the source's cached reads fail for the type of kind. nil ends the failure.
func (f *fixture) failReads(kind any) { f.unreadable.Store(ptr.To(reflect.TypeOf(kind))) }

// flakyCache is the source's cached client for a cluster.
type flakyCache struct {
	client.Client
	unreadable *atomic.Pointer[reflect.Type]
}

func (c flakyCache) check(into any) error {
	if reflect.TypeOf(into) == ptr.Deref(c.unreadable.Load(), nil) {
		return apierrors.NewServiceUnavailable("the cache is not ready")
	}
	return nil
}

func (c flakyCache) Get(ctx context.Context, key client.ObjectKey, obj client.Object, opts ...client.GetOption) error {
	if err := c.check(obj); err != nil {
		return err
	}
	return c.Client.Get(ctx, key, obj, opts...)
}

func (c flakyCache) List(ctx context.Context, list client.ObjectList, opts ...client.ListOption) error {
	if err := c.check(list); err != nil {
		return err
	}
	return c.Client.List(ctx, list, opts...)
}

// liveReader is the source's uncached client for the tenant cluster.
type liveReader struct {
	client.Reader
	forbidden, parametersForbidden *atomic.Bool
}

func (r liveReader) Get(ctx context.Context, key client.ObjectKey, obj client.Object, opts ...client.GetOption) error {
	if _, ok := obj.(*v1.ConfigMap); ok && r.forbidden.Load() {
		return apierrors.NewForbidden(schema.GroupResource{Resource: "configmaps"}, key.Name, nil)
	}
	if _, ok := obj.(*ingressv1.IngressClassParameters); ok && r.parametersForbidden.Load() {
		return apierrors.NewForbidden(schema.GroupResource{Resource: "ingressclassparameters"}, key.Name, nil)
	}
	return r.Reader.Get(ctx, key, obj, opts...)
}

func (r liveReader) List(ctx context.Context, list client.ObjectList, opts ...client.ListOption) error {
	if _, ok := list.(*ingressv1.IngressClassParametersList); ok && r.parametersForbidden.Load() {
		return apierrors.NewForbidden(schema.GroupResource{Resource: "ingressclassparameters"}, "", nil)
	}
	return r.Reader.List(ctx, list, opts...)
}

// start starts a new source, as after a restart of the agent. The restart takes three seconds.
func (f *fixture) start() {
	f.stop()
	f.advance(3 * time.Second)
	f.stop = sync.OnceFunc(syncertest.Start(f.T, f.newSource(), f.tenant, f.hub))
}

func (f *fixture) advance(d time.Duration) {
	time.Sleep(d) // fake clock
	synctest.Wait()
}

func (f *fixture) create(objects ...client.Object) {
	f.Helper()
	for _, obj := range objects {
		f.must(f.tenant.Create(f.Context(), obj))
		synctest.Wait()
	}
}

// patch applies a merge patch in YAML to a tenant object.
func (f *fixture) patch(obj client.Object, patch string) {
	f.Helper()
	encoded, err := yaml.YAMLToJSON([]byte(patch))
	f.must(err)
	f.must(f.tenant.Patch(f.Context(), obj, client.RawPatch(types.MergePatchType, encoded)))
	synctest.Wait()
}

// edit updates the current version of an Ingress.
func (f *fixture) edit(ing *networkingv1.Ingress, change func()) {
	f.Helper()
	f.must(f.tenant.Get(f.Context(), client.ObjectKeyFromObject(ing), ing))
	if ing.Annotations == nil {
		ing.Annotations = map[string]string{}
	}
	change()
	f.must(f.tenant.Update(f.Context(), ing))
	synctest.Wait()
}

func (f *fixture) remove(obj client.Object) {
	f.Helper()
	f.must(f.tenant.Delete(f.Context(), obj))
	synctest.Wait()
}

// findRoute returns the Route of ing, or nil.
func (f *fixture) findRoute(ing *networkingv1.Ingress) *v1alpha1.Route {
	f.Helper()
	key := syncer.Key{Namespace: golden.Tenant, Name: hubname.IngressRoute(client.ObjectKeyFromObject(ing))}
	route, err := syncer.Get[*v1alpha1.Route](f.Context(), f.hub, key)
	f.must(err)
	return route
}

func (f *fixture) route(ing *networkingv1.Ingress) *v1alpha1.Route {
	f.Helper()
	route := f.findRoute(ing)
	if route == nil {
		f.Fatalf("Ingress %s has no Route; got the events %+v", ing.Name, f.eventsOf(ing))
	}
	return route
}

// setCondition does what the manager does when it has a result for the Route of ing.
func (f *fixture) setCondition(ing *networkingv1.Ingress, status metav1.ConditionStatus, reason string) {
	f.Helper()
	route := f.route(ing)
	setProgrammed(route, status, reason)
	f.must(f.hub.Update(f.Context(), route))
	synctest.Wait()
}

// addresses returns the IP addresses in the current status of ing.
func (f *fixture) addresses(ing *networkingv1.Ingress) []string {
	f.Helper()
	f.must(f.tenant.Get(f.Context(), client.ObjectKeyFromObject(ing), ing))

	var addresses []string
	for _, shown := range ing.Status.LoadBalancer.Ingress {
		addresses = append(addresses, shown.IP)
	}
	return addresses
}

func (f *fixture) emit(e syncer.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, e)
}

// eventsOf returns the events about ing in order. An Ingress without a name stands for the cluster.
func (f *fixture) eventsOf(ing *networkingv1.Ingress) []syncer.Event {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.events), func(e syncer.Event) bool {
		return e.About.Namespace != ing.Namespace || e.About.Name != ing.Name
	})
}

func (f *fixture) wantReasons(ing *networkingv1.Ingress, want ...string) {
	f.Helper()
	var got []string
	for _, e := range f.eventsOf(ing) {
		got = append(got, e.Reason)
	}
	if !slices.Equal(got, want) {
		f.Errorf("got the events %+v, want the reasons %q", f.eventsOf(ing), want)
	}
}

func (f *fixture) wantWarning(ing *networkingv1.Ingress, reason, text string) {
	f.Helper()
	events := f.eventsOf(ing)
	for _, e := range events {
		if e.Warning && e.Reason == reason && strings.Contains(e.Note, text) {
			return
		}
	}
	f.Errorf("got the events %+v, want a warning %s that contains %q", events, reason, text)
}

// wantCount checks the number of objects of type T in a cluster.
func wantCount[T client.Object](f *fixture, in *syncertest.Cluster, want int) {
	f.Helper()
	all := syncertest.All[T](in)
	if len(all) != want {
		f.Fatalf("got %d objects in %T, want %d", len(all), all, want)
	}
}

// program is the admission of a hub whose proxies serve each Route at once.
func program(obj client.Object) error {
	if route, ok := obj.(*v1alpha1.Route); ok {
		setProgrammed(route, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
	}
	return nil
}

func setProgrammed(route *v1alpha1.Route, status metav1.ConditionStatus, reason string) {
	if status == metav1.ConditionTrue {
		route.Status.Addresses = []string{address}
	}
	route.Status.Conditions = []metav1.Condition{{
		Type:               clusterv1.ConditionProgrammed,
		Status:             status,
		Reason:             reason,
		Message:            "message from the hub",
		ObservedGeneration: route.Generation,
	}}
}

// The hub of rejectTimeouts rejects the Route of an Ingress with this annotation.
const timeoutAnnotation = nginx + "proxy-read-timeout"

// rejectTimeouts is like program, but rejects a Route whose rules have an idle timeout.
func rejectTimeouts(obj client.Object) error {
	route, ok := obj.(*v1alpha1.Route)
	if !ok {
		return nil
	}
	for _, host := range route.Spec.VirtualHosts {
		if slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return rule.IdleTimeout != nil }) {
			cause := field.Forbidden(field.NewPath("spec"), "a policy forbids timeouts")
			return apierrors.NewInvalid(schema.GroupKind{Kind: "Route"}, route.Name, field.ErrorList{cause})
		}
	}
	return program(route)
}

// hubSettings implements syncer.Defaults. All classes but "missing" exist, and have the same spec.
type hubSettings struct {
	syncer.Defaults
	changed chan event.GenericEvent

	mu     sync.Mutex
	tenant v1alpha1.TenantSpec
	class  v1alpha1.LoadBalancerClassSpec
}

func (*hubSettings) Synced() bool { return true }

func (*hubSettings) Class() string { return golden.Class }

func (s *hubSettings) InternalClass() string { return s.Tenant().Spec.InternalClass }

func (*hubSettings) TargetType() v1alpha1.TargetType { return v1alpha1.TargetTypeNodePort }

func (s *hubSettings) Tenant() *v1alpha1.Tenant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: golden.Tenant}, Spec: s.tenant}
}

func (s *hubSettings) LoadBalancerClass(name string) *v1alpha1.LoadBalancerClass {
	if name == "missing" {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: s.class}
}

func (*hubSettings) CheckClass(name string) *diagnostic.Problem {
	if name == "missing" {
		return diagnostic.Problemf(clusterv1.ReasonClassNotFound, "load balancer class %q not found", name)
	}
	return nil
}

func (s *hubSettings) SettingsChanged() <-chan event.GenericEvent {
	s.changed = make(chan event.GenericEvent, 1)
	return s.changed
}

// setTenant changes the Tenant while the source runs.
func (f *fixture) setTenant(spec v1alpha1.TenantSpec) {
	f.settings.mu.Lock()
	f.settings.tenant = spec
	f.settings.mu.Unlock()

	f.settings.changed <- event.GenericEvent{Object: &v1alpha1.Tenant{}}
	synctest.Wait()
}

func newIngressClass() *networkingv1.IngressClass {
	return &networkingv1.IngressClass{
		ObjectMeta: metav1.ObjectMeta{
			Name:        "fairlead",
			Annotations: map[string]string{networkingv1.AnnotationIsDefaultIngressClass: "true"},
		},
		Spec: networkingv1.IngressClassSpec{Controller: v1alpha1.IngressController},
	}
}

// newIngress returns an Ingress that sends paths of shopHost to the Service "web".
func newIngress(name string, paths ...string) *networkingv1.Ingress {
	return &networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Annotations: map[string]string{}},
		Spec:       networkingv1.IngressSpec{Rules: []networkingv1.IngressRule{newRule(shopHost, "web", paths...)}},
	}
}

func newRule(host, backend string, paths ...string) networkingv1.IngressRule {
	rule := networkingv1.IngressRule{Host: host}
	rule.HTTP = &networkingv1.HTTPIngressRuleValue{}
	for _, path := range paths {
		rule.HTTP.Paths = append(rule.HTTP.Paths, networkingv1.HTTPIngressPath{
			Path:     path,
			PathType: ptr.To(networkingv1.PathTypePrefix),
			Backend: networkingv1.IngressBackend{
				Service: &networkingv1.IngressServiceBackend{Name: backend, Port: networkingv1.ServiceBackendPort{Name: "http"}},
			},
		})
	}
	return rule
}

// newService returns a ClusterIP Service, which needs a companion. That gets the node port 30000 + port.
func newService(name string, port int32) *v1.Service {
	return &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec: v1.ServiceSpec{
			Selector: map[string]string{"app": name},
			Ports:    []v1.ServicePort{{Name: "http", Port: port}},
		},
	}
}
