package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// Host is a network namespace. A nil Host stands for this machine's loopback interface.
type Host interface {
	testkit.Host
	Listen(network, address string) (net.Listener, error)
}

// Harness starts simulated clusters and Fairlead's components on any network.
type Harness struct {
	// Dir contains a NAME.log file for each process and a directory for each cluster.
	Dir string
	// Binary is the path of the fairlead binary.
	Binary string
	Hub    *Cluster

	mu    sync.Mutex
	stops []func() error
}

// Stop stops everything that the Harness has started, in reverse order. It does not delete Dir.
func (h *Harness) Stop() (err error) {
	h.mu.Lock()
	stops := h.stops
	h.stops = nil
	h.mu.Unlock()

	for _, stop := range slices.Backward(stops) {
		err = errors.Join(err, stop())
	}
	return err
}

// OnStop adds a function that Stop calls. It is safe for concurrent use.
func (h *Harness) OnStop(stop func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stops = append(h.stops, stop)
}

// Defer is like OnStop, for a function that cannot fail.
func (h *Harness) Defer(stop func()) {
	h.OnStop(func() error {
		stop()
		return nil
	})
}

// StartCluster starts a control plane in Dir, and runs the installers in order.
func (h *Harness) StartCluster(ctx context.Context, o testkit.Options, installers ...Installer) (*Cluster, error) {
	o.Dir = filepath.Join(h.Dir, o.Name)
	plane, err := testkit.Start(ctx, o)
	if err != nil {
		return nil, err
	}
	c := &Cluster{ControlPlane: plane}
	h.OnStop(func() error { return c.Stop(context.Background()) })

	c.API, err = NewClient(plane.RESTConfig())
	if err != nil {
		return nil, fmt.Errorf("creating a client for cluster %s: %w", o.Name, err)
	}
	return c, c.install(ctx, installers...)
}

// StartProcess starts a command with a log in Dir. It does not restart the process.
func (h *Harness) StartProcess(c testkit.Command) (*testkit.Process, error) {
	c.Log = filepath.Join(h.Dir, c.Name+".log")
	p, err := testkit.StartProcess(c)
	if err != nil {
		return nil, err
	}
	h.OnStop(p.Kill)
	return p, nil
}

// StartRelay makes a loopback address reachable from a host. In a network namespace, the relay listens on
// that same address. Otherwise it listens on a free port; see Relay.Kubeconfig.
func (h *Harness) StartRelay(host Host, to netip.AddrPort) (*Relay, error) {
	listen, address := net.Listen, "127.0.0.1:0"
	if host != nil {
		listen, address = host.Listen, to.String()
	}
	listener, err := listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("starting a relay to %s: %w", to, err)
	}

	relay := NewRelay(listener, to)
	h.Defer(relay.Close)
	return relay, nil
}

// ManagerCommand returns the command of a manager with a new token. via is an optional relay to the hub.
func (h *Harness) ManagerCommand(ctx context.Context, via *Relay, flags ...string) (testkit.Command, error) {
	kubeconfig, err := h.writeKubeconfig(ctx, h.managerAccount(), via)
	return h.command("manager", flags, "manager", "--kubeconfig="+kubeconfig), err
}

// Agent describes the agent of a Tenant.
type Agent struct {
	Tenant  string
	Cluster *Cluster
	// HubRelay and ClusterRelay are optional relays to the two API servers.
	HubRelay, ClusterRelay *Relay
}

// AgentCommand waits for the manager to create the agent's ServiceAccount, and returns the agent's command.
func (h *Harness) AgentCommand(ctx context.Context, a Agent, flags ...string) (testkit.Command, error) {
	hub, hubErr := h.writeKubeconfig(ctx, h.tenantAccount(a.Tenant), a.HubRelay)
	own, ownErr := h.writeKubeconfig(ctx, agentAccount(a.Cluster), a.ClusterRelay)
	command := h.command("agent-"+a.Tenant, flags, "agent", "--tenant="+a.Tenant, "--hub-kubeconfig="+hub, "--kubeconfig="+own)
	return command, errors.Join(hubErr, ownErr)
}

// ProxyCommand returns the command of a proxy whose state directory is in Dir. It needs no Envoy, unless flags
// override --http-dataplane.
func (h *Harness) ProxyCommand(name, pool, dataplane, kubeconfig string, flags ...string) testkit.Command {
	return h.command(name, flags, "proxy", "--name="+name, "--pool="+pool, "--dataplane="+dataplane,
		"--kubeconfig="+kubeconfig, "--state-dir="+filepath.Join(h.Dir, name), "--http-dataplane=builtin")
}

func (h *Harness) command(name string, flags []string, args ...string) testkit.Command {
	return testkit.Command{Name: name, Path: h.Binary, Args: append(args, flags...)}
}

// account is a ServiceAccount that a component runs as.
type account struct {
	cluster         *Cluster
	namespace, name string
}

func (h *Harness) managerAccount() account {
	return account{h.Hub, v1alpha1.SystemNamespace, "fairlead-manager"}
}

// tenantAccount is an agent's identity in the hub. agentAccount is that in its own cluster.
func (h *Harness) tenantAccount(tenant string) account {
	return account{h.Hub, tenant, v1alpha1.AgentServiceAccount}
}

func agentAccount(c *Cluster) account { return account{c, v1alpha1.SystemNamespace, "fairlead-agent"} }

// writeKubeconfig waits for a ServiceAccount to exist, and writes a kubeconfig with a new token. Its path
// depends only on the account. It points to the relay, or directly to the cluster if the relay is nil.
func (h *Harness) writeKubeconfig(ctx context.Context, a account, via *Relay) (path string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	var fresh string
	description := fmt.Sprintf("ServiceAccount %s/%s in %s", a.namespace, a.name, a.cluster.Name())
	err := poll.Until(ctx, 20*time.Millisecond, description, func(ctx context.Context) (err error) {
		fresh, err = a.cluster.ServiceAccountKubeconfig(ctx, a.namespace, a.name)
		return err
	})
	if err != nil {
		return "", err
	}

	path = filepath.Join(h.Dir, fmt.Sprintf("%s-%s-%s.kubeconfig", a.cluster.Name(), a.namespace, a.name))
	if via == nil {
		return path, os.Rename(fresh, path)
	}
	return path, errors.Join(via.Kubeconfig(fresh, path), os.Remove(fresh))
}
