package fleet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/examples"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// joinTimeout limits the wait for nodes, ServiceAccounts and components to become ready.
const joinTimeout = 3 * time.Minute

// fieldManager is the server-side apply field manager for objects that a user would apply.
const fieldManager = "kubectl"

// Cluster is a control plane with supervised processes and an administrator client.
type Cluster struct {
	*testkit.ControlPlane
	API client.WithWatch
	// components holds all supervised processes, including apiServer.
	components []*Component
	apiServer  *Component
	nodes      *testkit.Process // nil if the cluster has no nodes
}

// supervise restarts the cluster's processes when they exit unexpectedly, and calls onCrash each
// time.
func (c *Cluster) supervise(onCrash func(*Component, error)) {
	for _, process := range c.Processes() {
		p := superviseProcess(process, onCrash)
		c.components = append(c.components, p)
		if process == c.ControlPlane.APIServer() {
			c.apiServer = p
		}
	}
}

// StopAPIServer kills the API server. It stays down until StartAPIServer is called.
func (c *Cluster) StopAPIServer(ctx context.Context) error {
	if c.apiServer != nil {
		c.apiServer.disableRestart()
	}
	return c.ControlPlane.StopAPIServer(ctx)
}

// StartAPIServer starts the stopped API server and waits until it is ready.
func (c *Cluster) StartAPIServer(ctx context.Context) error {
	if err := c.ControlPlane.StartAPIServer(ctx); err != nil {
		return err
	}
	if c.apiServer != nil {
		c.apiServer.enableRestart()
	}
	return nil
}

// Restore restarts the cluster from a snapshot. See testkit.ControlPlane.Restore.
func (c *Cluster) Restore(ctx context.Context, from testkit.Snapshot, bump int) error {
	return c.withoutSupervision(func() error { return c.ControlPlane.Restore(ctx, from, bump) })
}

// Wipe restarts the cluster with an empty etcd, which simulates a new cluster at the same address.
func (c *Cluster) Wipe(ctx context.Context) error {
	return c.withoutSupervision(func() error { return c.ControlPlane.Wipe(ctx) })
}

// Recreate restarts the cluster with an empty etcd, and restarts the nodes with the same names and
// addresses. It returns when the nodes are Ready.
func (c *Cluster) Recreate(ctx context.Context) error {
	return c.withoutSupervision(func() error {
		if err := c.nodes.Kill(); err != nil {
			return err
		}
		if err := c.ControlPlane.Wipe(ctx); err != nil {
			return err
		}
		if err := c.nodes.Start(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, joinTimeout)
		defer cancel()
		for _, n := range c.Nodes() {
			if err := poll.Until(ctx, 20*time.Millisecond, n.Name+" to join "+c.Name(), func(ctx context.Context) error { return c.checkNodeReady(ctx, n.Name) }); err != nil {
				return err
			}
		}
		return nil
	})
}

func (c *Cluster) checkNodeReady(ctx context.Context, node string) error {
	o := &v1.Node{}
	if err := c.API.Get(ctx, client.ObjectKey{Name: node}, o); err != nil {
		return err
	}
	for _, condition := range o.Status.Conditions {
		if condition.Type == v1.NodeReady && condition.Status == v1.ConditionTrue {
			return nil
		}
	}
	return errors.New("node is not Ready")
}

// withoutSupervision suspends automatic restarts while do stops and starts the cluster's processes.
func (c *Cluster) withoutSupervision(do func() error) error {
	for _, p := range c.components {
		p.disableRestart()
	}
	if err := do(); err != nil {
		return err
	}
	for _, p := range c.components {
		p.enableRestart()
	}
	return nil
}

// Stop kills all of the cluster's processes.
func (c *Cluster) Stop(ctx context.Context) error {
	for _, p := range c.components {
		p.disableRestart()
	}
	return c.ControlPlane.Stop(ctx)
}

// NewClient returns an uncached client. It has its own scheme, to which the caller can add kinds.
func NewClient(config *rest.Config) (client.WithWatch, error) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return nil, err
	}
	return client.NewWithWatch(config, client.Options{Scheme: scheme})
}

// An Installer adds objects to a cluster, as crd.Install and rbac.InstallHub do.
type Installer func(context.Context, *rest.Config) error

func (c *Cluster) install(ctx context.Context, installers ...Installer) error {
	for _, install := range installers {
		if err := install(ctx, c.RESTConfig()); err != nil {
			return err
		}
	}
	return nil
}

// Example reads an example manifest and replaces its placeholder IP addresses and its Service ports
// with those of the test network.
func (w *Network) Example(name string) ([]*unstructured.Unstructured, error) {
	text, err := fs.ReadFile(examples.Manifests, name)
	if err != nil {
		return nil, fmt.Errorf("reading example %s: %w", name, err)
	}
	objects, err := parseManifest([]byte(w.rewriteAddresses(string(text))))
	if err != nil {
		return nil, fmt.Errorf("reading example %s: %w", name, err)
	}
	for _, o := range objects {
		w.rewritePorts(o)
	}
	if w.topology != nil {
		for _, o := range objects {
			if err := addIPv6(o); err != nil {
				return nil, fmt.Errorf("reading example %s: %w", name, err)
			}
		}
	}
	return objects, nil
}

// addIPv6 adds the IPv6 ranges to the "public" AddressPool and to Tenants. It ignores other
// objects.
func addIPv6(o *unstructured.Unstructured) error {
	field, more := "", ""
	switch {
	case o.GetKind() == "AddressPool" && o.GetName() == "public":
		field, more = "ranges", poolRange6.String()
	case o.GetKind() == "Tenant":
		field, more = "targetCIDRs", nodeRange6.String()
	default:
		return nil
	}
	have, _, err := unstructured.NestedStringSlice(o.Object, "spec", field)
	if err != nil {
		return err
	}
	return unstructured.SetNestedStringSlice(o.Object, append(have, more), "spec", field)
}

func parseManifest(text []byte) ([]*unstructured.Unstructured, error) {
	objects := []*unstructured.Unstructured{}
	d := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), 4096)
	for {
		u := &unstructured.Unstructured{}
		if err := d.Decode(&u.Object); errors.Is(err, io.EOF) {
			return objects, nil
		} else if err != nil {
			return nil, err
		}
		if len(u.Object) > 0 {
			objects = append(objects, u)
		}
	}
}

// Apply applies objects like kubectl apply --server-side --force-conflicts.
func (c *Cluster) Apply(ctx context.Context, objects ...*unstructured.Unstructured) error {
	for _, u := range objects {
		if err := c.API.Apply(ctx, client.ApplyConfigurationFromUnstructured(u), client.FieldOwner(fieldManager), client.ForceOwnership); err != nil {
			return fmt.Errorf("applying %s %s to %s: %w", u.GetKind(), u.GetName(), c.Name(), err)
		}
	}
	return nil
}

// ServiceAddress returns the first load balancer address of a Service in the default namespace.
func (c *Cluster) ServiceAddress(ctx context.Context, name string) (netip.Addr, error) {
	s := &v1.Service{}
	if err := c.API.Get(ctx, client.ObjectKey{Namespace: v1.NamespaceDefault, Name: name}, s); err != nil {
		return netip.Addr{}, err
	}
	if len(s.Status.LoadBalancer.Ingress) == 0 {
		return netip.Addr{}, fmt.Errorf("service %s in cluster %s has no address", name, c.Name())
	}
	return netip.ParseAddr(s.Status.LoadBalancer.Ingress[0].IP)
}
