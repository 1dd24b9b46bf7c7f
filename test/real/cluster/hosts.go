package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
)

// AddHost adds a host that is not a node, such as a proxy host. Its address ends in octet, which
// must be an unused number from 3 to 9. It forwards packets, and shares the caller's files.
func (p *Namespaces) AddHost(name string, octet int) (Host, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	h := p.addHost(name, octet)
	h.ns.Sysctl("ipv4/ip_forward", "1")
	return h, p.network.Err()
}

// BootSystemdHost adds a host whose init process is systemd, and waits until it has booted. Like a node, it has
// its own /etc, /usr, /run and /var/lib, and its power can be cut. octet is as in AddHost.
func (p *Namespaces) BootSystemdHost(ctx context.Context, name string, octet int) (Host, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	h := p.addHost(name, octet)
	h.env = append(h.env, "INIT=systemd")
	p.nodes = append(p.nodes, h)
	if err := errors.Join(p.network.Err(), h.boot(filepath.Join(p.root, "test/real/cluster/node.sh"), &Cluster{}, "")); err != nil {
		return nil, err
	}
	const script = "until systemctl is-active --quiet multi-user.target; do sleep .2; done"
	_, err := Run(ctx, h, "", "timeout", "60", "sh", "-c", script)
	return h, err
}

// AddRoutedHost adds a host at 10.78.0.2/24, behind the router of the other hosts. It is like those of
// AddHost otherwise, and can be added once. disconnect stops the router from forwarding.
func (p *Namespaces) AddRoutedHost(name string) (_ Host, disconnect func(), _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	h := &host{name: name, ip: netip.MustParseAddr("10.78.0.2"), port: "routed", ns: p.network.Namespace(name), env: p.client.env}
	h.router = p.router
	p.router.Link(h.port, h.ns, "eth0")
	p.router.Address(h.port, "10.78.0.1/24")
	p.router.Sysctl("ipv4/ip_forward", "1")
	h.ns.Address("eth0", h.ip.String()+"/24")
	h.ns.Route("0.0.0.0/0", "10.78.0.1")
	h.ns.Sysctl("ipv4/ip_forward", "1")
	return h, func() { p.router.Sysctl("ipv4/ip_forward", "0") }, p.network.Err()
}

// Listen accepts TCP connections on a port of a host's IPv4 address.
func (p *Namespaces) Listen(h Host, port uint16) (net.Listener, error) {
	return h.(*host).ns.Listen("tcp", netip.AddrPortFrom(h.IP(), port).String())
}

// Connect adds the caller's own network namespace to the subnet until Close, and returns its
// address. octet is as in AddHost. The caller must run in an isolated network namespace.
func (p *Namespaces) Connect(ctx context.Context, octet int) (netip.Addr, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	address := sharedAddress(octet)
	port := fmt.Sprint("port", octet)
	// The kernel deletes the link of an earlier network only some time after Close.
	const script = `ip link delete nodes0 2>/dev/null || true
		ip link add nodes0 up type veth peer name "$0" netns "$1"; ip address add "$2/24" dev nodes0`
	out, err := exec.CommandContext(ctx, "sh", "-ec", script, port, p.router.Path(), address.String()).CombinedOutput()
	if err != nil {
		return address, fmt.Errorf("connecting to the nodes' subnet: %w: %s", err, out)
	}

	p.router.Up(port)
	p.router.AddToBridge("br0", port)
	return address, p.network.Err()
}
