// Package dhcp holds DHCP leases for load balancer addresses.
//
// All proxies of a pool act as the same clients: they derive the hardware address from the client
// identifier, and ask for broadcast replies. They extend a lease from the INIT-REBOOT state (RFC
// 2131, section 4.3.2), because the reply to an ordinary renewal would reach only the host that
// announces the address. So each proxy can keep each lease without coordination.
//
// Start reading at Client.Hold, and then keep.
package dhcp

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv4/nclient4"
	"github.com/vishvananda/netlink"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// replyTimeout allows for servers that spend 3 seconds checking that an address is unused.
	replyTimeout       = 4 * time.Second
	minRetry, maxRetry = time.Second, 30 * time.Second
	// maxRenewal bounds the time until a proxy notices that the server revoked a lease.
	maxRenewal = 5 * time.Minute
)

// Lease is a lease and the interface on which it is requested. It can be saved as JSON.
type Lease struct {
	v1alpha1.DHCPLease
	// Interface is empty for the interface of the default route.
	Interface string
}

// Client holds a set of leases. The zero value is ready to use.
type Client struct {
	mu      sync.Mutex
	leases  map[string]*holder
	running sync.WaitGroup
}

type holder struct {
	Lease
	stop context.CancelFunc
}

// Hold renews exactly the given leases until ctx ends. For a lease that it does not hold yet, it
// first requests the given address. Leases that are no longer listed are left to expire.
func (c *Client) Hold(ctx context.Context, leases []Lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.leases
	c.leases = map[string]*holder{}
	for _, l := range leases {
		h := old[l.ClientID]
		if c.leases[l.ClientID] != nil {
			continue
		}
		if h != nil && h.Interface == l.Interface {
			delete(old, l.ClientID)
		} else {
			ctx, stop := context.WithCancel(ctx)
			h = &holder{l, stop}
			c.running.Go(func() {
				keep(ctx, l, exchange, func(l Lease) {
					c.mu.Lock()
					defer c.mu.Unlock()
					h.Lease = l
				})
			})
		}
		c.leases[l.ClientID] = h
	}
	for h := range maps.Values(old) {
		h.stop()
	}
}

// Leases returns the current state, sorted by client identifier.
func (c *Client) Leases() (out []Lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.leases {
		out = append(out, h.Lease)
	}
	slices.SortFunc(out, func(a, b Lease) int { return strings.Compare(a.ClientID, b.ClientID) })
	return out
}

// Wait returns once all renewals have stopped.
func (c *Client) Wait() { c.running.Wait() }

// errRevoked means that the server answered with DHCPNAK.
var errRevoked = errors.New("the DHCP server refused the address")

// keep maintains one lease until ctx ends. request extends the lease, or asks for a new one if its
// address is empty.
func keep(ctx context.Context, l Lease, request func(context.Context, Lease) (*dhcpv4.DHCPv4, error), report func(Lease)) {
	// The end of a saved lease is unknown, so assume that it lasts until the next renewal.
	expires := time.Now()
	if !l.Expired {
		expires = expires.Add(maxRenewal)
	}
	for retry := minRetry; ; {
		previous, start := l.Address, time.Now()
		ack, err := request(ctx, l)
		if errors.Is(err, errRevoked) {
			l.Address = ""
		}
		if err != nil && previous != "" && (l.Address == "" || !start.Before(expires)) {
			fresh := l
			fresh.Address = ""
			ack, err = request(ctx, fresh)
		}
		if ctx.Err() != nil {
			return
		}
		delay := retry
		if err == nil {
			duration := ack.IPAddressLeaseTime(time.Hour)
			l.Address, l.Error, expires = ack.YourIPAddr.String(), "", start.Add(duration)
			retry, delay = minRetry, max(minRetry, min(ack.IPAddressRenewalTime(duration/2), maxRenewal))
		} else {
			l.Error, retry = err.Error(), min(2*retry, maxRetry)
		}
		l.Expired = l.Address != "" && time.Now().After(expires)
		if l.Address != previous {
			l.Since = new(metav1.Now().Rfc3339Copy()) //wallclock: orders the reports of different hosts
		}
		report(l)
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
	}
}

// exchange asks a DHCP server to extend a lease, or for a new one if its address is empty, and returns the
// acknowledgement. It returns errRevoked if the server refuses to extend the lease.
func exchange(ctx context.Context, l Lease) (*dhcpv4.DHCPv4, error) {
	name, err := interfaceName(l.Interface)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(l.ClientID))
	mac := net.HardwareAddr(append([]byte{0x02}, sum[:5]...)) // 0x02 marks a locally administered address.
	c, err := nclient4.New(name, nclient4.WithHWAddr(mac), nclient4.WithTimeout(replyTimeout), nclient4.WithRetry(1))
	if err != nil {
		return nil, fmt.Errorf("cannot use interface %s (%w); check spec.dhcp.interface, and that the proxy has CAP_NET_RAW", name, err)
	}
	defer c.Close()
	identity := []dhcpv4.Modifier{dhcpv4.WithBroadcast(true), dhcpv4.WithOption(dhcpv4.OptClientIdentifier(append([]byte{0}, l.ClientID...)))}
	var ack *dhcpv4.DHCPv4
	if l.Address == "" {
		var lease *nclient4.Lease
		if lease, err = c.Request(ctx, identity...); err == nil {
			ack = lease.ACK
		}
	} else if ack, err = dhcpv4.New(append(identity, dhcpv4.WithHwAddr(mac), dhcpv4.WithMessageType(dhcpv4.MessageTypeRequest), dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(net.ParseIP(l.Address))))...); err == nil {
		ack, err = c.SendAndRead(ctx, c.RemoteAddr(), ack, nclient4.IsMessageType(dhcpv4.MessageTypeAck, dhcpv4.MessageTypeNak))
	}
	switch {
	case errors.Is(err, nclient4.ErrNoResponse):
		return nil, fmt.Errorf("no DHCP server answered on interface %s; check that the server is running, has free addresses and accepts the hardware address %s", name, mac)
	case err != nil:
		return nil, fmt.Errorf("interface %s: %w", name, err)
	case ack.MessageType() == dhcpv4.MessageTypeNak:
		return nil, errRevoked
	case !ack.YourIPAddr.IsGlobalUnicast():
		return nil, fmt.Errorf("the DHCP server granted the unusable address %s; check its address range", ack.YourIPAddr)
	}
	return ack, nil
}

// interfaceName returns the configured interface, or else that of the IPv4 default route.
func interfaceName(configured string) (string, error) {
	if configured != "" {
		return configured, nil
	}
	routes, _ := netlink.RouteList(nil, netlink.FAMILY_V4) // The error below has the fix.
	for _, r := range routes {
		if ifi, err := net.InterfaceByIndex(r.LinkIndex); err == nil && (r.Dst == nil || r.Dst.String() == "0.0.0.0/0") {
			return ifi.Name, nil
		}
	}
	return "", errors.New("the host has no IPv4 default route; set spec.dhcp.interface")
}
