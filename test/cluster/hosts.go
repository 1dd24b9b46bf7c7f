package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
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

// Connect adds the caller's own network namespace to the subnet until Close, and returns its
// address. octet is as in AddHost. The caller must run in an isolated network namespace.
func (p *Namespaces) Connect(ctx context.Context, octet int) (netip.Addr, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	address := netip.AddrFrom4([4]byte{10, 77, 0, byte(octet)})
	port := fmt.Sprint("port", octet)
	const script = `ip link add nodes0 up type veth peer name "$0" netns "$1"; ip address add "$2/24" dev nodes0`
	out, err := exec.CommandContext(ctx, "sh", "-ec", script, port, p.router.Path(), address.String()).CombinedOutput()
	if err != nil {
		return address, fmt.Errorf("connecting to the nodes' subnet: %w: %s", err, out)
	}

	p.router.Up(port)
	p.router.AddToBridge("br0", port)
	return address, p.network.Err()
}
