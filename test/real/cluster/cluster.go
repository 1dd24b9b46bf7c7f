// Package cluster tests Fairlead on real Kubernetes clusters, with kubeadm, kubelet, containerd and
// kube-proxy. Fairlead runs as Pods, from the image of `make image` and the charts.
//
// Tests create clusters through the Provider interface. Its implementation, Namespaces, runs each
// node in Linux namespaces and needs no container engine.
package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"
)

// EchoImage is the image of the test server, `testpod serve`. It is preloaded on every node.
const EchoImage = "test.invalid/echo:1"

// Subnet6 is the IPv6 subnet of the client and of the nodes of dual-stack clusters.
const Subnet6 = "fd00:77::/64"

// Provider creates test clusters whose nodes all share one subnet.
type Provider interface {
	// Create starts a dual-stack cluster with kubeadm's default taints and labels. IPv4 is its primary
	// family. Create may be called concurrently.
	Create(ctx context.Context, name string, nodes int) (*Cluster, error)
	// Client returns the host from which tests send traffic and run kubectl. It is not a node.
	Client() Host
	// Close removes all clusters.
	Close() error
}

// Host is a machine in the test network: a cluster node, or the client that sends traffic.
type Host interface {
	// Name returns the host name, which is also the name of its Node.
	Name() string
	// IP returns the host's IPv4 address in the subnet that all hosts share, or else its IPv6 address.
	IP() netip.Addr
	// Command returns a command that runs on the host as root.
	Command(ctx context.Context, args ...string) *exec.Cmd
	// Dial connects from the host to a numeric address.
	Dial(ctx context.Context, network, address string) (net.Conn, error)
}

// Cluster is a running Kubernetes cluster.
type Cluster struct {
	Name string
	// Kubeconfig is the path of an administrator's kubeconfig, for use on the client host. Its
	// context has the cluster's name.
	Kubeconfig string
	// Nodes lists the control plane node first.
	Nodes []Host
	// PodCIDR contains all IPv4 Pod addresses. They are routable from the nodes of every cluster.
	// In an IPv6-only cluster, it is the IPv6 range.
	PodCIDR netip.Prefix
	// PodCIDR6 is like PodCIDR for IPv6. It is set only in dual-stack clusters.
	PodCIDR6 netip.Prefix
	// NAT is the router of a cluster behind NAT, whose nodes and Pods no other cluster can reach.
	NAT Host
}

// Run runs a command on a host and returns its standard output without surrounding white space.
// The error includes both output streams.
func Run(ctx context.Context, h Host, stdin string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := h.Command(ctx, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w\n%s%s", h.Name(), strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}
