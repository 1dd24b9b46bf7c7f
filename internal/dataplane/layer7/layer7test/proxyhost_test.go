//go:build e2e

package layer7test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	layer4 "fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
)

const (
	hostIP, hostIP6        = "10.1.0.1", "fd01::1"
	daemonPort, targetPort = 2222, 9000

	layer4Mode lb.Mode = ""
)

// These are the results of a request. An HTTP listener without Routes answers with status 404.
const (
	fromHost   = "403 Forbidden"
	fromTarget = "200 OK"
	fromHTTP   = "404 Not Found"
	refused    = "refused"
)

// nodePorts does what kube-proxy does for a NodePort Service of the hub.
const nodePorts = `table inet kube-proxy {
	chain services { fib daddr type local tcp dport { 30080, 30081 } redirect to :2222; }
	chain prerouting { type nat hook prerouting priority -100; jump services; }
	chain output { type nat hook output priority -100; jump services; }
}`

// inOwnNamespace reports whether this process has its own network namespace. If not, it runs the test
// in a process that has, because the data planes open sockets from many threads.
func inOwnNamespace(t *testing.T) bool {
	const variable = "FAIRLEAD_TEST_OWN_NAMESPACE"
	if os.Getenv(variable) != "" {
		return true
	}

	command := exec.Command(os.Args[0], "-test.run=^"+regexp.QuoteMeta(t.Name())+"$")
	command.Env = append(os.Environ(), variable+"=1")
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if output, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, output)
	}
	return false
}

// proxyHost runs a proxy's data planes in the network namespace of this process.
type proxyHost struct {
	*testing.T
	client *netns.Namespace
	// ports holds the load balancer ports as ADDRESS:PORT or ADDRESS:PORT/udp.
	ports   map[string]lb.Mode
	applied *lb.Config

	table      *hostports.Table
	layer4Name string
	layer4     layer4.Dataplane
	layer7     *layer7.Dataplane
	http       *dataplane
	server     *recordingServer
}

// recordingServer remembers the last Config. The test's cleanup closes the real Server.
type recordingServer struct {
	layer7.Server
	last *layer7.Config
}

func (s *recordingServer) Apply(ctx context.Context, c *layer7.Config) ([]lb.Problem, error) {
	s.last = c
	return s.Server.Apply(ctx, c)
}

func (*recordingServer) Close(context.Context) error { return nil }

func (s *recordingServer) sockets() (all []netip.AddrPort) {
	for _, l := range s.last.Listeners {
		all = append(all, l.Bind)
	}
	return all
}

func newProxyHost(t *testing.T, layer4Name, httpName string) *proxyHost {
	network := netns.New()
	t.Cleanup(network.Close)
	h := &proxyHost{T: t, client: network.Namespace("client"), ports: map[string]lb.Mode{}, layer4Name: layer4Name}
	check(t, network.Err())

	for name, value := range map[string]string{
		"ipv4/ip_forward":              "1",
		"ipv6/conf/all/forwarding":     "1",
		"ipv6/conf/default/accept_dad": "0",
		// Each request to a closed UDP port needs an ICMP error.
		"ipv4/icmp_ratelimit": "0",
		"ipv6/icmp/ratelimit": "0",
	} {
		check(t, os.WriteFile("/proc/sys/net/"+name, []byte(value), 0))
	}
	h.run("ip", "link", "set", "lo", "up")
	h.run("ip", "link", "add", "eth0", "up", "type", "veth", "peer", "name", "eth0", "netns", h.client.Path())
	h.run("ip", "address", "add", hostIP+"/24", "dev", "eth0")
	h.run("ip", "address", "add", hostIP6+"/64", "dev", "eth0", "nodad")
	h.run("nft", nodePorts)
	h.client.Up("eth0")
	h.client.Address("eth0", "10.1.0.2/24", "fd01::2/64")
	h.client.Route("198.18.0.0/24", hostIP)
	h.client.Route("fd80::/64", hostIP6)
	check(t, network.Err())

	for _, address := range []string{hostIP, hostIP6} {
		target := net.JoinHostPort(address, fmt.Sprint(targetPort))
		h.serveTCP(target, fromTarget)
		h.serveUDP(target, fromTarget)
	}

	// Envoy is killed when the thread that started it exits, and the nftables data plane ends idle threads.
	runtime.LockOSThread()
	h.Cleanup(runtime.UnlockOSThread)
	starters := map[string]func(testing.TB) *dataplane{"builtin": startBuiltin, "envoy": startEnvoy, "nginx": startNginx}
	h.http = starters[httpName](t)
	h.start()
	return h
}

func (h *proxyHost) run(name string, args ...string) string {
	h.Helper()
	output, err := exec.Command(program(h.T, "hack/deps.sh "+name, name, "/usr/sbin/"+name), args...).CombinedOutput()
	if err != nil {
		h.Fatalf("%s %s: %v: %s", name, args, err, output)
	}
	return string(output)
}

// start creates the data planes, as a new proxy process does.
func (h *proxyHost) start() {
	h.table = hostports.New(hostports.Options{Proxy: "edge-1", Logger: logger(h.T)})
	if h.layer4Name == nftables.Name {
		kernel, err := nftables.New(nftables.Options{Ports: h.table, Logger: logger(h.T)})
		check(h.T, err)
		h.layer4 = kernel
	} else {
		h.layer4 = builtin.New(builtin.Options{Ports: h.table, Logger: logger(h.T)})
	}
	_, err := h.layer4.Recover(h.Context(), h.applied)
	check(h.T, err)
	h.applied = nil

	h.server = &recordingServer{Server: h.http.Server}
	h.layer7 = layer7.New(layer7.Options{
		Server: h.server,
		Ports:  h.table,
		Bind:   func(a netip.Addr) netip.Addr { return a },
		Logger: logger(h.T),
	})
}

func (h *proxyHost) stop() {
	expired, cancel := context.WithCancel(h.Context())
	cancel()
	_ = h.layer4.Close(expired) // It reports that it has reset the open connections.
	check(h.T, h.layer7.Close(h.Context()))
	h.table.Close()
}

// purge stops the proxy, and does what `fairlead proxy cleanup` does.
func (h *proxyHost) purge() {
	h.stop()
	check(h.T, layer7.Purge())
	check(h.T, hostports.PurgeAll())

	kernel, err := nftables.New(nftables.Options{})
	check(h.T, err)
	defer kernel.Close(h.Context())
	check(h.T, kernel.Purge())
}

// apply configures h.ports, and returns the problems of both data planes.
func (h *proxyHost) apply() []lb.Problem {
	h.Helper()
	next := h.config()
	changes := lb.Diff(h.applied, next)
	outcome, err := h.layer4.Apply(h.Context(), next, changes)
	check(h.T, err)
	h.applied = next

	h.layer7.Track(next, changes)
	problems, err := h.layer7.Apply(h.Context(), next)
	check(h.T, err)
	return slices.Concat(outcome.Rejected, problems)
}

// applyWithRetries retries rejected ports, as the proxy does. Envoy may still be starting, and a port that
// changes its mode has to wait for its previous listener.
func (h *proxyHost) applyWithRetries() {
	h.Helper()
	poll.Eventually(h.T, timeout, "all ports to be served", func(context.Context) error {
		if problems := h.apply(); len(problems) > 0 {
			return fmt.Errorf("got problems %v", problems)
		}
		return nil
	})
}

func (h *proxyHost) config() *lb.Config {
	tenant := &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{}}
	for _, address := range []string{hostIP, hostIP6} {
		target := lb.Target{UID: address, Name: address, Address: netip.MustParseAddr(address), Weight: 1, Ready: true}
		tenant.Groups[lb.GroupID(address)] = &lb.Group{ID: lb.GroupID(address), Targets: []lb.Target{target}}
		tenant.Pools[lb.PoolID(address)] = &lb.Pool{ID: lb.PoolID(address), Group: lb.GroupID(address), Port: targetPort, Hash: lb.HashFlow}
	}

	var frontends []*lb.Frontend
	for port, mode := range h.ports {
		network, address := splitNetwork(port)
		at := netip.MustParseAddrPort(address)
		id := lb.FrontendID{Tenant: "a", LoadBalancer: "web", Address: at.Addr(), Protocol: lb.Protocol(strings.ToUpper(network)), Port: at.Port()}
		frontends = append(frontends, &lb.Frontend{ID: id, Mode: mode, AssignAddress: at.Addr().String() != hostIP})
	}
	slices.SortFunc(frontends, func(a, b *lb.Frontend) int { return a.ID.Compare(b.ID) })

	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"a": tenant}}
	for _, f := range frontends {
		if f.Mode != layer4Mode {
			tenant.HTTPFrontends = append(tenant.HTTPFrontends, f)
			continue
		}
		f.Pool = hostIP
		if f.ID.Address.Is6() {
			f.Pool = hostIP6
		}
		tenant.Frontends = append(tenant.Frontends, f)
		config.Listeners = append(config.Listeners, &lb.Listener{Socket: f.ID.Socket(), Frontends: []lb.FrontendID{f.ID}})
	}
	return config
}

func splitNetwork(port string) (network, address string) {
	if address, isUDP := strings.CutSuffix(port, "/udp"); isUDP {
		return "udp", address
	}
	return "tcp", port
}

func response(status string) []byte {
	return []byte("HTTP/1.1 " + status + "\r\nContent-Length: 0\r\n\r\n")
}

func (h *proxyHost) serveTCP(address, status string) {
	h.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		h.Errorf("a daemon cannot start: %v", err)
		return
	}
	h.serveOn(l, status)
}

func (h *proxyHost) serveOn(l net.Listener, status string) {
	h.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			// A connection may never send its request: the rules can return just after its handshake.
			go func() {
				defer conn.Close()
				_, _ = http.ReadRequest(bufio.NewReader(conn))
				_, _ = conn.Write(response(status))
			}()
		}
	}()
}

func (h *proxyHost) serveUDP(address, status string) {
	conn, err := net.ListenPacket("udp", address)
	check(h.T, err)
	h.Cleanup(func() { conn.Close() })
	go func() {
		for {
			_, client, err := conn.ReadFrom(make([]byte, 100))
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(response(status), client)
		}
	}()
}

// exchange sends a request, and returns the status of the response or describes the error.
func exchange(conn net.Conn) string {
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"); err != nil {
		return describeError(err)
	}
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return describeError(err)
	}
	defer answer.Body.Close()
	_, _ = io.Copy(io.Discard, answer.Body)
	return answer.Status
}

func describeError(err error) string {
	// The kernel returns EPERM to a local sender whose datagram a rule rejects.
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.EPERM) {
		return refused
	}
	return err.Error()
}

// mismatches sends a request to each port, both from the client and from the host itself.
func (h *proxyHost) mismatches(want map[string]string) error {
	dialer := net.Dialer{Timeout: 10 * time.Second}
	dialers := map[string]func(network, address string) (net.Conn, error){
		"host": dialer.Dial,
		"client": func(network, address string) (net.Conn, error) {
			return h.client.Dial(h.Context(), dialer, network, address)
		},
	}

	var errs []error
	for port, result := range want {
		for from, dial := range dialers {
			var got string
			conn, err := dial(splitNetwork(port))
			if err != nil {
				got = describeError(err)
			} else {
				got = exchange(conn)
				conn.Close()
			}
			if got != result {
				errs = append(errs, fmt.Errorf("%s from the %s: got %q, want %q", port, from, got, result))
			}
		}
	}
	return errors.Join(errs...)
}

func (h *proxyHost) expect(want map[string]string) {
	h.Helper()
	if err := h.mismatches(want); err != nil {
		h.Fatal(err)
	}
}
