package manager_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// testHostPorts checks that real proxies serve a port on their hosts' addresses, and that adding or
// removing a proxy updates the status without affecting the other proxy's connections.
func testHostPorts(h *hub) {
	h.startManager(app.LeaderElection{})
	pool := &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	pool.Spec.ProxyHosts = &v1alpha1.ProxyHostsSource{Pool: h.name, Ports: "1024-65535"}
	h.Create(h.t, pool, h.newClass())
	h.createTenant(func(t *v1alpha1.Tenant) { t.Spec.TargetCIDRs = []string{"127.0.0.1/32"} })
	h.Create(h.t, h.newTargetGroup("127.0.0.1"))
	target := h.startGreeter()
	one, two := h.loopbackAddr(201), h.loopbackAddr(202)
	want := func(name string, port uint16) *clusterv1.LoadBalancer {
		l := h.newLoadBalancer(name, int32(port))
		l.Spec.Ports[0].TargetPort = int32(target.Port())
		h.Create(h.t, l)
		return l
	}
	port := loopback.Port(20001)
	web := want("web", port)
	h.waitFor(web, "AddressAllocated=True", "Programmed=False/NoProxies")
	h.runProxy("one", one)
	h.waitFor(web, "Programmed=True", "Ready=True", "Degraded=False")
	h.waitForAddresses(web, one)
	open := h.dial(one, port)

	clash := want("clash", port)
	h.waitFor(clash, "AddressAllocated=False/PortInUse")
	low := want("low", 80)
	h.waitFor(low, "AddressAllocated=False/PortNotPermitted")

	leave := h.runProxy("two", two)
	h.waitForAddresses(web, one, two)
	h.dial(two, port)
	h.waitFor(web, "Programmed=True", "Ready=True")

	leave()
	h.Delete(h.t, &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: h.name + "-two"}})
	h.waitForAddresses(web, one)
	h.waitFor(web, "Programmed=True", "Ready=True")
	if err := ping(open); err != nil {
		h.t.Errorf("connection through the remaining proxy failed: %v", err)
	}

	h.Delete(h.t, web)
	h.WaitDeleted(h.t, web)
	if err := open.Close(); err != nil {
		h.t.Error(err)
	}
	h.waitFor(clash, "AddressAllocated=True", "Programmed=True", "Ready=True")
	h.dial(one, port)
}

// loopbackAddr returns the nth address of this test's loopback subnet.
func (h *hub) loopbackAddr(n byte) netip.Addr {
	a := h.Subnet().Addr().As4()
	a[3] = n
	return netip.AddrFrom4(a)
}

// runProxy runs a real proxy with the given host addresses until the test ends or stop is called.
func (h *hub) runProxy(name string, own ...netip.Addr) (stop func()) {
	h.t.Helper()
	name = h.name + "-" + name
	file := h.ProxyKubeconfig(h.t, name)
	var addresses []string
	for _, a := range own {
		addresses = append(addresses, a.String())
	}
	return kubetest.Run(h.t, "proxy "+name, func(ctx context.Context) error {
		return app.RunProxy(ctx, app.ProxyOptions{
			Kubeconfig: file, Name: name, Pool: h.name, Addresses: addresses, Dataplane: "builtin", AllowTargets: []string{"127.0.0.0/8", "::1/128"},
			HTTP: app.HTTPOptions{Dataplane: "builtin"}, ShutdownTimeout: time.Second, Logger: slog.New(slog.NewTextHandler(&h.log, nil)),
		})
	})
}

func (h *hub) waitForAddresses(l *clusterv1.LoadBalancer, want ...netip.Addr) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, l, fmt.Sprintf("addresses %v", want), func(l *clusterv1.LoadBalancer) error {
		var got []string
		for _, a := range l.Status.Addresses {
			got = append(got, a.Value)
		}
		if !slices.EqualFunc(got, want, func(a string, b netip.Addr) bool { return a == b.String() }) {
			return fmt.Errorf("addresses %v", got)
		}
		return nil
	})
}

func (h *hub) startGreeter() netip.AddrPort {
	h.t.Helper()
	at, err := h.startGreeterAt("127.0.0.1:0")
	kubetest.Must(h.t, err)
	return at
}

// startGreeterAt starts a TCP server that replies "hello" to each line.
func (h *hub) startGreeterAt(at string) (netip.AddrPort, error) {
	l, err := net.Listen("tcp", at)
	if err != nil {
		return netip.AddrPort{}, err
	}
	h.t.Cleanup(func() {
		if err := l.Close(); err != nil {
			h.t.Error(err)
		}
	})
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				for in := bufio.NewScanner(c); in.Scan(); {
					if _, err := fmt.Fprintln(c, "hello"); err != nil {
						return
					}
				}
			}()
		}
	}()
	return l.Addr().(*net.TCPAddr).AddrPort(), nil
}

// dial retries until it connects and exchanges a greeting. The connection is closed when the test
// ends.
func (h *hub) dial(a netip.Addr, port uint16) net.Conn {
	h.t.Helper()
	var c net.Conn
	poll.Eventually(h.t, waitTimeout, fmt.Sprintf("a greeting at %s:%d", a, port), func(context.Context) (err error) {
		c, err = h.tryDial(a, port)
		return err
	})
	h.t.Cleanup(func() {
		if err := c.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			h.t.Error(err)
		}
	})
	return c
}

func ping(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(c, "hi"); err != nil {
		return err
	}
	answer, err := bufio.NewReader(c).ReadString('\n')
	if err == nil && answer != "hello\n" {
		err = fmt.Errorf("got reply %q, want hello", answer)
	}
	return err
}
