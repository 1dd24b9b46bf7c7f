//go:build e2e

package server_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/connector"
	"fairlead.dev/fairlead/internal/tunnel/server"
	"fairlead.dev/fairlead/test/framework/netns"
)

const echoPort, resetPort, closedPort, timeout = 80, 81, 82, time.Minute

const dataplaneGroup = 20000

// lab has a server, two connectors and a target in one network namespace.
type lab struct {
	*testing.T
	config        tunnel.ServerConfig
	server        *server.Server
	stopServer    func()
	configs       [tunneladdr.Lanes]tunnel.ConnectorConfig
	connectors    [tunneladdr.Lanes]*connector.Connector
	stopConnector [tunneladdr.Lanes]func()
	nextServerKey tunnel.Key
	nextKeys      [tunneladdr.Lanes]tunnel.Key
	aliases       []netip.Addr
	// open counts the target's connections.
	open atomic.Int32
}

// inLab runs a test in a child process, so that all goroutines are in its namespace.
func inLab(t *testing.T, test func(*lab)) {
	const variable = "FAIRLEAD_TEST_IN_NAMESPACE"
	if os.Getenv(variable) == "" {
		t.Parallel()
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m")
		child.Env = append(os.Environ(), variable+"=1")
		child.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		if output, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v:\n%s", err, output)
		}
		return
	}

	l := &lab{T: t}
	l.shell("ip link set lo up && ip address add 10.0.0.1/32 dev lo && echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
	l.serveTarget()
	tenant := tunnel.Tenant{Namespace: "a", Block: netip.MustParsePrefix("240.1.0.0/16")}
	l.aliases = []netip.Addr{tunneladdr.Alias(tenant.Block, 2), tunneladdr.IPv6(tunneladdr.Alias(tenant.Block, 2))}
	l.config.AliasRange, l.config.Address = netip.MustParsePrefix(tunneladdr.DefaultAliasRange), netip.MustParseAddr("240.0.0.2")
	l.config.PrivateKey, l.nextServerKey = l.newKey(), l.newKey()
	proxy := tunnel.Proxy{Name: "p", Address: l.config.Address, Endpoint: "10.0.0.1:7981"}
	proxy.Keys = []tunnel.Key{l.nextServerKey.PublicKey(), l.config.PrivateKey.PublicKey()}
	for lane := range tunneladdr.Lanes {
		l.configs[lane] = tunnel.ConnectorConfig{Block: tenant.Block, Lane: lane, PrivateKey: l.newKey(), Proxies: []tunnel.Proxy{proxy}}
		l.nextKeys[lane] = l.newKey()
		tenant.Keys[lane] = []tunnel.Key{l.configs[lane].PrivateKey.PublicKey(), l.nextKeys[lane].PublicKey()}
	}
	l.config.Tenants = []tunnel.Tenant{tenant}
	l.startServer()

	ports := []uint16{echoPort, resetPort, closedPort}
	for lane := range tunneladdr.Lanes {
		c, err := connector.New(connector.Options{MaxUDPFlows: 2})
		l.must(err)
		c.SetTargets(tunnel.Targets{2: {Address: netip.MustParseAddr("10.0.0.1"), TCP: ports, UDP: ports}})
		l.must(c.Configure(l.configs[lane]))
		l.connectors[lane], l.stopConnector[lane] = c, l.start(c.Run)
		l.await("the connector", func() bool { return len(l.server.Unreachable()["a"]) == 1-lane })
	}
	test(l)
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *lab) newKey() tunnel.Key {
	key, err := wgtypes.GeneratePrivateKey()
	l.must(err)
	return key
}

func (l *lab) shell(script string) string {
	l.Helper()
	output, err := exec.Command("sh", "-c", script).CombinedOutput()
	if err != nil {
		l.Fatalf("%s: %v: %s", script, err, output)
	}
	return string(output)
}

func (l *lab) await(what string, done func() bool) {
	l.Helper()
	for start := time.Now(); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Since(start) > timeout {
			l.Fatalf("timed out waiting for %s\n%s", what, l.shell("nft list ruleset"))
		}
	}
}

func (l *lab) start(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(l.Context())
	done := make(chan error)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		l.must(<-done)
	})
	l.Cleanup(stop)
	return stop
}

// startServer uses the kernel's WireGuard if there is one.
func (l *lab) startServer() {
	_, err := os.Stat("/sys/module/wireguard")
	l.server = server.New(server.Options{Userspace: err != nil, DataplaneGroups: []uint32{dataplaneGroup}})
	l.must(l.server.Configure(l.config))
	l.stopServer = l.start(l.server.Run)
}

func (l *lab) serveTarget() {
	l.serve(echoPort, func(c *net.TCPConn) { _, _ = io.Copy(struct{ io.Writer }{c}, struct{ io.Reader }{c}) })
	l.serve(resetPort, func(c *net.TCPConn) {
		_, _ = io.CopyN(c, c, 1)
		_ = c.SetLinger(0)
	})
	socket, err := net.ListenUDP("udp4", &net.UDPAddr{Port: echoPort})
	l.must(err)
	go func() {
		for buffer := make([]byte, 1<<16); ; {
			n, from, _ := socket.ReadFrom(buffer)
			_, _ = socket.WriteTo(buffer[:n], from)
		}
	}()
}

func (l *lab) serve(port int, handle func(*net.TCPConn)) {
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{Port: port})
	l.must(err)
	go func() {
		for {
			c, err := listener.AcceptTCP()
			if err != nil {
				return
			}
			l.open.Add(1)
			go func() {
				defer l.open.Add(-1)
				defer c.Close()
				handle(c)
			}()
		}
	}()
}

func (l *lab) dial(network string, alias netip.Addr, port uint16) net.Conn {
	l.Helper()
	c, err := net.DialTimeout(network, netip.AddrPortFrom(alias, port).String(), timeout)
	l.must(err)
	l.must(c.SetDeadline(time.Now().Add(timeout)))
	l.Cleanup(func() { _ = c.Close() })
	return c
}

func (l *lab) echo(c net.Conn, size int) {
	l.Helper()
	sent, received := make([]byte, size), make([]byte, size)
	_, _ = rand.Read(sent)
	go func() { _, _ = c.Write(sent) }()
	_, err := io.ReadFull(c, received)
	l.must(err)
	if !bytes.Equal(sent, received) {
		l.Fatal("the echo differs")
	}
}

func (l *lab) expectReadError(c net.Conn, want error) {
	l.Helper()
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, want) {
		l.Fatalf("reading from %s: got %v, want %v", c.RemoteAddr(), err, want)
	}
}

func TestBothLanesBehaveLikeSockets(t *testing.T) {
	inLab(t, func(l *lab) {
		for lane := range tunneladdr.Lanes {
			for _, alias := range l.aliases {
				c := l.dial("tcp", alias, echoPort)
				l.echo(c, 4<<20)
				l.must(c.(*net.TCPConn).CloseWrite())
				l.expectReadError(c, io.EOF)

				c = l.dial("tcp", alias, resetPort)
				l.echo(c, 1)
				l.expectReadError(c, syscall.ECONNRESET)

				c = l.dial("tcp", alias, echoPort)
				l.must(errors.Join(c.(*net.TCPConn).SetLinger(0), c.Close()))

				if _, err := net.Dial("tcp", netip.AddrPortFrom(alias, closedPort).String()); !errors.Is(err, syscall.ECONNREFUSED) {
					l.Errorf("dialing a closed port: %v", err)
				}
				l.echo(l.dial("udp", alias, echoPort), 30_000)
				c = l.dial("udp", alias, closedPort)
				_, _ = c.Write([]byte{0})
				l.expectReadError(c, syscall.ECONNREFUSED)
			}

			ctx, cancel := context.WithTimeout(l.Context(), timeout)
			l.connectors[lane].Drain(ctx)
			l.must(ctx.Err()) // A leaked connection blocks the drain.
			cancel()
		}
	})
}

func TestConnectionSurvivesKeyChangesAndRestart(t *testing.T) {
	inLab(t, func(l *lab) {
		c := l.dial("tcp", l.aliases[0], echoPort)
		l.configs[0].PrivateKey = l.nextKeys[0]
		l.must(l.connectors[0].Configure(l.configs[0]))
		l.echo(c, 1)

		l.config.PrivateKey = l.nextServerKey
		l.must(l.server.Configure(l.config))
		l.echo(c, 1)

		l.stopServer()
		l.startServer()
		l.echo(c, 1)

		l.stopConnector[0]()
		l.stopConnector[1]()
		l.await("the target's connection to end", func() bool { return l.open.Load() == 0 })
	})
}

func TestReusedPortLeavesFailedConnector(t *testing.T) {
	inLab(t, func(l *lab) {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{Port: 5000}, Timeout: 10 * time.Second}
		dial := func(alias netip.Addr) *net.TCPConn {
			c, err := dialer.Dial("tcp", netip.AddrPortFrom(alias, echoPort).String())
			l.must(err)
			l.echo(c, 1)
			return c.(*net.TCPConn)
		}
		// In repair mode, a socket closes without a packet, and so leaves its conntrack entry behind.
		abandon := func(c *net.TCPConn) {
			socket, err := c.SyscallConn()
			l.must(err)
			l.must(socket.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) }))
			l.must(errors.Join(err, c.Close()))
		}

		for _, alias := range l.aliases {
			abandon(dial(alias))
		}
		l.stopConnector[0]()
		l.await("the failover", func() bool { return len(l.server.Unreachable()["a"]) == 1 })
		for _, alias := range l.aliases {
			abandon(dial(alias))
		}
	})
}

func TestServerRepairsAndRemovesHostState(t *testing.T) {
	inLab(t, func(l *lab) {
		l.shell("nft list ruleset | unshare -n nft -f -") // Administrators save and restore rulesets.
		for _, damage := range []string{
			"nft flush ruleset",
			"ip link set fairlead-tunnel down",
			"echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6; ip link delete fairlead-tunnel",
		} {
			l.shell(damage)
			l.await("the repair", func() bool {
				return strings.Contains(l.shell("nft list tables"), "fairlead-tunnel\n") && l.shell("ip route show 240.0.0.0/4") != ""
			})
			l.echo(l.dial("tcp", l.aliases[0], echoPort), 1)
			l.must(l.server.Err())
		}

		l.stopServer()
		next := server.New(server.Options{})
		l.must(next.Remove())
		l.shell("ip route add 241.0.0.0/24 dev lo")
		if err := next.Configure(l.config); err == nil || !strings.Contains(err.Error(), "241.0.0.0/24") {
			l.Errorf("Configure with a conflicting route: %v", err)
		}
		if state := l.shell("nft list ruleset; ip link"); strings.Contains(state, "fairlead") {
			l.Errorf("left on the host:\n%s", state)
		}
	})
}

func TestTunnelFollowsNewAddress(t *testing.T) {
	inLab(t, func(l *lab) {
		l.config.Address = l.config.Address.Next()
		l.must(l.server.Configure(l.config))
		l.await("the loss of both connectors", func() bool { return len(l.server.Unreachable()["a"]) == tunneladdr.Lanes })

		for lane, c := range l.connectors {
			l.configs[lane].Proxies = slices.Clone(l.configs[lane].Proxies)
			l.configs[lane].Proxies[0].Address = l.config.Address
			l.must(c.Configure(l.configs[lane]))
		}
		l.await("both connectors", func() bool { return len(l.server.Unreachable()["a"]) == 0 })
		l.echo(l.dial("tcp", l.aliases[0], echoPort), 1)
	})
}

func TestBareSYNsDoNotPileUp(t *testing.T) {
	inLab(t, func(l *lab) {
		l.shell(`nft 'table ip flood { chain input { type filter hook input priority 0; ip saddr 240.1.0.2 tcp dport < 1000 drop; }; }'`)
		for port := 500; port < 800; port++ {
			fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK, 0)
			l.must(err)
			l.must(syscall.Bind(fd, &syscall.SockaddrInet4{Port: port}))
			_ = syscall.Connect(fd, &syscall.SockaddrInet4{Addr: l.aliases[0].As4(), Port: echoPort})
			l.must(syscall.Close(fd))
		}
		l.echo(l.dial("tcp", l.aliases[0], echoPort), 1)
		if open := l.open.Load(); open > 100 {
			l.Errorf("the target has %d connections", open)
		}
		l.await("the handshakes to expire", func() bool { return l.open.Load() == 1 })
	})
}

func TestOnlyLoadBalancersAreForwarded(t *testing.T) {
	inLab(t, func(l *lab) {
		network := netns.New()
		defer network.Close()
		client := network.Namespace("client")
		l.shell("ip link add lan type veth peer eth0 netns " + client.Path())
		l.shell("ip address add 10.1.0.1/24 dev lan && ip link set lan up && echo 1 >/proc/sys/net/ipv4/ip_forward")
		client.Up("eth0")
		client.Address("eth0", "10.1.0.2/24")
		client.Route("0.0.0.0/0", "10.1.0.1")
		l.must(network.Err())
		l.shell(`nft 'table ip lb { chain prerouting { type nat hook prerouting priority -102;
			ip daddr 10.2.0.1 ct mark set 0x1b000001; ip daddr 10.2.0.3 ct mark set 0x1b080001;
			ip daddr 10.2.0.0/24 dnat to 240.1.0.2; }; }'`)

		// 10.2.0.2 stands for a Service of the hub, and 10.2.0.3 for a load balancer that targets its node port.
		for _, address := range []string{"10.2.0.2:80", "10.2.0.3:80", "240.1.0.2:80", "240.0.0.2:80", "240.0.0.3:80"} {
			if _, err := client.Dial(l.Context(), net.Dialer{Timeout: 300 * time.Millisecond}, "tcp", address); err == nil {
				l.Errorf("a neighbor reached %s", address)
			}
		}
		for lane := range tunneladdr.Lanes {
			for protocol, size := range map[string]int{"tcp": 1 << 20, "udp": 1400} {
				c, err := client.Dial(l.Context(), net.Dialer{Timeout: timeout}, protocol, "10.2.0.1:80")
				l.must(err)
				l.must(c.SetDeadline(time.Now().Add(timeout)))
				if protocol == "udp" { // The first datagram can be lost to path MTU discovery.
					_, _ = c.Write(make([]byte, size))
					_, _ = c.Read(make([]byte, size))
				}
				l.echo(c, size)
				l.must(c.Close())
			}
			l.connectors[lane].Drain(l.Context())
		}
	})
}

func TestOnlyProxiesConnectFromTheHost(t *testing.T) {
	inLab(t, func(l *lab) {
		connects := func(group uint32, alias netip.Addr, limit time.Duration) bool {
			ctx, cancel := context.WithTimeout(l.Context(), limit)
			defer cancel()
			client := exec.CommandContext(ctx, "bash", "-c", "exec 3<>/dev/tcp/"+alias.String()+"/80")
			client.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Gid: group}}
			return client.Run() == nil
		}

		for _, alias := range l.aliases {
			if !connects(dataplaneGroup, alias, timeout) {
				l.Errorf("the data plane cannot connect to %s", alias)
			}
			if connects(dataplaneGroup+1, alias, time.Second) {
				l.Errorf("a root process of another group has connected to %s", alias)
			}
		}
	})
}

// The kernel connects on behalf of Pods, for example to mount their volumes. Like that of a VXLAN device, such a
// socket can lack a group.
func TestKernelDoesNotConnectFromTheHost(t *testing.T) {
	inLab(t, func(l *lab) {
		add := exec.Command("sh", "-c", "ip link add overlay type vxlan id 1 remote 240.1.0.2 dstport 4789")
		if out, err := add.CombinedOutput(); err != nil {
			l.Skipf("the kernel has no VXLAN: %s", out)
		}
		l.shell(`nft 'table ip watch { counter sent {}; counter passed {};
			chain before { type filter hook output priority 0; udp dport 4789 counter name sent; };
			chain after { type filter hook postrouting priority 1000; udp dport 4789 counter name passed; }; }'`)
		l.shell("ip address add 192.0.2.1/30 dev overlay && ip link set overlay up && bash -c 'echo >/dev/udp/192.0.2.2/9'")

		l.shell("nft list counter ip watch sent | grep 'packets [1-9]'")
		l.shell("nft list counter ip watch passed | grep 'packets 0 '")
	})
}
