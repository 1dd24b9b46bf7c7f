//go:build long

package capi_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/netip"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	toolscache "k8s.io/client-go/tools/cache"
	kcpv1 "sigs.k8s.io/cluster-api/api/controlplane/kubeadm/v1beta2"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// apiServerPort is used by both the API servers and their load balancers.
	apiServerPort = 6443
	// firstMachineOctet is the last octet of the first Machine's address.
	firstMachineOctet = 10
	// retryInterval is how long fakeCloud waits after a failed reconcile.
	retryInterval = 100 * time.Millisecond
)

// fakeCloud gives each control plane Machine in a namespace an address and a fakeAPIServer, which
// the in-memory provider does not do. Like a real API server, the fake hangs once its etcd member
// is removed or its DevMachine is being deleted, and refuses connections once the DevMachine is
// gone.
type fakeCloud struct {
	hub       *hub
	namespace string
	machines  netip.Prefix
	reader    client.Reader
	queue     chan struct{}
	// stop ends reconciliation. The API servers keep running.
	stop context.CancelFunc
	// observe is called after each successful reconcile.
	observe func(context.Context, []capiv1.Machine) error

	mu         sync.Mutex
	addresses  map[string]netip.Addr     // by Machine name; addresses are never reused
	apiServers map[string]*fakeAPIServer // by Machine name
}

// startCloud runs a fakeCloud for the lifetime of the hub. observe may be nil.
func (h *hub) startCloud(namespace string, machines netip.Prefix, observe func(context.Context, []capiv1.Machine) error) *fakeCloud {
	h.t.Helper()
	t := h.owner
	c := &fakeCloud{
		hub: h.forTest(t), namespace: namespace, machines: machines, queue: make(chan struct{}, 1), observe: observe,
		addresses: map[string]netip.Addr{}, apiServers: map[string]*fakeAPIServer{},
	}
	objects, err := cache.New(h.RESTConfig(), cache.Options{Scheme: h.API.Scheme(), DefaultNamespaces: map[string]cache.Config{namespace: {}}})
	if err != nil {
		h.t.Fatal(err)
	}
	c.reader = objects
	ctx, cancel := context.WithCancel(t.Context())
	c.stop = cancel
	all := sync.WaitGroup{}
	all.Go(func() {
		if err := objects.Start(ctx); err != nil {
			t.Errorf("reading the Machines of %s: %v", namespace, err)
		}
	})
	t.Cleanup(func() {
		cancel()
		all.Wait()
		for _, f := range c.apiServers {
			f.crash()
		}
	})
	for _, o := range []client.Object{&capiv1.Machine{}, infraObject("DevMachine", "", ""), infraObject("DevCluster", "", "")} {
		informer, err := objects.GetInformer(ctx, o)
		if err == nil {
			_, err = informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{
				AddFunc: func(any) { c.enqueue() }, UpdateFunc: func(_, _ any) { c.enqueue() }, DeleteFunc: func(any) { c.enqueue() },
			})
		}
		if err != nil {
			h.t.Fatal(err)
		}
	}
	all.Go(func() { c.run(ctx) })
	return c
}

func (c *fakeCloud) apiServer(machine string) (*fakeAPIServer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.apiServers[machine]; f != nil {
		return f, nil
	}
	return nil, fmt.Errorf("Machine %s has no API server", machine)
}

// restartAPIServer restarts a Machine's API server, dropping all its connections.
func (c *fakeCloud) restartAPIServer(machine string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.apiServers[machine]; f != nil {
		f.crash()
		delete(c.apiServers, machine)
	}
	c.enqueue()
}

// infraObject returns an empty object in the infrastructure API group.
func infraObject(kind, namespace, name string) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	u.SetAPIVersion("infrastructure.cluster.x-k8s.io/v1beta2")
	u.SetKind(kind)
	u.SetNamespace(namespace)
	u.SetName(name)
	return u
}

// enqueue requests a reconcile of all Machines.
func (c *fakeCloud) enqueue() {
	select {
	case c.queue <- struct{}{}:
	default: // A reconcile is already pending.
	}
}

func (c *fakeCloud) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.queue:
		}
		if err := c.reconcile(ctx); err != nil && ctx.Err() == nil {
			time.AfterFunc(retryInterval, c.enqueue)
		}
	}
}

func (c *fakeCloud) reconcile(ctx context.Context) error {
	list := &capiv1.MachineList{}
	if err := c.reader.List(ctx, list, client.InNamespace(c.namespace), client.HasLabels{capiv1.MachineControlPlaneLabel}); err != nil {
		return err
	}
	there := map[string]bool{}
	var failed error
	for i := range list.Items {
		m := &list.Items[i]
		there[m.Name] = true
		if err := c.reconcileMachine(ctx, m); err != nil {
			failed = fmt.Errorf("Machine %s: %w", m.Name, err)
		}
	}
	c.mu.Lock()
	for name, f := range c.apiServers {
		if !there[name] {
			f.crash()
			delete(c.apiServers, name)
		}
	}
	c.mu.Unlock()
	if failed == nil && c.observe != nil {
		failed = c.observe(ctx, list.Items)
	}
	return failed
}

func (c *fakeCloud) reconcileMachine(ctx context.Context, m *capiv1.Machine) error {
	dev := infraObject("DevMachine", m.Namespace, m.Spec.InfrastructureRef.Name)
	if err := c.reader.Get(ctx, client.ObjectKeyFromObject(dev), dev); client.IgnoreNotFound(err) != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.apiServers[m.Name]
	switch {
	case m.DeletionTimestamp != nil && dev.GetUID() == "":
		if f != nil {
			f.crash()
		}
		return nil
	case isShuttingDown(m, dev):
		if f != nil {
			f.hang()
		}
		return nil
	case dev.GetUID() == "":
		return nil // The DevMachine does not exist yet.
	}
	address, given := c.addresses[m.Name]
	if !given {
		address = c.machines.Addr()
		for range firstMachineOctet + len(c.addresses) {
			address = address.Next()
		}
		c.addresses[m.Name] = address
	}
	if has, _, _ := unstructured.NestedSlice(dev.Object, "status", "addresses"); len(has) == 0 {
		if err := c.setAddress(ctx, dev, address); err != nil {
			return err
		}
	}
	// A Machine can look ready before its DevMachine has the APIServerProvisioned condition, so start
	// the fake API server as soon as NodeProvisioned is true. Only the first Machine must wait for
	// APIServerProvisioned, because the shared in-memory API server is not running before then.
	if f != nil || !hasCondition(dev, "APIServerProvisioned") && (len(c.apiServers) == 0 || !hasCondition(dev, "NodeProvisioned")) {
		return nil
	}
	f, err := c.startFakeAPIServer(ctx, m, netip.AddrPortFrom(address, apiServerPort))
	if err == nil {
		c.apiServers[m.Name] = f
	}
	return err
}

// isShuttingDown reports whether a deleted Machine's API server should stop responding: either its
// DevMachine is being deleted, or KubeadmControlPlane has removed its etcd member and cleanup hook.
func isShuttingDown(m *capiv1.Machine, dev *unstructured.Unstructured) bool {
	_, inEtcd := m.Annotations[kcpv1.PreTerminateHookCleanupAnnotation]
	return m.DeletionTimestamp != nil && (!inEtcd || dev.GetDeletionTimestamp() != nil)
}

func (c *fakeCloud) setAddress(ctx context.Context, dev *unstructured.Unstructured, address netip.Addr) error {
	patch, err := json.Marshal(map[string]any{"status": map[string]any{"addresses": []capiv1.MachineAddress{
		{Type: capiv1.MachineInternalIP, Address: address.String()},
	}}})
	if err != nil {
		return err
	}
	return c.hub.API.Status().Patch(ctx, infraObject(dev.GetKind(), dev.GetNamespace(), dev.GetName()), client.RawPatch(types.MergePatchType, patch))
}

// hasCondition reports whether a condition of the DevMachine is True.
func hasCondition(dev *unstructured.Unstructured, condition string) bool {
	conditions, _, _ := unstructured.NestedSlice(dev.Object, "status", "conditions")
	for _, c := range conditions {
		if c, ok := c.(map[string]any); ok && c["type"] == condition {
			return c["status"] == "True"
		}
	}
	return false
}

// startFakeAPIServer starts a Machine's API server. Its certificate is signed by the cluster CA and
// covers the Machine's address and the control plane endpoint.
func (c *fakeCloud) startFakeAPIServer(ctx context.Context, m *capiv1.Machine, at netip.AddrPort) (*fakeAPIServer, error) {
	cluster, ca, dev := &capiv1.Cluster{}, &corev1.Secret{}, infraObject("DevCluster", m.Namespace, m.Spec.ClusterName)
	if err := c.hub.API.Get(ctx, client.ObjectKey{Namespace: m.Namespace, Name: m.Spec.ClusterName}, cluster); err != nil {
		return nil, err
	}
	if err := c.hub.API.Get(ctx, client.ObjectKey{Namespace: m.Namespace, Name: m.Spec.ClusterName + "-ca"}, ca); err != nil {
		return nil, err
	}
	if err := c.hub.API.Get(ctx, client.ObjectKeyFromObject(dev), dev); err != nil {
		return nil, err
	}
	port, found, err := unstructured.NestedInt64(dev.Object, "spec", "controlPlaneEndpoint", "port")
	if err != nil || !found {
		return nil, fmt.Errorf("DevCluster %s has no spec.controlPlaneEndpoint.port (%w)", dev.GetName(), err)
	}
	authority, err := tls.X509KeyPair(ca.Data["tls.crt"], ca.Data["tls.key"])
	if err != nil {
		return nil, err
	}
	cert, key, err := newServingCert(&authority, at.Addr().String(), cluster.Spec.ControlPlaneEndpoint.Host)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	return startFakeAPIServer(m.Name, at, netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(port)), pair)
}
