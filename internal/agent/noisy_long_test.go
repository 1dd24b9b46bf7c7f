//go:build long

package agent_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/agent/tunnel/aliases"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	eventsv1 "k8s.io/api/events/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/gateway-api/pkg/consts"
)

// TestNoisyNeighbor lets one namespace exhaust each resource of an agent, and checks that another keeps working.
func TestNoisyNeighbor(t *testing.T) {
	t.Run("tunnel-aliases", func(t *testing.T) {
		w := newTunnelEnv(t)
		w.publishEndpoints(w.noisy, "many", 33_000, 1)
		w.waitForNoisyEvent(feedback.ReasonEndpointNotAllowed, "share of the tunnel's 32765 aliases")
		w.checkNeighborGetsAlias()
	})

	t.Run("tunnel-ports", func(t *testing.T) {
		w := newTunnelEnv(t)
		w.publishEndpoints(w.noisy, "many", 2600, 100)
		w.waitForNoisyEvent(feedback.ReasonEndpointNotAllowed, "share of the tunnel's 250000 ports")
		w.checkNeighborGetsAlias()
	})

	t.Run("tunnel-configmap", func(t *testing.T) {
		w := newTunnelEnv(t)
		w.publishEndpoints(w.noisy, "first", 200, 1)
		w.waitForAliases(200)
		for i := range 9 {
			w.publishEndpoints(w.noisy, fmt.Sprint("more-", i), 200, 100)
		}
		w.waitForNoisyEvent(feedback.ReasonEndpointNotAllowed, "share of the tunnel's ConfigMap")
		w.checkNeighborGetsAlias()
	})

	// The deadlines of these ports would need more than 1 MiB.
	t.Run("tunnel-drain", func(t *testing.T) {
		w := newTunnelEnv(t)
		w.publishEndpoints(w.noisy, "many", 250, 100)
		w.waitForAliases(250)
		w.publishEndpoints(w.namespace, "marker", 1, 1)
		w.waitForAliases(251)
		w.must(w.tenant.api.DeleteAllOf(t.Context(), &v1.Service{}, client.InNamespace(w.noisy)))
		w.eventually("the deletion", func(ctx context.Context) error {
			return absent(w.tenant.api.Get(ctx, client.ObjectKey{Namespace: w.noisy, Name: "many"}, &v1.Service{}))
		})

		// The agent starts all drains together, so this one shows that the others have started.
		w.delete("marker")
		w.waitForShards("a stored drain", func(shards []v1.ConfigMap) bool { return strings.Contains(fmt.Sprint(shards), "draining") })
		w.checkNeighborGetsAlias()
	})

	t.Run("hub-quota", testNoisyLoadBalancers)
	t.Run("gateway-ports", testNoisyListenerSets)
	t.Run("route-size", testOversizedRoute)
}

// testNoisyLoadBalancers asks for more ports than the Tenant's quota, in many Services at once.
func testNoisyLoadBalancers(t *testing.T) {
	const quota, portsPerService = 500, 20
	w := withNoisyNamespace(newTestEnv(t))
	w.stop()
	w.patchTenant(fmt.Sprintf(`{"spec": {"quota": {"ports": %d}}}`, quota))
	w.start()
	w.create("first")
	w.waitForPublished("first")

	for i := range quota/portsPerService + 5 {
		w.publishEndpoints(w.noisy, fmt.Sprint("many-", i), 0, portsPerService)
	}
	w.waitForNoisyEvent(clusterv1.ReasonQuotaExceeded, "share of this cluster's quota of 500 ports")
	w.create("second")
	w.waitForPublished("second")

	list := &clusterv1.LoadBalancerList{}
	w.must(w.hub.api.List(t.Context(), list, client.InNamespace(w.hubNamespace)))
	ports := 0
	for _, l := range list.Items {
		ports += len(l.Spec.Ports)
	}
	if ports > quota*4/5 {
		t.Errorf("the cluster has %d ports in the hub, want at most four fifths of %d", ports, quota)
	}
}

// newSharedGatewayEnv returns a Gateway that admits the ListenerSets of all namespaces, and the noisy namespace.
func newSharedGatewayEnv(t *testing.T) (w *releaseEnv, noisy string) {
	w = newReleaseEnv(t, consts.BundleVersion, "standard")
	w.must(w.tenant.api.Patch(t.Context(), w.gateway, jsonMerge(`{"spec": {"allowedListeners": {"namespaces": {"from": "All"}}}}`)))
	return w, withNoisyNamespace(w.testEnv).noisy
}

func (w *releaseEnv) addListenerSet(namespace string, firstPort, ports int) *unstructured.Unstructured {
	w.Helper()
	var listeners []string
	for port := firstPort; port < firstPort+ports; port++ {
		listeners = append(listeners, fmt.Sprintf("{name: p%d, protocol: HTTP, port: %d}", port, port))
	}
	return w.add("v1", "ListenerSet", namespace, fmt.Sprint("from-", firstPort),
		fmt.Sprintf("{parentRef: {namespace: %s, name: edge}, listeners: [%s]}", w.namespace, strings.Join(listeners, ", ")))
}

// testNoisyListenerSets asks for more ports than the CRD of a LoadBalancer allows.
func testNoisyListenerSets(t *testing.T) {
	w, noisy := newSharedGatewayEnv(t)
	var newest *unstructured.Unstructured
	for i := range 17 {
		newest = w.addListenerSet(noisy, 10000+100*i, 62)
	}
	w.addListenerSet(w.namespace, 8000, 10)

	hasPort := func(port clusterv1.Port) bool { return port.Port == 8009 }
	w.eventually("the neighbor's ports", func(ctx context.Context) error {
		list := &clusterv1.LoadBalancerList{}
		if err := w.hub.api.List(ctx, list, client.InNamespace(w.hubNamespace)); err != nil {
			return err
		}
		var counts []int
		for _, l := range list.Items {
			if slices.ContainsFunc(l.Spec.Ports, hasPort) {
				return nil
			}
			counts = append(counts, len(l.Spec.Ports))
		}
		return fmt.Errorf("got LoadBalancers with %v other ports", counts)
	})
	w.waitForStatus(newest, "Accepted", "False", "Invalid")
}

// testOversizedRoute attaches a route with 64 KiB of headers to 64 listeners.
func testOversizedRoute(t *testing.T) {
	w, noisy := newSharedGatewayEnv(t)
	set := w.addListenerSet(noisy, 10000, 64)
	rule := "{filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: a, value: " + strings.Repeat("x", 4096) + "}]}}]},"
	route := w.add("v1", "HTTPRoute", noisy, "large",
		"{parentRefs: [{kind: ListenerSet, name: "+set.GetName()+"}], rules: ["+strings.Repeat(rule, 16)+"]}")

	w.waitFor(w.tenant, route, "the refusal", func() bool { return strings.Contains(fmt.Sprint(route.Object["status"]), "too large") })
	w.checkRoutesChange("neighbor")
}

// noisyEnv has a second namespace, which exhausts a resource. The test's own namespace is its neighbor.
type noisyEnv struct {
	*testEnv
	noisy    string
	nextPort int32
}

func withNoisyNamespace(env *testEnv) *noisyEnv {
	w := &noisyEnv{testEnv: env, noisy: "n-" + env.namespace, nextPort: 10000}
	w.must(w.tenant.api.Create(w.Context(), &v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: w.noisy}}))
	w.Cleanup(func() {
		w.stop()
		for _, list := range []client.ObjectList{&v1.ServiceList{}, &discoveryv1.EndpointSliceList{}} {
			w.must(w.tenant.purge(context.Background(), list, w.noisy))
		}
		w.start()
	})
	return w
}

// newTunnelEnv returns an agent with an empty alias table. Both namespaces may publish addresses without Pods.
func newTunnelEnv(t *testing.T) *noisyEnv {
	env := newTestEnv(t)
	env.stop()
	env.must(rbac.InstallTunnel(t.Context(), env.tenant.RESTConfig()))
	w := withNoisyNamespace(env)

	clearTable := func() { w.must(w.tenant.purge(context.Background(), &v1.ConfigMapList{}, v1alpha1.SystemNamespace)) }
	clearTable()
	t.Cleanup(func() {
		w.stop()
		w.tunnel = false
		clearTable()
	})
	w.must(w.tenant.api.Create(t.Context(), &v1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: aliases.NetworksConfigMap},
		Data:       map[string]string{w.namespace: "10.200.0.0/16", w.noisy: "10.200.0.0/16"},
	}))
	w.updateTenant(func(tenant *v1alpha1.Tenant) {
		tenant.Spec.Tunnel = true
		tenant.Status.Tunnel = &v1alpha1.TenantTunnel{AliasCIDR: "240.1.0.0/16"}
		meta.SetStatusCondition(&tenant.Status.Conditions,
			metav1.Condition{Type: v1alpha1.ConditionTunnelConnected, Status: metav1.ConditionTrue, Reason: "Connected"})
	})
	w.tunnel = true
	w.start()
	return w
}

// publishEndpoints creates a Service with the first addresses of 10.200.0.0/16, and ports that no other Service has.
func (w *noisyEnv) publishEndpoints(namespace, name string, endpoints, ports int) {
	w.Helper()
	service := &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec:       v1.ServiceSpec{Type: v1.ServiceTypeLoadBalancer, AllocateLoadBalancerNodePorts: new(false)},
	}
	var slicePorts []discoveryv1.EndpointPort
	for range ports {
		w.nextPort++
		port := v1.ServicePort{Name: fmt.Sprint("p", w.nextPort), Port: w.nextPort}
		service.Spec.Ports = append(service.Spec.Ports, port)
		slicePorts = append(slicePorts, discoveryv1.EndpointPort{Name: &port.Name, Port: &port.Port})
	}

	var all []discoveryv1.Endpoint
	address := netip.MustParseAddr("10.200.0.0")
	for range endpoints {
		address = address.Next()
		all = append(all, discoveryv1.Endpoint{Addresses: []string{address.String()}})
	}
	for chunk := range slices.Chunk(all, 1000) {
		w.must(w.tenant.api.Create(w.Context(), &discoveryv1.EndpointSlice{
			ObjectMeta:  metav1.ObjectMeta{Namespace: namespace, GenerateName: name, Labels: map[string]string{discoveryv1.LabelServiceName: name}},
			AddressType: discoveryv1.AddressTypeIPv4,
			Ports:       slicePorts,
			Endpoints:   chunk,
		}))
	}
	w.must(w.tenant.api.Create(w.Context(), service))
}

func (w *noisyEnv) waitForShards(what string, ok func([]v1.ConfigMap) bool) {
	w.Helper()
	w.eventually(what, func(ctx context.Context) error {
		list := &v1.ConfigMapList{}
		if err := w.tenant.api.List(ctx, list, client.HasLabels{aliastable.Label}); err != nil || ok(list.Items) {
			return err
		}
		return fmt.Errorf("got %d aliases", len(aliastable.Decode(list.Items)))
	})
}

func (w *noisyEnv) waitForAliases(want int) {
	w.Helper()
	w.waitForShards(fmt.Sprint(want, " aliases"), func(shards []v1.ConfigMap) bool { return len(aliastable.Decode(shards)) == want })
}

// waitForNoisyEvent is the control of a test: the noisy namespace has reached the limit, and learns of it.
func (w *noisyEnv) waitForNoisyEvent(reason, text string) {
	w.Helper()
	matches := func(e eventsv1.Event) bool { return e.Reason == reason && strings.Contains(e.Note, text) }
	w.eventually("an event with "+text, func(ctx context.Context) error {
		list := &eventsv1.EventList{}
		if err := w.tenant.api.List(ctx, list, client.InNamespace(w.noisy)); err != nil || slices.ContainsFunc(list.Items, matches) {
			return err
		}
		return fmt.Errorf("got %d other events", len(list.Items))
	})
}

func (w *noisyEnv) checkNeighborGetsAlias() {
	w.Helper()
	w.publishEndpoints(w.namespace, "web", 3, 1)
	origin := hubname.ServiceOrigin(client.ObjectKey{Namespace: w.namespace, Name: "web"})
	hasAliases := func(g v1alpha1.TargetGroup) bool {
		return g.Annotations[v1alpha1.AnnotationOrigin] == origin && len(g.Spec.Targets) == 3 && g.Spec.Targets[0].TunneledAddress != ""
	}
	w.eventually("the neighbor's aliases", func(ctx context.Context) error {
		list := &v1alpha1.TargetGroupList{}
		if err := w.hub.api.List(ctx, list, client.InNamespace(w.hubNamespace)); err != nil || slices.ContainsFunc(list.Items, hasAliases) {
			return err
		}
		return fmt.Errorf("got %d other TargetGroups", len(list.Items))
	})
}
