//go:build e2e

package layer7test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

// The load balancer addresses. The data planes add them to the host.
const (
	httpOnly   = "198.18.0.1"
	layer4Only = "198.18.0.2"
	mixed      = "198.18.0.3"
	mixed6     = "[fd80::3]"
)

// TestHostPorts runs both data planes of a proxy on a host that has daemons and node ports.
func TestHostPorts(t *testing.T) {
	for _, pair := range []string{"builtin+builtin", "builtin+nginx", "builtin+envoy", "nftables+envoy"} {
		t.Run(pair, func(t *testing.T) {
			t.Parallel()
			if !inOwnNamespace(t) {
				return
			}
			layer4, layer7, _ := strings.Cut(pair, "+")
			h := newProxyHost(t, layer4, layer7)

			h.checkAddressesExposeOnlyLoadBalancers()
			h.checkDaemonsCanStart()
			h.checkPrivatePortsAreClosed()
			h.checkRestartKeepsConnections()
			h.checkDaemonOnPrivatePortGetsNoTraffic()
			h.checkPortChangesMode()
			h.checkFlushedRulesReturn()
			h.checkHostAddressStaysOpen()
			h.checkCleanup()
		})
	}
}

func (h *proxyHost) checkAddressesExposeOnlyLoadBalancers() {
	for _, port := range []int{22, 6443, daemonPort} {
		h.serveTCP(fmt.Sprint(":", port), fromHost)
	}
	h.serveUDP(":53", fromHost)
	h.serveUDP(":54", fromHost)

	want := map[string]string{}
	for _, address := range []string{httpOnly, layer4Only, mixed, mixed6} {
		for _, port := range []string{":22", ":6443", ":2222", ":30080", ":30081", ":53/udp", ":54/udp"} {
			want[address+port] = refused
		}
	}
	for _, address := range []string{httpOnly, mixed, mixed6} {
		for _, port := range []string{":6443", ":8080", ":30080"} {
			h.ports[address+port] = lb.ModeHTTP
			want[address+port] = fromHTTP
		}
	}
	for _, address := range []string{layer4Only, mixed, mixed6} {
		for _, port := range []string{":22", ":8081", ":30081", ":53/udp"} {
			h.ports[address+port] = layer4Mode
			want[address+port] = fromTarget
		}
	}
	h.applyWithRetries()
	h.expect(want)
	h.expect(map[string]string{hostIP + ":22": fromHost, hostIP + ":30080": fromHost, hostIP + ":53/udp": fromHost})
}

func (h *proxyHost) checkDaemonsCanStart() {
	h.serveTCP(":8080", fromHost)
	h.serveTCP(":8081", fromHost)
	h.expect(map[string]string{mixed + ":8080": fromHTTP, mixed + ":8081": fromTarget, hostIP + ":8080": fromHost})
}

func (h *proxyHost) checkPrivatePortsAreClosed() {
	for _, l := range h.server.last.Listeners {
		h.expect(map[string]string{l.Bind.String(): refused})
	}
}

func (h *proxyHost) checkRestartKeepsConnections() {
	if h.http.restart == nil {
		return
	}
	conn, err := h.client.Dial(h.Context(), net.Dialer{}, "tcp", httpOnly+":6443")
	check(h.T, err)
	defer conn.Close()
	request := func(when string) {
		if got := exchange(conn); got != fromHTTP {
			h.Errorf("%s the restart: got %q", when, got)
		}
	}
	before := fmt.Sprint(h.server.sockets())

	request("before")
	h.stop()
	request("during")
	h.expect(map[string]string{httpOnly + ":6443": fromHTTP, httpOnly + ":22": refused})

	// The new process must remove a port that was deleted while no proxy was running.
	delete(h.ports, mixed+":30081")
	h.http.restart()
	h.start()
	h.applyWithRetries()
	request("after")
	h.expect(map[string]string{mixed + ":22": fromTarget, mixed + ":30081": refused, httpOnly + ":22": refused})
	if after := fmt.Sprint(h.server.sockets()); after != before {
		h.Errorf("the listeners moved from %s to %s", before, after)
	}
	n, err := h.layer7.CountConnections()
	if n == 0 || err != nil {
		h.Errorf("counted %d connections with error %v, want the open one", n, err)
	}
}

func (h *proxyHost) checkDaemonOnPrivatePortGetsNoTraffic() {
	if h.http.crash == nil {
		return
	}
	l := h.server.last.Listeners[0]
	public := netip.AddrPortFrom(l.ID.Address, l.ID.Port).String()

	h.http.crash()
	var daemon net.Listener
	poll.Eventually(h.T, timeout, "the private port to be free", func(context.Context) (err error) {
		daemon, err = net.Listen("tcp", fmt.Sprint(":", l.Bind.Port()))
		return err
	})
	h.serveOn(daemon, fromHost)
	h.expect(map[string]string{public: refused})

	h.http.recover()
	h.applyWithRetries()
	h.expect(map[string]string{public: fromHTTP})
}

func (h *proxyHost) checkPortChangesMode() {
	h.ports[mixed+":6443"] = layer4Mode
	h.ports[mixed+":22"] = lb.ModeHTTP
	delete(h.ports, mixed+":30080")
	h.applyWithRetries()
	h.expect(map[string]string{mixed + ":6443": fromTarget, mixed + ":22": fromHTTP, mixed + ":30080": refused})
}

func (h *proxyHost) checkFlushedRulesReturn() {
	h.run("nft", "flush ruleset")
	poll.Eventually(h.T, timeout, "the rules to return", func(context.Context) error {
		return h.mismatches(map[string]string{httpOnly + ":6443": fromHTTP, httpOnly + ":22": refused})
	})
}

// checkHostAddressStaysOpen uses the host's own address, as an AddressPool with proxyHosts does.
func (h *proxyHost) checkHostAddressStaysOpen() {
	// This flow starts before its load balancer exists.
	flow, err := h.client.Dial(h.Context(), net.Dialer{}, "udp", hostIP+":20002")
	check(h.T, err)
	defer flow.Close()
	exchange(flow)

	h.ports[hostIP+":22"] = lb.ModeHTTP
	h.ports[hostIP+":20000"] = lb.ModeHTTP
	h.ports[hostIP+":20001"] = layer4Mode
	h.ports[hostIP+":20002/udp"] = layer4Mode
	problems := h.apply()
	if len(problems) != 1 || problems[0].Object.Port != 22 || problems[0].Reason != "PortInUse" {
		h.Errorf("got problems %v, want PortInUse for port 22", problems)
	}

	h.serveTCP(":20000", fromHost)
	h.serveTCP(":20001", fromHost)
	h.expect(map[string]string{
		hostIP + ":22":     fromHost,
		hostIP + ":6443":   fromHost,
		hostIP + ":53/udp": fromHost,
		hostIP + ":20000":  fromHTTP,
		hostIP + ":20001":  fromTarget,
	})
	poll.Eventually(h.T, timeout, "the old UDP flow to reach the target", func(context.Context) error {
		if got := exchange(flow); got != fromTarget {
			return errors.New(got)
		}
		return nil
	})
	h.checkPrivatePortsAreClosed()
}

func (h *proxyHost) checkCleanup() {
	h.purge()
	if left := h.run("nft", "list tables") + h.run("ip", "address"); strings.Contains(left, "fairlead") || strings.Contains(left, "198.18.") {
		h.Errorf("the host is not clean:\n%s", left)
	}
}
