//go:build e2e || long

package soak

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// The noisy neighbor is a client with its own Service and Ingress in the tenant under test. Its limits are
// small, so that it reaches them within seconds.
const (
	connectionQuota = 600
	envoyMemory     = 128 << 20

	noisyService, noisyIngress = "noisy-service", "noisy-ingress"
	// The IPv6 address is outside the /64 of the other clients.
	noisyIPv4, noisyIPv6 = "10.3.0.66", "fd03:66::1"
)

// noisyNeighbor holds the addresses of its Service and Ingress, which it needs while API servers are down.
type noisyNeighbor struct {
	from             netip.Addr
	service, ingress netip.AddrPort
}

func (w *world) addNoisyNeighbor(ctx context.Context) {
	w.noisy.from = w.addClientAddress(noisyIPv4, noisyIPv6)
	w.must(w.site.Apply(ctx, w.service(noisyService, "")+w.ingress(noisyIngress, "")))
	routes, err := w.site.ServiceRoutes(ctx, noisyService)
	w.must(err)
	w.noisy.service = routes[0].Address

	// All Ingresses of a class have the same address.
	w.must(lan.Wait(ctx, "the Ingresses have an address", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, x := range w.requesters {
			if x.name == "open" && x.address.IsValid() {
				w.noisy.ingress = netip.AddrPortFrom(x.address, 80)
				return nil
			}
		}
		return errors.New("none is reported")
	}))
}

// flood opens more idle connections and UDP flows than the tenant's quota allows on all proxies together.
func (w *world) flood() (repair func() error) {
	const interval = 4 * time.Millisecond
	return w.holdConnections(w.topology.Proxies*connectionQuota*3/2, interval, func(ctx context.Context, n int) (net.Conn, error) {
		if n%4 != 0 {
			return w.dialAsNoisy(ctx, "tcp", w.noisy.service)
		}
		c, err := w.dialAsNoisy(ctx, "udp", w.noisy.service)
		if err == nil {
			_, err = c.Write([]byte("hello"))
		}
		return c, err
	})
}

// stall starts downloads, and stops reading them once the kernel has enlarged their buffers. They stay below the
// tenant's quota of connections, even on a single proxy.
func (w *world) stall() (repair func() error) {
	const interval, warmUpBytes = 20 * time.Millisecond, 1 << 20
	return w.holdConnections(connectionQuota*9/10, interval, func(ctx context.Context, _ int) (net.Conn, error) {
		c, err := w.dialAsNoisy(ctx, "tcp", w.noisy.ingress)
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(c, "GET /%s%s HTTP/1.1\r\nHost: noisy\r\n\r\n", noisyIngress, lan.EndlessSuffix)
		_, err = io.CopyN(io.Discard, c, warmUpBytes)
		return c, err
	})
}

func (w *world) dialAsNoisy(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	from := netip.AddrPortFrom(w.noisy.from, 0)
	dialer := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(from), Timeout: traffic.Timeout}
	if network == "udp" {
		dialer.LocalAddr = net.UDPAddrFromAddrPort(from)
	}

	c, err := w.Remote.Dial(ctx, dialer, network, to.String())
	if err != nil {
		return nil, err
	}
	return c, c.SetDeadline(time.Now().Add(traffic.Timeout))
}

// holdConnections calls open count times in the background, and keeps the connections until the repair. open may
// return a connection together with an error.
func (w *world) holdConnections(count int, interval time.Duration, open func(context.Context, int) (net.Conn, error)) (repair func() error) {
	const parallelClients = 8
	ctx, stop := context.WithCancel(w.t.Context())
	var clients sync.WaitGroup
	ticks := time.Tick(interval)
	for first := range parallelClients {
		clients.Go(func() {
			for n := first; n < count && ctx.Err() == nil; n += parallelClients {
				<-ticks
				c, _ := open(ctx, n) // The proxies are meant to refuse many.
				if c != nil {
					defer c.Close()
				}
			}
			<-ctx.Done()
		})
	}

	return func() error {
		stop()
		clients.Wait()
		return nil
	}
}
