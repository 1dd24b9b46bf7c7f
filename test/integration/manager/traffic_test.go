package manager_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/poll"
)

// testAddressSharing checks that a real proxy serves two tenants on different ports of one address,
// and that deleting one LoadBalancer does not affect the other.
func testAddressSharing(h *hub) {
	h.startManager(app.LeaderElection{})
	at := h.loopbackAddr(203)
	pool := h.newPool(at.String() + "/32")
	pool.Spec.SharingPolicy = v1alpha1.SharingAny
	h.Create(h.t, pool, h.newClass())
	other := &hub{Cluster: h.Cluster, t: h.t, name: h.name + "-2"}
	for _, x := range []*hub{h, other} {
		x.createTenant(func(t *v1alpha1.Tenant) { t.Spec.TargetCIDRs = []string{"127.0.0.1/32"} })
		x.Create(x.t, x.newTargetGroup("127.0.0.1"))
	}
	h.runProxy("one", h.loopbackAddr(204))
	tcp, udp := int32(h.startGreeter().Port()), int32(h.listenDualStack(h.startUDPEcho))
	serve := func(x *hub, name string, ports ...clusterv1.Port) *clusterv1.LoadBalancer {
		l := x.newLoadBalancer(name)
		l.Spec.ClassName, l.Spec.Ports, l.Spec.Addresses = h.name, ports, []string{at.String()}
		x.Create(x.t, l)
		return x.waitFor(l, "AddressAllocated=True", "Programmed=True", "Degraded=False")
	}
	a, b := loopback.Port(20011), loopback.Port(20012)
	low, high := min(a, b), max(a, b)
	mine := serve(h, "mine", clusterv1.Port{Name: "web", Port: int32(low), TargetPort: tcp, Protocol: clusterv1.ProtocolTCP})
	theirs := serve(other, "theirs", clusterv1.Port{Name: "web", Port: int32(high), TargetPort: tcp, Protocol: clusterv1.ProtocolTCP},
		clusterv1.Port{Name: "dns", Port: int32(low), TargetPort: udp, Protocol: clusterv1.ProtocolUDP})
	if addressOf(mine) != at.String() || addressOf(theirs) != at.String() {
		h.t.Errorf("got addresses %s and %s, want both to be the shared address", addressOf(mine), addressOf(theirs))
	}
	h.waitForHolders(at.String(), fmt.Sprintf("%s/mine TCP/%d, %s/theirs UDP/%d TCP/%d", h.name, low, other.name, low, high))
	h.dial(at, low)
	open := h.dial(at, high)
	h.waitForEcho(at, low)
	h.Delete(h.t, mine)
	h.WaitDeleted(h.t, mine)
	poll.Eventually(h.t, waitTimeout, "the released port to be closed", func(ctx context.Context) error {
		c, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", netip.AddrPortFrom(at, low).String())
		if err != nil {
			return nil
		}
		return errors.Join(errors.New("port is still open"), c.Close())
	})
	if err := ping(open); err != nil {
		h.t.Errorf("the other tenant's connection failed: %v", err)
	}
	h.waitForEcho(at, low)
	other.waitFor(theirs, "Programmed=True", "Degraded=False")
	if err := open.Close(); err != nil {
		h.t.Error(err)
	}
}

// testDualStack checks that a real proxy serves TCP and UDP on the same port of its host's IPv4 and
// IPv6 addresses.
func testDualStack(h *hub) {
	h.startManager(app.LeaderElection{})
	subnet := h.Subnet().Addr().As4()
	// All tests share ::1, so derive the port from this test's subnet.
	number := loopback.Port(20000 + (uint16(subnet[1])<<8+uint16(subnet[2]))%9000)
	pool := &v1alpha1.AddressPool{}
	pool.Name = h.name
	pool.Spec.ProxyHosts = &v1alpha1.ProxyHostsSource{Pool: h.name, Ports: "1024-65535"}
	h.Create(h.t, pool, h.newClass())
	h.createTenant(func(t *v1alpha1.Tenant) { t.Spec.TargetCIDRs = []string{"127.0.0.1/32", "::1/128"} })
	g := h.newTargetGroup("127.0.0.1")
	g.Spec.Targets[0].Addresses = []string{"127.0.0.1", "::1"}
	h.Create(h.t, g)
	four, six := h.loopbackAddr(205), netip.IPv6Loopback()
	h.runProxy("both", four, six)
	tcp, udp := int32(h.listenDualStack(h.startGreeterAt)), int32(h.listenDualStack(h.startUDPEcho))
	l := h.newLoadBalancer("web")
	l.Spec.IPFamilyPolicy = clusterv1.RequireDualStack
	l.Spec.Ports = []clusterv1.Port{
		{Name: "web", Port: int32(number), TargetPort: tcp, Protocol: clusterv1.ProtocolTCP},
		{Name: "dns", Port: int32(number), TargetPort: udp, Protocol: clusterv1.ProtocolUDP},
	}
	h.Create(h.t, l)
	h.waitFor(l, "AddressAllocated=True", "Programmed=True", "Ready=True", "Degraded=False")
	h.waitForAddresses(l, four, six)
	for _, a := range []netip.Addr{four, six} {
		h.dial(a, number)
		h.waitForEcho(a, number)
	}
}

// listenDualStack starts a server on the same port of 127.0.0.1 and ::1 and returns the port.
func (h *hub) listenDualStack(start func(at string) (netip.AddrPort, error)) uint16 {
	h.t.Helper()
	var port uint16
	poll.Eventually(h.t, waitTimeout, "a port that is free on IPv4 and IPv6", func(context.Context) error {
		at, err := start("127.0.0.1:0")
		if err != nil {
			return err
		}
		port = at.Port()
		_, err = start(netip.AddrPortFrom(netip.IPv6Loopback(), port).String())
		return err
	})
	return port
}

func (h *hub) startUDPEcho(at string) (netip.AddrPort, error) {
	c, err := net.ListenPacket("udp", at)
	if err != nil {
		return netip.AddrPort{}, err
	}
	done := make(chan struct{})
	h.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			h.t.Error(err)
		}
		<-done
	})
	go func() {
		defer close(done)
		buffer := make([]byte, 100)
		for {
			n, from, err := c.ReadFrom(buffer)
			if err == nil {
				_, err = c.WriteTo(buffer[:n], from)
			}
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				h.t.Logf("echoing at %s: %v", c.LocalAddr(), err)
			}
		}
	}()
	return c.LocalAddr().(*net.UDPAddr).AddrPort(), nil
}

func (h *hub) waitForEcho(a netip.Addr, port uint16) {
	h.t.Helper()
	poll.Eventually(h.t, waitTimeout, fmt.Sprintf("an echo at %s:%d", a, port), func(ctx context.Context) error {
		c, err := (&net.Dialer{}).DialContext(ctx, "udp", netip.AddrPortFrom(a, port).String())
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.SetDeadline(time.Now().Add(time.Second)); err != nil {
			return err
		}
		if _, err := c.Write([]byte("hi")); err != nil {
			return err
		}
		buffer := make([]byte, 100)
		if n, err := c.Read(buffer); err != nil || string(buffer[:n]) != "hi" {
			return fmt.Errorf("got reply %q: %w", buffer[:n], err)
		}
		return nil
	})
}

// tryDial makes one attempt to connect and exchange a greeting.
func (h *hub) tryDial(a netip.Addr, port uint16) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: time.Second}).DialContext(h.t.Context(), "tcp", netip.AddrPortFrom(a, port).String())
	if err != nil {
		return nil, err
	}
	if err := ping(c); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}
