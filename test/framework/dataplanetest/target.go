package dataplanetest

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// Targets listen on these ports over IPv4 and IPv6.
const (
	// echoPort sends a greeting with the target's name and the client's address, then echoes lines.
	// Over UDP, every reply includes the greeting.
	echoPort = 7000
	// otherPort behaves like echoPort.
	otherPort = 7001
	// canaryPort behaves like echoPort, but appends "-canary" to the target's name.
	canaryPort = 7003
	// proxyProtocolPort behaves like echoPort over TCP, but requires a PROXY header and reports the
	// client address from it.
	proxyProtocolPort = 7002
	// webPort serves the traffic generator's HTTP protocol.
	webPort = 8080
	// healthPort serves HTTP health checks.
	healthPort = 8081
)

// Clients can send these commands to a target. All other lines are echoed.
const (
	// upload makes the target read until EOF and reply with the size and checksum.
	upload = "upload\n"
	// download makes the target send downloadSize bytes and their checksum, then close the
	// connection.
	download = "download\n"
	// closeWrite makes the target close its sending side and keep reading.
	closeWrite = "close-write\n"

	downloadSize = 32 << 20
)

// targetHost is a network namespace that runs the test servers of one target.
type targetHost struct {
	w    *testEnv
	name string
	ns   *netns.Namespace
	n    int

	// status is the HTTP status code returned to health checks.
	status atomic.Int32
	// malformed counts connections that lacked a required PROXY header. received counts the bytes
	// read after closeWrite.
	malformed, received atomic.Int64
	// gate is locked while the servers hang.
	gate    sync.RWMutex
	hanging bool

	mu      sync.Mutex
	open    []io.Closer
	conns   map[net.Conn]struct{}
	running sync.WaitGroup
}

// addTarget creates target n in its own network namespace behind the proxy host, and starts its test servers.
// It does not configure the data plane: a scenario does that by listing m(n) in a service.
func (w *testEnv) addTarget(n int) *targetHost {
	w.Helper()
	m := &targetHost{w: w, name: fmt.Sprintf("m%d", n), n: n, conns: map[net.Conn]struct{}{}}
	m.status.Store(http.StatusOK)
	m.ns = w.net.Namespace(m.name)
	w.fabric.Link(m.name, m.ns, "eth0")
	w.fabric.AddToBridge("back", m.name)
	m.configureNetwork()
	w.must(w.net.Err())
	w.targets[n] = m
	m.run()
	w.Cleanup(func() {
		m.resume()
		m.stop()
	})
	return m
}

func (m *targetHost) configureNetwork() {
	m.ns.Address("eth0", targetAddress(m.n)+"/24", targetAddress6(m.n)+"/64")
	m.setGateway(m.w.hosts[0])
}

// setGateway points the target's default routes at load balancer host h.
func (m *targetHost) setGateway(h *host) {
	m.w.Helper()
	m.ns.Route("0.0.0.0/0", h.backAddress())
	m.ns.Route("::/0", fmt.Sprintf("fd03::%d", h.number))
	m.w.must(m.w.net.Err())
}

// run starts a test target's servers in the background: echo servers that state the target's name, one that
// requires the PROXY protocol, and HTTP servers for the traffic generator and for health checks. Scenarios
// call it again after stop, to simulate a recovery.
func (m *targetHost) run() {
	m.w.Helper()
	for port, name := range map[int]string{echoPort: m.name, otherPort: m.name, canaryPort: m.name + "-canary"} {
		m.serve(port, func(c net.Conn) { m.greet(c, name) })
		m.serveUDP(port, name)
	}
	m.serve(proxyProtocolPort, m.greetProxyProtocol)
	mux := http.NewServeMux()
	mux.HandleFunc("/", m.answer)
	mux.HandleFunc("/hold", m.hold)
	m.serveHTTP(webPort, mux)
	m.serveHTTP(healthPort, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		m.wait()
		w.WriteHeader(int(m.status.Load()))
	}))
}

// stop simulates a crash by closing the listeners and resetting open connections.
func (m *targetHost) stop() {
	m.mu.Lock()
	for _, c := range m.open {
		c.Close()
	}
	for c := range m.conns {
		if tcp, ok := c.(*net.TCPConn); ok {
			tcp.SetLinger(0)
		}
		c.Close()
	}
	m.open = nil
	m.mu.Unlock()
	m.running.Wait()
}

// hang makes the servers accept connections without responding until resume is called.
func (m *targetHost) hang() {
	m.gate.Lock()
	m.hanging = true
}

func (m *targetHost) resume() {
	if m.hanging {
		m.hanging = false
		m.gate.Unlock()
	}
}

func (m *targetHost) wait() {
	m.gate.RLock()
	defer m.gate.RUnlock()
}

// disconnect takes the target's interface down without closing connections. reconnect reverses
// this.
func (m *targetHost) disconnect() {
	m.w.Helper()
	m.ns.Down("eth0")
	m.w.must(m.w.net.Err())
}

func (m *targetHost) reconnect() {
	m.w.Helper()
	m.ns.Up("eth0")
	m.configureNetwork()
	m.w.must(m.w.net.Err())
}

// serve runs a TCP server of a test target in the background. It records the listener and each connection, so
// that stop can simulate a crash by resetting them.
func (m *targetHost) serve(port int, handle func(net.Conn)) {
	m.w.Helper()
	l, err := m.ns.Listen("tcp", fmt.Sprintf(":%d", port))
	m.w.must(err)
	m.mu.Lock()
	m.open = append(m.open, l)
	m.mu.Unlock()
	m.running.Go(func() {
		for {
			c, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				runtime.Gosched()
				continue
			}
			m.mu.Lock()
			m.conns[c] = struct{}{}
			m.mu.Unlock()
			m.running.Go(func() {
				defer func() {
					c.Close()
					m.mu.Lock()
					delete(m.conns, c)
					m.mu.Unlock()
				}()
				handle(c)
			})
		}
	})
}

func (m *targetHost) greet(c net.Conn, name string) {
	m.wait()
	fmt.Fprintf(c, "hello %s %s\n", name, c.RemoteAddr())
	m.echo(c, bufio.NewReader(c))
}

// greetProxyProtocol serves a connection to the test target's port that requires a PROXY header. Its greeting
// reports the header's version and client address, so that the client can verify them. A connection without a
// valid header is counted in malformed, which the scenario expects to stay zero.
func (m *targetHost) greetProxyProtocol(c net.Conn) {
	m.wait()
	in := bufio.NewReader(c)
	client, err := readHeader(in)
	if err != nil {
		m.malformed.Add(1)
		return
	}
	fmt.Fprintf(c, "hello %s %s\n", m.name, client)
	m.echo(c, in)
}

// echo is the test target's side of a TCP connection after the greeting. It returns each line, so that
// scenarios can tell whether the connection still works. Three lines are commands instead, which test large
// transfers and half-closes through the data plane, and then end the connection.
func (m *targetHost) echo(c net.Conn, in *bufio.Reader) {
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		m.wait()
		switch line {
		case upload:
			sum := sha256.New()
			n, err := io.Copy(sum, in)
			if err == nil {
				fmt.Fprintf(c, "%d %x\n", n, sum.Sum(nil))
			}
			return
		case download:
			sum := sha256.New()
			if _, err := io.CopyN(io.MultiWriter(c, sum), randomStream(), downloadSize); err == nil {
				fmt.Fprintf(c, "%x\n", sum.Sum(nil))
			}
			return
		case closeWrite:
			_ = c.(*net.TCPConn).CloseWrite()
			n, _ := io.Copy(io.Discard, in)
			m.received.Add(n)
			return
		}
		if _, err := io.WriteString(c, line); err != nil {
			return
		}
	}
}

// randomStream returns an endless pseudorandom stream, so that checksums detect repeated or
// reordered data.
func randomStream() io.Reader { return rand.NewChaCha8([32]byte{}) }

// serveUDP runs a test target's UDP echo server in the background. Each reply starts with name and the source
// address that the target saw, so that scenarios can tell where the data plane sent a flow, and whether it
// masqueraded the client.
func (m *targetHost) serveUDP(port int, name string) {
	m.w.Helper()
	for _, address := range []string{targetAddress(m.n), "[" + targetAddress6(m.n) + "]"} {
		c, err := m.ns.ListenPacket("udp", fmt.Sprintf("%s:%d", address, port))
		m.w.must(err)
		m.mu.Lock()
		m.open = append(m.open, c)
		m.mu.Unlock()
		m.running.Go(func() {
			buf := make([]byte, 2048)
			for {
				n, from, err := c.ReadFrom(buf)
				if errors.Is(err, net.ErrClosed) {
					return
				}
				if err != nil {
					continue
				}
				m.wait()
				_, _ = c.WriteTo(fmt.Appendf(nil, "hello %s %s %s", name, from, buf[:n]), from)
			}
		})
	}
}

// serveHTTP runs an HTTP server in a test target's network namespace, until stop simulates a crash.
func (m *targetHost) serveHTTP(port int, handler http.Handler) {
	m.w.Helper()
	l, err := m.ns.Listen("tcp", fmt.Sprintf(":%d", port))
	m.w.must(err)
	server := &http.Server{Handler: handler}
	m.mu.Lock()
	m.open = append(m.open, server)
	m.mu.Unlock()
	m.running.Go(func() { _ = server.Serve(l) })
}

func (m *targetHost) answer(w http.ResponseWriter, r *http.Request) {
	m.wait()
	_ = json.NewEncoder(w).Encode(traffic.Response{Identity: m.identity(), Client: r.RemoteAddr})
}

func (m *targetHost) identity() traffic.Identity {
	return traffic.Identity{Cluster: "targets", Namespace: string(shop), Pod: m.name, Node: m.name}
}

// hold serves the traffic generator's long-lived connections, which reveal whether a change of the data plane
// breaks open connections. It upgrades the request, states which target this is, and then echoes all bytes.
func (m *targetHost) hold(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "Upgrade")
	w.Header().Set("Upgrade", "echo")
	w.WriteHeader(http.StatusSwitchingProtocols)
	c, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	m.mu.Lock()
	m.conns[c] = struct{}{}
	m.mu.Unlock()
	defer func() {
		c.Close()
		m.mu.Lock()
		delete(m.conns, c)
		m.mu.Unlock()
	}()
	if json.NewEncoder(rw).Encode(traffic.Response{Identity: m.identity(), Client: r.RemoteAddr}) == nil && rw.Flush() == nil {
		_, _ = io.Copy(c, rw)
	}
}

var errHeader = errors.New("no PROXY header")

// readHeader parses a PROXY protocol header and returns its version and client address, such as "v1
// 10.1.0.2:4711". The address is "local" if the header names no client.
func readHeader(in *bufio.Reader) (string, error) {
	const signature = "\r\n\r\n\x00\r\nQUIT\n"
	start, err := in.Peek(6)
	if err != nil {
		return "", err
	}
	if string(start) == "PROXY " {
		line, err := in.ReadString('\n')
		if err != nil {
			return "", err
		}
		if len(line) > 107 || !strings.HasSuffix(line, "\r\n") {
			return "", errHeader
		}
		switch f := strings.Fields(line); {
		case len(f) >= 2 && f[1] == "UNKNOWN":
			return "v1 local", nil
		case len(f) == 6 && (f[1] == "TCP4" || f[1] == "TCP6"):
			return "v1 " + net.JoinHostPort(f[2], f[4]), nil
		}
		return "", errHeader
	}
	head := make([]byte, 16)
	if _, err := io.ReadFull(in, head); err != nil {
		return "", err
	}
	if string(head[:12]) != signature || head[12]>>4 != 2 {
		return "", errHeader
	}
	body := make([]byte, int(head[14])<<8|int(head[15]))
	if _, err := io.ReadFull(in, body); err != nil {
		return "", err
	}
	size := map[byte]int{0x11: 4, 0x21: 16}[head[13]]
	switch {
	case head[12]&0xf == 0:
		return "v2 local", nil
	case head[12]&0xf != 1 || size == 0 || len(body) < 2*size+4:
		return "", errHeader
	}
	port := int(body[2*size])<<8 | int(body[2*size+1])
	return "v2 " + net.JoinHostPort(net.IP(body[:size]).String(), fmt.Sprint(port)), nil
}
