package cluster

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"fairlead.dev/fairlead/test/framework/netns"
)

//go:embed kubeadm.yaml
var kubeadmConfig string

// defaultRelease is the output directory of `make cluster-images`.
const defaultRelease = "bin/cluster"

// Namespaces is a Provider that runs each node in its own Linux namespaces (see node.sh). It needs
// root.
//
// All hosts share the isolated subnet 10.77.0.0/24, where the client is 10.77.0.2. Clusters and
// nodes are numbered from 1 to 9. For example, node 3 of cluster 1 has the address 10.77.0.13 and
// the Pod CIDR 10.201.3.0/24. In a dual-stack cluster, it also has fd00:77::13 and fd00:201:0:3::/64.
type Namespaces struct {
	root, dir string
	client    *host

	mu       sync.Mutex
	network  *netns.Network
	router   *netns.Namespace
	nodes    []*host
	clusters int
}

// NewNamespaces creates the test network and the client host. root is the repository's directory,
// in which `make cluster-images` must have been run.
func NewNamespaces(root string) (*Namespaces, error) {
	_, err := os.Stat(filepath.Join(root, defaultRelease, "version"))
	if err != nil {
		return nil, fmt.Errorf("%w; run `make cluster-images`", err)
	}
	p := &Namespaces{root: root, network: netns.New()}
	if p.dir, err = os.MkdirTemp("", "fairlead-clusters"); err != nil {
		return nil, err
	}
	p.router = p.network.Namespace("router")
	p.router.Bridge("br0")
	p.router.Address("br0", "10.77.0.1/24", "fd00:77::1/64")
	p.router.Sysctl("bridge/bridge-nf-call-iptables", "0")
	p.router.Sysctl("bridge/bridge-nf-call-ip6tables", "0")
	p.client = p.addHost("client", 2)
	p.client.addIPv6()
	if err := p.network.Err(); err != nil {
		return nil, errors.Join(fmt.Errorf("creating the network (needs root and the br_netfilter module): %w", err), p.Close())
	}
	return p, nil
}

// Client implements Provider.
func (p *Namespaces) Client() Host { return p.client }

// Close implements Provider.
func (p *Namespaces) Close() error {
	var errs []error
	for _, h := range p.nodes {
		if h.stop != nil {
			errs = append(errs, h.stop())
		}
	}
	p.network.Close()
	return errors.Join(append(errs, os.RemoveAll(p.dir))...)
}

// Boot starts the machines of an IPv4 cluster without running kubeadm. The first controlPlanes of them
// get the images of the control plane. It also returns a kubeadm configuration that works on them.
func (p *Namespaces) Boot(ctx context.Context, name string, size, controlPlanes int) (_ *Cluster, config string, _ error) {
	return p.boot(ctx, name, size, controlPlanes, Options{Families: IPv4Only})
}

// IPFamilies selects the IP families of a cluster and of its nodes.
type IPFamilies int

// The values of IPFamilies.
const (
	DualStack IPFamilies = iota
	IPv4Only
	IPv6Only
)

// Options describes how a cluster differs from those of Create.
type Options struct {
	Families IPFamilies
	// Release selects the Kubernetes version. It is an output directory of build.sh, relative to the repository.
	Release string
	// BehindNAT puts the nodes behind their own router, and implies IPv4Only. All such clusters have nodes
	// in 192.168.0.0/24 and Pods in 10.244.0.0/16. The only way in is from the client to the API server.
	BehindNAT bool
	// WithoutFairleadImage makes the nodes start without the image of `make image`.
	WithoutFairleadImage bool
}

func (p *Namespaces) boot(ctx context.Context, name string, size, controlPlanes int, o Options) (*Cluster, string, error) {
	release := filepath.Join(p.root, cmp.Or(o.Release, defaultRelease))
	version, err := os.ReadFile(filepath.Join(release, "version"))
	if err != nil {
		return nil, "", err
	}

	if o.BehindNAT {
		o.Families = IPv4Only
	}
	c := &Cluster{Name: name, Kubeconfig: filepath.Join(p.dir, name+".kubeconfig")}
	nodes, err := p.addNodes(ctx, c, size, o)
	if err != nil {
		return nil, "", err
	}
	for i, h := range nodes {
		h.env = p.environment(release)
		var imagesFrom string
		if i > 0 && i < controlPlanes {
			imagesFrom = nodes[0].pid
		}
		if err := h.boot(filepath.Join(p.root, "test/real/cluster/node.sh"), c, imagesFrom); err != nil {
			return nil, "", err
		}
		if imagesFrom != "" {
			continue
		}

		images := `"$1"/node/*`
		if !o.WithoutFairleadImage {
			images += " fairlead.tar"
		}
		if i < controlPlanes {
			images += ` "$1"/control-plane/*`
		}
		script := `cd "$0/bin"; for f in ` + images + `; do ctr -n k8s.io images import "$f"; done
			[ ! -e conformance/stamp ] || for f in conformance/images/*; do ctr -n k8s.io images import $f; done
			# Stand in for the images that the guides and charts name.
			alias_of() { ctr -n k8s.io images ls -q | grep -m1 "$1" | xargs -rI{} ctr -n k8s.io images tag {} "docker.io/$2"; }
			alias_of fairlead:latest library/fairlead:next
			alias_of echo:1 "$(sed -n 's/.*image: //p' ../examples/hello.yaml)"
			alias_of nginx:1 "library/$(sed -n 's/.*image: //p' ../examples/client-address.yaml)"
			alias_of envoy:1 "$(grep -o 'envoyproxy/.*' ../config/proxy-envoy/envoy.yaml)"`
		if _, err := Run(ctx, h, "", "sh", "-ec", script, p.root, release); err != nil {
			return nil, "", err
		}
	}

	pods, services := c.PodCIDR.String(), "10.96.0.0/12"
	switch o.Families {
	case DualStack:
		pods += "," + c.PodCIDR6.String()
		services += ",fd00:96::/112"
	case IPv6Only:
		services = "fd00:96::/112"
	case IPv4Only:
	}
	variables := strings.NewReplacer("$NAME", name, "$VERSION", string(version), "$POD_CIDRS", pods, "$SERVICE_CIDRS", services)
	return c, variables.Replace(kubeadmConfig), nil
}

// PowerOff kills all processes of a node and disconnects it. Its disk is kept.
func (p *Namespaces) PowerOff(node Host) error {
	h := node.(*host)
	h.router.Down(h.port)
	return errors.Join(p.network.Err(), h.togglePower())
}

// Disconnect takes down the link of a host, whose processes keep running.
func (p *Namespaces) Disconnect(h Host) (reconnect func()) {
	router, port := h.(*host).router, h.(*host).port
	router.Down(port)
	return func() { router.Up(port) }
}

// PowerOn starts a node after PowerOff.
func (p *Namespaces) PowerOn(node Host) error {
	h := node.(*host)
	h.router.Up(h.port)
	return errors.Join(p.network.Err(), h.togglePower())
}

// Create implements Provider.
func (p *Namespaces) Create(ctx context.Context, name string, size int) (*Cluster, error) {
	return p.CreateWith(ctx, name, size, Options{})
}

// CreateWith is like Create, with options.
func (p *Namespaces) CreateWith(ctx context.Context, name string, size int, o Options) (*Cluster, error) {
	c, config, err := p.boot(ctx, name, size, 1, o)
	if err != nil {
		return nil, err
	}
	nodes := c.Nodes
	join, err := Run(ctx, nodes[0], config, "sh", "-ec", `
		cat >/run/kubeadm.yaml
		kubeadm init --config /run/kubeadm.yaml >&2 || { tail -n 30 /var/log/kubelet.log; exit 1; }
		sed "s/kubernetes-admin@//; s/kubernetes-admin/$0-admin/" /etc/kubernetes/admin.conf >"$1"
		kubeadm token create --print-join-command`, name, c.Kubeconfig)
	if err != nil {
		return nil, err
	}
	if o.BehindNAT {
		_, err := Run(ctx, p.client, "", "kubectl", "--kubeconfig", c.Kubeconfig, "config", "set-cluster", name,
			"--server=https://"+netip.AddrPortFrom(c.NAT.IP(), 6443).String(), "--tls-server-name=kubernetes")
		if err != nil {
			return nil, err
		}
	}
	for _, h := range nodes[1:] {
		if _, err := Run(ctx, h, "", append(strings.Fields(join), "--skip-phases=preflight")...); err != nil {
			return nil, err
		}
	}
	_, err = Run(ctx, p.client, "", "sh", "-ec", `
		export KUBECONFIG="$0"
		kubectl wait node --all --for=condition=Ready --timeout=3m
		kubectl -n kube-system rollout status daemonset/kube-proxy --timeout=3m`, c.Kubeconfig)
	return c, err
}

// addNodes sets up the network of a cluster, with routes between the Pods of all nodes in its subnet.
func (p *Namespaces) addNodes(ctx context.Context, c *Cluster, size int, o Options) ([]*host, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clusters++
	if p.clusters > 9 || size < 1 || size > 9 {
		return nil, fmt.Errorf("cluster %s: the segment holds 9 clusters of 1 to 9 nodes", c.Name)
	}

	router, ip, pods := p.router, sharedAddress(10*p.clusters), fmt.Sprintf("10.20%d", p.clusters)
	if o.BehindNAT {
		nat, err := p.addNAT(ctx, c.Name+"-nat", 10*p.clusters)
		if err != nil {
			return nil, err
		}
		c.NAT = nat
		router, ip, pods = nat.ns, netip.MustParseAddr("192.168.0.10"), "10.244"
	}

	c.PodCIDR = netip.MustParsePrefix(pods + ".0.0/16")
	if o.Families != IPv4Only {
		c.PodCIDR6 = netip.MustParsePrefix(fmt.Sprintf("fd00:20%d::/48", p.clusters))
	}
	if o.Families == IPv6Only {
		c.PodCIDR, c.PodCIDR6 = c.PodCIDR6, netip.Prefix{}
	}

	for i := 1; i <= size; i++ {
		ip = ip.Next()
		h := p.attachHost(router, fmt.Sprintf("%s-%d", c.Name, i), ip)
		h.podCIDR = fmt.Sprintf("%s.%d.0/24", pods, i)
		h.ns.Sysctl("ipv4/ip_forward", "1")
		h.ns.Sysctl("bridge/bridge-nf-call-iptables", "1")
		if o.Families != IPv4Only {
			h.addIPv6()
			h.podCIDR6 = fmt.Sprintf("fd00:20%d:0:%d::/64", p.clusters, i)
			h.ns.Sysctl("ipv6/conf/all/forwarding", "1")
			h.ns.Sysctl("bridge/bridge-nf-call-ip6tables", "1")
		}
		if o.Families == IPv6Only {
			if err := h.removeIPv4(ctx); err != nil {
				return nil, err
			}
		}

		for _, other := range p.nodes {
			h.routeToPods(other)
			other.routeToPods(h)
		}
		p.nodes, c.Nodes = append(p.nodes, h), append(c.Nodes, h)
	}
	return p.nodes[len(p.nodes)-size:], p.network.Err()
}

// addNAT adds a host that routes for a private subnet, and masquerades with random source ports.
func (p *Namespaces) addNAT(ctx context.Context, name string, octet int) (*host, error) {
	h := p.addHost(name, octet)
	h.ns.Bridge("br0")
	h.ns.Address("br0", "192.168.0.1/24")
	h.ns.Sysctl("bridge/bridge-nf-call-iptables", "0")
	h.ns.Sysctl("ipv4/ip_forward", "1")
	if err := p.network.Err(); err != nil {
		return nil, err
	}

	_, err := Run(ctx, h, `table ip router {
		chain prerouting {
			type nat hook prerouting priority dstnat
			ip saddr 10.77.0.2 tcp dport 6443 dnat to 192.168.0.11
		}
		chain forward {
			type filter hook forward priority filter
			iifname eth0 ct state new ct status & dnat == 0 drop
		}
		chain input {
			type filter hook input priority filter
			iifname eth0 ct state new,invalid drop
		}
		chain postrouting {
			type nat hook postrouting priority srcnat
			oifname eth0 masquerade random
		}
	}
	`, "nft", "-f", "-")
	return h, err
}

func sharedAddress(octet int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 77, 0, byte(octet)})
}

func (p *Namespaces) addHost(name string, octet int) *host {
	return p.attachHost(p.router, name, sharedAddress(octet))
}

// attachHost adds a host to the bridge of a router, which has the first address of the /24.
func (p *Namespaces) attachHost(router *netns.Namespace, name string, ip netip.Addr) *host {
	h := &host{name: name, ip: ip, router: router, ns: p.network.Namespace(name)}
	h.env = p.environment(filepath.Join(p.root, defaultRelease))
	h.port = fmt.Sprint("port", ip.As4()[3])
	router.Link(h.port, h.ns, "eth0")
	router.AddToBridge("br0", h.port)
	h.ns.Address("eth0", h.ip.String()+"/24")
	h.ns.Route("0.0.0.0/0", netip.PrefixFrom(ip, 24).Masked().Addr().Next().String())
	return h
}

func (p *Namespaces) environment(release string) []string {
	return []string{
		"HOME=" + p.dir,
		fmt.Sprintf("PATH=/usr/local/sbin:%s/bin:%s/bin:%s:/usr/sbin:/sbin", release, p.root, os.Getenv("PATH")),
	}
}

type host struct {
	name, podCIDR string
	// ip6 and podCIDR6 are set only on a dual-stack host.
	ip6, podCIDR6 string
	// port is the host's port on its router.
	port   string
	router *netns.Namespace
	ip     netip.Addr
	ns     *netns.Namespace
	env    []string
	// pid is the PID of the node's init process. It and the functions are set when the node starts.
	pid               string
	stop, togglePower func() error
}

func (h *host) addIPv6() {
	h.ip6 = fmt.Sprintf("fd00:77::%d", h.ip.As4()[3])
	h.ns.Address("eth0", h.ip6+"/64")
	h.ns.Route("::/0", "fd00:77::1")
}

// removeIPv4 turns a dual-stack node into an IPv6-only one.
func (h *host) removeIPv4(ctx context.Context) error {
	h.ip, h.podCIDR = netip.MustParseAddr(h.ip6), h.podCIDR6
	h.ip6, h.podCIDR6 = "", ""
	h.ns.Sysctl("ipv4/ip_forward", "0")
	_, err := Run(ctx, h, "", "ip", "-4", "address", "flush", "dev", "eth0")
	return err
}

func (h *host) routeToPods(node *host) {
	if h.router != node.router || node.podCIDR == "" {
		return
	}
	if h.ip.Is4() == node.ip.Is4() {
		h.ns.Route(node.podCIDR, node.ip.String())
	}
	if h.ip6 != "" && node.ip6 != "" {
		h.ns.Route(node.podCIDR6, node.ip6)
	}
}

func (h *host) Name() string { return h.name }

func (h *host) IP() netip.Addr { return h.ip }

func (h *host) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return h.ns.Dial(ctx, net.Dialer{}, network, address)
}

func (h *host) Command(ctx context.Context, args ...string) *exec.Cmd {
	enter := []string{"--net=" + h.ns.Path()}
	if h.pid != "" {
		enter = append(enter, "--target="+h.pid, "--mount", "--uts", "--ipc", "--pid")
	}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, args...)...)
	cmd.Env = slices.Clone(h.env)
	return cmd
}

// boot starts a node. imagesFrom is empty, or the pid of a node whose container images it copies.
func (h *host) boot(script string, c *Cluster, imagesFrom string) error {
	cmd := h.Command(context.Background(), script)
	cmd.Env = append(cmd.Env, "NAME="+h.name, "IP="+h.ip.String(), "POD_CIDR="+h.podCIDR, "CLUSTER_CIDR="+c.PodCIDR.String())
	if h.ip6 != "" {
		cmd.Env = append(cmd.Env, "IP6="+h.ip6, "POD_CIDR6="+h.podCIDR6, "CLUSTER_CIDR6="+c.PodCIDR6.String())
	}
	cmd.Env = append(cmd.Env, "IMAGES_FROM="+imagesFrom)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not interrupt the cleanup.
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	h.stop = func() error { return errors.Join(stdin.Close(), cmd.Wait()) }
	h.togglePower = func() error {
		_, err := fmt.Fprintln(stdin)
		if err == nil {
			_, err = fmt.Fscan(stdout, &h.pid)
		}
		return err
	}
	if _, err := fmt.Fscan(stdout, &h.pid); err != nil {
		return fmt.Errorf("node %s failed to boot: %w", h.name, err)
	}
	return nil
}
