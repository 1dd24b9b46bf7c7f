//go:build e2e

package returnpath

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
)

// The ports of the load balancer in dataPlane.
const (
	portForwarded = 80
	portOneNIC    = 81
	portLocal     = 82
	portRejected  = 83
	portUntracked = 8080
)

const dataPlane = `table inet plane {
	chain untrack_in { type filter hook prerouting priority raw; tcp dport 8080 notrack; }
	chain untrack_out { type filter hook output priority raw; tcp sport 8080 notrack; }
	chain prerouting { type nat hook prerouting priority -102
		tcp dport 80 dnat ip to 10.1.0.1:8000; tcp dport 80 dnat ip6 to [fd01::1]:8000
		tcp dport 81 dnat ip to 10.2.0.1:8000; tcp dport 81 dnat ip6 to [fd02::1]:8000
		tcp dport 82 dnat ip to 10.2.0.80:8000; tcp dport 82 dnat ip6 to [fd02::80]:8000
		tcp dport 83 reject with tcp reset
	}
	chain postrouting { type nat hook postrouting priority 100; ct status dnat masquerade; }
	chain leaked_marks { type filter hook postrouting priority 0; meta mark != 0 drop; }
}`

const (
	showHost = "nft list ruleset; for f in -4 -6; do ip $f rule; ip $f neigh show nud permanent; " +
		"ip $f route show table all type unicast; done; grep . /proc/sys/net/ipv4/conf/*/src_valid_mark"
	testTimeout = 30 * time.Second
)

// network has a host whose default route leads to a dead end, so only replies through eth1 reach the client.
//
//	management 10.1.0.1 ── eth0 host eth1 ── 10.2.0.1 router, which also has the client's address 10.3.0.1
type network struct {
	t            *testing.T
	host, router *netns.Namespace
	config       *lb.Config
}

func newNetwork(t *testing.T) *network {
	t.Parallel()
	all := netns.New()
	t.Cleanup(all.Close)
	n := &network{t: t, host: all.Namespace("host"), router: all.Namespace("router")}
	n.host.Sysctl("ipv6/conf/default/accept_dad", "0")
	for i, peer := range []*netns.Namespace{all.Namespace("management"), n.router} {
		name := fmt.Sprint("eth", i)
		peer.Sysctl("ipv6/conf/default/accept_dad", "0")
		n.host.Link(name, peer, "host")
		n.host.Address(name, fmt.Sprintf("10.%d.0.2/24", i+1), fmt.Sprintf("fd0%d::2/64", i+1))
		peer.Address("host", fmt.Sprintf("10.%d.0.1/24", i+1), fmt.Sprintf("fd0%d::1/64", i+1))
		n.serve(peer, ":8000")
	}
	n.router.Address("lo", "10.3.0.1/32", "fd03::1/128")
	n.router.Sysctl("ipv4/conf/all/arp_announce", "2")
	n.router.Route("fd02::80/128", "fd02::2")
	n.host.Address("lo", "10.2.0.80/32", "fd02::80/128")
	n.host.Route("0.0.0.0/0", "10.1.0.1")
	n.host.Route("::/0", "fd01::1")
	for _, name := range []string{"ipv4/ip_forward", "ipv6/conf/all/forwarding", "ipv4/conf/all/rp_filter"} {
		n.host.Sysctl(name, "1")
	}
	n.must(all.Err())
	n.serve(n.host, ":8000")
	n.serve(n.host, ":8080")
	n.shell("nft '" + dataPlane + "'")
	poll.True(t, testTimeout, "both links are ready", func() bool {
		return strings.Count(n.shell("ip -6 route"), "fe80::/64") == 2 && !strings.Contains(n.shell(showHost), "linkdown")
	})

	frontend := func(a string) []*lb.Frontend {
		return []*lb.Frontend{{ID: lb.FrontendID{Address: netip.MustParseAddr(a)}}}
	}
	tenant := &lb.Snapshot{Frontends: frontend("10.2.0.80"), HTTPFrontends: frontend("fd02::80")}
	n.config = &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"acme": tenant}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(n.shell(showHost))
		}
	})
	return n
}

func (n *network) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *network) shell(script string) string {
	n.t.Helper()
	out, err := exec.Command("nsenter", "--net="+n.host.Path(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		n.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

func (n *network) serve(ns *netns.Namespace, address string) {
	l, err := ns.Listen("tcp", address)
	n.must(err)
	n.t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				io.Copy(c, c)
			}()
		}
	}()
}

func (n *network) run() (stop func()) {
	var r Router
	r.SetConfig(n.config)
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		n.host.Do(func() error {
			r.Run(ctx, slog.New(slog.NewTextHandler(n.t.Output(), nil)))
			return nil
		})
	})
	n.t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

// syncOnce acts as a new process.
func (n *network) syncOnce() {
	n.t.Helper()
	for _, f := range families() {
		p := poller{table: newTable(f)}
		defer p.table.disconnect()
		n.must(n.host.Do(func() error { return p.poll(n.config) }))
	}
}

// connect opens each kind of connection in both IP families.
func (n *network) connect() (open []net.Conn) {
	n.t.Helper()
	for from, to := range map[string]string{"10.3.0.1": "10.2.0.80", "fd03::1": "fd02::80"} {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}, Timeout: testTimeout}
		for _, port := range []int{portForwarded, portOneNIC, portLocal, portUntracked, portRejected} {
			c, err := n.router.Dial(n.t.Context(), dialer, "tcp", net.JoinHostPort(to, fmt.Sprint(port)))
			if port == portRejected && errors.Is(err, syscall.ECONNREFUSED) {
				continue
			}
			n.must(err)
			n.t.Cleanup(func() { c.Close() })
			open = append(open, c)
		}
	}
	return open
}

func TestRepliesLeaveThroughReceivingInterface(t *testing.T) {
	for name, routes := range map[string]string{
		"unknown router": "",
		"higher metric":  "ip route add default via 10.2.0.1 metric 2000; ip route add default via fd02::1 metric 2000",
		"source rule": `ip route add default via 10.2.0.1 table 99; ip route add default via fd02::1 table 99
			ip route add 10.2.0.0/24 dev eth1 table 99; ip route add fd02::/64 dev eth1 table 99
			ip rule add from 10.2.0.0/24 table 99; ip -6 rule add from fd02::/64 table 99`,
		"client behind management route": `ip route replace default via 10.2.0.1; ip route replace default via fd02::1
			ip route add 10.0.0.0/8 via 10.1.0.1; ip route add fd00::/8 via fd01::1`,
	} {
		t.Run(name, func(t *testing.T) {
			n := newNetwork(t)
			n.shell(routes)
			before := n.shell(showHost)

			n.syncOnce()
			stop := n.run()
			open := n.connect()
			stop()

			// Connections survive a reload of the firewall and a restart.
			n.shell(`rules=$(nft list ruleset); printf 'flush ruleset\n%s\n' "$rules" | nft -f -`)
			n.syncOnce()
			for _, c := range open {
				c.SetDeadline(time.Now().Add(testTimeout))
				io.WriteString(c, "?")
				_, err := c.Read(make([]byte, 1))
				n.must(err)
			}

			n.must(n.host.Do(Purge))
			if after := n.shell(showHost); after != before {
				t.Errorf("Purge did not restore the host to:\n%s", before)
			}
		})
	}
}

func TestDeletedRulesAreRestored(t *testing.T) {
	n := newNetwork(t)
	n.syncOnce()
	n.run()
	n.connect()
	n.shell("nft flush table ip fairlead_return; ip -6 rule flush priority 32701; ip route flush table 79802")
	n.connect()
}

// The neighbor is learned first, and has the lowest Ethernet address.
func TestNeighborGetsNoUntrackedRepliesOfAnotherRouter(t *testing.T) {
	n := newNetwork(t)
	n.syncOnce()
	for _, family := range []string{"ip", "ip6"} {
		n.shell("nft add element " + family + " fairlead_return routers '{ eth1 . 00:00:00:00:00:01 }'")
	}
	n.syncOnce()
	stop := n.run()
	n.connect()
	stop()

	n.shell(`rules=$(nft list ruleset); printf 'flush ruleset\n%s\n' "$rules" | nft -f -`)
	n.connect()
}

func TestOnlyAbandonedRulesArePurged(t *testing.T) {
	n := newNetwork(t)
	before := n.shell(showHost)
	stop := n.run()
	isInstalled := func() bool { return strings.Count(n.shell("nft list tables"), tableName) == 2 }
	poll.True(t, testTimeout, "the rules are installed", isInstalled)

	n.must(n.host.Do(PurgeUnlessRunning))
	if !isInstalled() {
		t.Error("the rules of a running Router were removed")
	}

	stop()
	// The child process of a parallel test holds a copy of the socket until it calls exec.
	poll.True(t, testTimeout, "the host is restored", func() bool {
		n.must(n.host.Do(PurgeUnlessRunning))
		return n.shell(showHost) == before
	})
}

func TestHostWithOneNICIsUnchanged(t *testing.T) {
	n := newNetwork(t)
	n.shell(`ip link del eth1; ip link add cni0 type bridge; ip link set cni0 addrgenmode none; ip link set cni0 up
		ip address add 10.244.0.1/24 dev cni0`)
	const show = "nft list ruleset; ip rule; ip -6 rule; grep . /proc/sys/net/ipv4/conf/*/src_valid_mark"
	before := n.shell(show)
	n.syncOnce()
	if after := n.shell(show); after != before {
		t.Errorf("the host changed from:\n%s", before)
	}
}
