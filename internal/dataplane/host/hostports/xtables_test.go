//go:build e2e

package hostports

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

func (h *testHost) assume(socketLookup feature.Support) {
	h.table.kernel.socketLookup = socketLookup
	h.table.state = outdated
}

// exchange starts a server, and sends it one connection or datagram through a public socket.
func exchange(network, bind string, public lb.Socket) error {
	const timeout = 10 * time.Second
	if network == "tcp" {
		server, err := net.Listen(network, bind)
		if err != nil {
			return err
		}
		defer server.Close()
	} else {
		server, err := net.ListenPacket(network, bind)
		if err != nil {
			return err
		}
		defer server.Close()
		go func() {
			if _, from, err := server.ReadFrom(make([]byte, 1)); err == nil {
				server.WriteTo([]byte("!"), from)
			}
		}()
	}

	c, err := net.DialTimeout(network, netip.AddrPortFrom(public.Address, public.Port).String(), timeout)
	if err != nil {
		return err
	}
	defer c.Close()
	if network == "udp" {
		c.SetDeadline(time.Now().Add(timeout))
		c.Write([]byte("?"))
		_, err = c.Read(make([]byte, 1))
	}
	return err
}

func TestRedirectNeverReachesWildcardSocket(t *testing.T) {
	for module, support := range map[string]feature.Support{"nft_socket": feature.Native, "xt_socket": feature.XTables} {
		t.Run(module, func(t *testing.T) {
			h := newTestHost(t)
			h.assume(support)
			for _, address := range []netip.Addr{h.public.Address, netip.MustParseAddr("2001:db8::1")} {
				h.do(func() error { return h.table.AddAddress(hostaddr.HTTPOwner(), address) })
				h.expectOnlyListenerAnswers("tcp", lb.Socket{Address: address, Protocol: lb.TCP, Port: 53})
				h.expectOnlyListenerAnswers("udp", lb.Socket{Address: address, Protocol: lb.UDP, Port: 53})
			}
		})
	}
}

func (h *testHost) expectOnlyListenerAnswers(network string, public lb.Socket) {
	h.do(func() error {
		private, err := h.table.Reserve("shop", public, 0)
		if err := errors.Join(err, h.table.Sync()); err != nil {
			return err
		}
		if err := exchange(network, fmt.Sprint(":", private.Port()), public); !errors.Is(err, unix.ECONNREFUSED) {
			h.t.Errorf("%s with a daemon on its private port: got %v, want a refusal", public, err)
		}
		return exchange(network, private.String(), public)
	})
}

func TestXTablesAreRepairedAndPurged(t *testing.T) {
	h := newTestHost(t)
	h.assume(feature.XTables)
	h.do(h.table.Sync)
	want := h.nft("list ruleset")

	for _, damage := range []string{"delete table ip6 fairlead_ports_p", "flush set ip fairlead_ports_p private4"} {
		h.nft(damage)
		h.repair()
		if h.nft("list ruleset") != want {
			t.Errorf("the tables were not restored after %q", damage)
		}
	}

	h.nft("delete table TABLE")
	h.do(PurgeAll)
	if got := h.nft("list tables"); got != "" {
		t.Errorf("PurgeAll left %s", got)
	}
}

func TestNoAddressIsAddedWithoutSocketLookup(t *testing.T) {
	h := newTestHost(t)
	h.assume(feature.Absent)
	err := h.namespace.Do(func() error { return h.table.AddAddress(hostaddr.HTTPOwner(), h.public.Address.Next()) })
	if !errors.Is(err, feature.ErrAbsent) {
		t.Errorf("got %v, want %v", err, feature.ErrAbsent)
	}
}
