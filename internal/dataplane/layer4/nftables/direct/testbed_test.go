//go:build e2e || long

package direct

import (
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/test/framework/netns"
	"golang.org/x/sys/unix"
)

// testbed is a Forwarder without background work, and a router on its subnet that sends everything to it.
type testbed struct {
	*Forwarder
	t             *testing.T
	proxy, router *netns.Namespace
}

func newTestbed(t *testing.T) *testbed {
	t.Helper()
	n := netns.New()
	t.Cleanup(n.Close)
	proxy, router := n.Namespace("proxy"), n.Namespace("router")
	proxy.Link("eth0", router, "eth0")
	proxy.Address("eth0", "10.0.0.1/16", "fd00::1/64")
	router.Address("eth0", "10.0.0.2/16", "10.0.0.200/16", "fd00::2/64")
	router.Route("0.0.0.0/0", "10.0.0.1")
	router.Route("::/0", "fd00::1")

	b := &testbed{t: t, proxy: proxy, router: router}
	b.check(n.Err())
	dial := func() (c *nl.Conn) {
		b.check(proxy.Do(func() (err error) {
			c, err = nl.Dial(unix.NETLINK_NETFILTER)
			return err
		}))
		t.Cleanup(func() { c.Close() })
		return c
	}
	b.Forwarder = New(Options{
		Logger:      slog.New(slog.NewTextHandler(t.Output(), nil)),
		Table:       "test",
		Writes:      dial(),
		Reads:       dial(),
		InNamespace: proxy.Do,
		Changed:     make(chan struct{}, 1),
	})
	t.Cleanup(b.Close)
	return b
}

func (b *testbed) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *testbed) apply(config *lb.Config, now time.Time) {
	b.t.Helper()
	b.model.planConfig(config, now)
	b.check(b.sync(now))
}

// read returns the keys and values of a set in the kernel.
func (b *testbed) read(s *nft.Set) map[string]string {
	b.t.Helper()
	elements := map[string]string{}
	b.check(b.layout.Elements(b.reads, s, func(e nft.Element) { elements[string(e.Key)] = string(e.Value) }))
	return elements
}

// send sends a datagram from the router, and waits until the cache has its flow.
func (b *testbed) send(to netip.Addr, size int) flowKey {
	b.t.Helper()
	conn, err := b.router.Dial(b.t.Context(), net.Dialer{}, "udp", netip.AddrPortFrom(to, 53).String())
	b.check(err)
	defer conn.Close()
	key := flowKey{lb.Socket{Address: to, Protocol: lb.UDP, Port: 53}, netip.MustParseAddrPort(conn.LocalAddr().String())}

	for range 1000 {
		_, _ = conn.Write(make([]byte, size)) // An ICMP error can fail a later attempt.
		if b.read(b.model.frontends[key.socket].profile.cache.flows)[string(key.bytes())] != "" {
			return key
		}
		time.Sleep(10 * time.Millisecond)
	}
	b.t.Fatalf("flow %v was not cached", key)
	return key
}
