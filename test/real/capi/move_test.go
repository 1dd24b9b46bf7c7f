//go:build long

package capi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os/exec"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/utils/ptr"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// moveFixture has two load balancers that serve traffic while clusterctl moves their Cluster to
// another hub. One uses a proxy and the other foo-provider.
type moveFixture struct {
	plane     dataPlane
	proxy     *testkit.Process
	t         testing.TB
	machines  []*capiv1.Machine
	balancers []*balancer
}

// balancer records a LoadBalancer's initial state and the client that sends traffic to it.
type balancer struct {
	*clusterv1.LoadBalancer
	at      netip.AddrPort
	cloudID string // ID in the example provider's cloud; empty for proxies
	traffic *trafficClient
}

// startMoveFixture creates Machines and load balancers for cluster and starts sending traffic. It
// sets up the address pool, classes and foo-provider on both hubs.
func (h *hub) startMoveFixture(cluster *capiv1.Cluster, to *hub) *moveFixture {
	h.t.Helper()
	c := &moveFixture{t: h.t, plane: dataPlanes[1]} // Only nftables forwards while its proxy restarts.
	h.uid(cluster)
	startFooCloud(h.t)
	for _, x := range []*hub{h, to} {
		x.createOperatorNamespace(cluster.Namespace, "127.79.50.0/24", c.plane)
		x.startFooProvider()
		x.Ensure(x.t, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: foo.name}, Spec: foo.classSpec(x, foo.name)})
	}
	h.t.Cleanup(func() { // The rules outlast the proxy, and later tests share this network namespace.
		kubetest.Must(h.t, exec.Command("nft", "delete", "table", "inet", "fairlead").Run())
	})
	c.proxy = kubetest.StartProcess(h.t, h.proxyCommand(c.plane))
	machines := []netip.Addr{netip.MustParseAddr("127.77.50.10"), netip.MustParseAddr("127.77.50.11")}
	names := []string{machines[0].String(), machines[1].String()}
	for _, class := range []string{cluster.Namespace, foo.name} {
		b := &balancer{LoadBalancer: workerLoadBalancer(cluster, class)}
		h.Ensure(h.t, b.LoadBalancer)
		b.at = h.waitForProgrammed(b.LoadBalancer)
		c.balancers, names = append(c.balancers, b), append(names, b.at.Addr().String())
	}
	cert, key, err := newServingCert(nil, names...)
	kubetest.Must(h.t, err)
	pair, err := tls.X509KeyPair(cert, key)
	kubetest.Must(h.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	backend := startStubBackend(h.t)
	for i, address := range machines {
		c.machines = append(c.machines, h.createWorker(cluster, fmt.Sprintf("worker-%d", i), address))
		f, err := startFakeAPIServer(c.machines[i].Name, netip.AddrPortFrom(address, apiServerPort), backend, pair)
		kubetest.Must(h.t, err)
		h.t.Cleanup(f.crash)
	}
	for _, b := range c.balancers {
		c.waitForTargets(h, b)
		b.cloudID = h.cloudID(b.LoadBalancer)
		b.traffic = startTrafficClient(h.t, "https://"+b.at.String(), &tls.Config{RootCAs: roots})
		b.traffic.watchedMachine()
	}
	if c.balancers[1].cloudID == "" {
		h.t.Fatal("foo-provider did not create a cloud load balancer")
	}
	c.waitForTraffic()
	return c
}

// workerLoadBalancer returns a LoadBalancer that selects all Machines of cluster.
func workerLoadBalancer(cluster *capiv1.Cluster, class string) *clusterv1.LoadBalancer {
	l := hookedLoadBalancer(cluster.Namespace)
	l.Name, l.Spec.ClassName, l.Spec.ClusterName, l.Spec.Role = "workers-"+class, class, cluster.Name, clusterv1.RoleWorkload
	l.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{capiv1.ClusterNameLabel: cluster.Name}}
	return l
}

// createWorker creates a Machine and sets its status as Cluster API would.
func (h *hub) createWorker(cluster *capiv1.Cluster, name string, at netip.Addr) *capiv1.Machine {
	h.t.Helper()
	m := &capiv1.Machine{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: cluster.Namespace, Name: name, Labels: map[string]string{capiv1.ClusterNameLabel: cluster.Name},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: capiv1.GroupVersion.String(), Kind: "Cluster", Name: cluster.Name, UID: cluster.UID}},
		},
		Spec: capiv1.MachineSpec{
			ClusterName: cluster.Name, Bootstrap: capiv1.Bootstrap{DataSecretName: ptr.To("none")},
			InfrastructureRef: capiv1.ContractVersionedObjectReference{APIGroup: "infrastructure.cluster.x-k8s.io", Kind: "DevMachine", Name: name},
		},
	}
	h.Ensure(h.t, m)
	h.setMachineStatus(m, capiv1.MachineStatus{
		NodeRef:   capiv1.MachineNodeReference{Name: name},
		Addresses: capiv1.MachineAddresses{{Type: capiv1.MachineInternalIP, Address: at.String()}},
	})
	return m
}

func (h *hub) setMachineStatus(m *capiv1.Machine, s capiv1.MachineStatus) {
	h.t.Helper()
	patchStatus(h, m, h.API.Status().Patch, func() { m.Status = s })
}

// startStubBackend starts a server with the few Kubernetes API paths that trafficClient requests.
func startStubBackend(t testing.TB) netip.AddrPort {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("/api", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	ends := make(chan struct{})
	mux.HandleFunc("/api/v1/nodes", func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush() // Start a watch that never sends an event.
		select {
		case <-r.Context().Done():
		case <-ends:
		}
	})
	s := httptest.NewTLSServer(mux)
	t.Cleanup(func() {
		close(ends)
		s.Close()
	})
	return netip.MustParseAddrPort(s.Listener.Addr().String())
}

// waitForTargets waits until b has its original address and every Machine is an active target with
// a deletion hook.
func (c *moveFixture) waitForTargets(h *hub, b *balancer) {
	c.t.Helper()
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: b.Namespace, Name: b.Name}}
	kubetest.WaitSlow(c.t, h.API, l, waitTimeout, "to have its original address and all Machines active", func(l *clusterv1.LoadBalancer) error {
		if s := l.Status; len(s.Addresses) != 1 || s.Addresses[0].Value != b.at.Addr().String() || len(s.ActiveTargets) != len(c.machines) {
			return fmt.Errorf("got status %+v", s)
		}
		for _, m := range c.machines {
			has := &capiv1.Machine{}
			if err := h.API.Get(c.t.Context(), client.ObjectKeyFromObject(m), has); err != nil {
				return err
			}
			if !targetstate.HasHook(has.Annotations, l.Name) {
				return fmt.Errorf("Machine %s has no deletion hook; annotations: %v", m.Name, has.Annotations)
			}
		}
		return nil
	})
}

// cloudID returns the ID of l in the Foo cloud, or "" if l has no FooLoadBalancer.
func (h *hub) cloudID(l *clusterv1.LoadBalancer) string {
	h.t.Helper()
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(api.GroupVersion.WithKind("FooLoadBalancer"))
	err := h.API.Get(h.t.Context(), client.ObjectKeyFromObject(l), o)
	if client.IgnoreNotFound(err) != nil {
		h.t.Fatal(err)
	}
	id, _, err := unstructured.NestedString(o.Object, "spec", "id")
	kubetest.Must(h.t, err)
	return id
}

// waitForTraffic waits until each load balancer has received another batch of requests.
func (c *moveFixture) waitForTraffic() {
	c.t.Helper()
	for _, b := range c.balancers {
		b.traffic.waitForRequests(requestBatch)
	}
}

// checkMoved runs after clusterctl move. It sets the Machines' status, which is not moved, and
// points the proxy at the new hub. Addresses and cloud resources must be unchanged, and no request
// may fail.
func (c *moveFixture) checkMoved(from, to *hub) {
	c.t.Helper()
	c.waitForTraffic()
	for _, m := range c.machines {
		there := &capiv1.Machine{ObjectMeta: metav1.ObjectMeta{Namespace: m.Namespace, Name: m.Name}}
		kubetest.WaitSlow(c.t, to.API, there, waitTimeout, "to have moved", func(*capiv1.Machine) error { return nil })
		to.setMachineStatus(there, m.Status)
	}
	// Wait until the new hub lists all targets, or the proxy would drop some when it connects.
	poll.Eventually(c.t, waitTimeout, "the new hub to have all targets", func(ctx context.Context) error {
		var groups v1alpha1.TargetGroupList
		if err := to.API.List(ctx, &groups, client.MatchingLabels{v1alpha1.LabelLoadBalancerName: c.balancers[0].Name}); err != nil {
			return err
		}
		serving := 0
		for _, g := range groups.Items {
			for _, t := range g.Spec.Targets {
				moved := !slices.ContainsFunc(c.machines, func(m *capiv1.Machine) bool { return string(m.UID) == t.UID })
				if moved && t.State == v1alpha1.TargetServing {
					serving++
				}
			}
		}
		if serving != len(c.machines) {
			return fmt.Errorf("got %+v", groups.Items)
		}
		return nil
	})

	kubetest.Must(c.t, c.proxy.Stop(c.t.Context()))
	kubetest.StartProcess(c.t, to.proxyCommand(c.plane))
	for _, b := range c.balancers {
		c.waitForTargets(to, b)
		if id := to.cloudID(b.LoadBalancer); id != b.cloudID {
			c.t.Errorf("cloud ID after the move = %q, want %q", id, b.cloudID)
		}
		if id := from.cloudID(b.LoadBalancer); id != "" {
			c.t.Errorf("source hub still has the FooLoadBalancer with ID %s", id)
		}
	}
	c.waitForTraffic()
	for _, b := range c.balancers {
		b.traffic.stop()
		c.t.Logf("%s, moved by clusterctl: %s", b.Name, b.traffic)
		if n := b.traffic.failed(); n > 0 {
			c.t.Errorf("%d requests to %s were lost", n, b.Name)
		}
		if n := b.traffic.ended("cut") + b.traffic.ended("ended"); n > 0 {
			c.t.Errorf("%d watches through %s were interrupted", n, b.Name)
		}
	}
}
