package hollow

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// shutdownDelay is how long a terminating Pod keeps accepting connections, which gives nodes and
// load balancers time to remove its endpoint.
const shutdownDelay = 3 * time.Second

// maxDatagramEcho is the maximum number of payload bytes echoed in a UDP reply.
const maxDatagramEcho = 512

// pod is a running Pod: an HTTP and UDP echo server that receives its traffic from node ports.
type pod struct {
	key      types.NamespacedName
	uid      types.UID
	ips      []netip.Addr // IPv4 first
	node     *podNode
	identity Response
	// ports holds the declared container ports. If it is empty, the Pod listens on all ports.
	ports map[podPort]bool
	// preStop is the longest preStop sleep of the Pod's containers.
	preStop time.Duration

	conns    *handoff
	server   *http.Server
	hijacked *hijackedConns

	terminateOnce sync.Once
	killed        chan struct{} // closed by kill
	killOnce      sync.Once
	terminated    chan struct{} // closed when termination has finished
}

type podPort struct {
	protocol v1.Protocol
	number   int
}

func startPod(cluster string, obj *v1.Pod, ips []netip.Addr, node *podNode) *pod {
	p := &pod{
		key:        types.NamespacedName{Namespace: obj.Namespace, Name: obj.Name},
		uid:        obj.UID,
		ips:        ips,
		node:       node,
		identity:   Response{Cluster: cluster, Namespace: obj.Namespace, Pod: obj.Name, PodIP: ips[0].String(), Node: node.name},
		ports:      map[podPort]bool{},
		conns:      newHandoff(),
		hijacked:   newHijackedConns(),
		killed:     make(chan struct{}),
		terminated: make(chan struct{}),
	}
	for _, c := range obj.Spec.Containers {
		for _, port := range c.Ports {
			p.ports[podPort{cmp.Or(port.Protocol, v1.ProtocolTCP), int(port.ContainerPort)}] = true
		}
		if l := c.Lifecycle; l != nil && l.PreStop != nil && l.PreStop.Sleep != nil {
			p.preStop = max(p.preStop, time.Duration(l.PreStop.Sleep.Seconds)*time.Second)
		}
	}
	p.server = &http.Server{
		Handler:           newEcho(p.identity, p.hijacked),
		ReadHeaderTimeout: time.Minute,
		ErrorLog:          log.New(io.Discard, "", 0), // Client disconnects are expected.
	}
	go func() {
		// Serve returns only when the server is closed.
		_ = p.server.Serve(p.conns)
	}()
	return p
}

func (p *pod) listens(protocol v1.Protocol, port int) bool {
	return len(p.ports) == 0 || p.ports[podPort{protocol, port}]
}

// offer passes a connection to the Pod. It returns false if the Pod is not listening on the port,
// in which case the caller must close the connection.
func (p *pod) offer(c *net.TCPConn, port int) bool {
	if !p.listens(v1.ProtocolTCP, port) {
		return false
	}
	return p.conns.offer(&podConn{TCPConn: c, local: &net.TCPAddr{IP: p.ips[0].AsSlice(), Port: port}})
}

// reply returns the response to a datagram, or nil if the Pod is not listening on the port.
func (p *pod) reply(client netip.AddrPort, port int, datagram []byte) []byte {
	if !p.listens(v1.ProtocolUDP, port) || p.conns.isClosed() {
		return nil
	}
	a := p.identity
	a.Client, a.Port, a.Method, a.Path = client.String(), port, "UDP", string(datagram[:min(len(datagram), maxDatagramEcho)])
	b, err := json.Marshal(a)
	if err != nil {
		return nil
	}
	return b
}

// terminate starts a graceful shutdown in the background and calls done when it finishes. The Pod
// accepts connections for its preStop sleep plus shutdownDelay, then waits for open connections,
// and closes any that remain when the grace period expires. Only the first call has an effect.
func (p *pod) terminate(grace time.Duration, done func()) {
	p.terminateOnce.Do(func() {
		go func() {
			defer done()
			defer close(p.terminated)
			defer p.kill()
			ctx, cancel := context.WithTimeout(context.Background(), grace)
			defer cancel()
			listen := time.NewTimer(p.preStop + shutdownDelay)
			defer listen.Stop()
			select {
			case <-listen.C:
			case <-ctx.Done():
			case <-p.killed:
			}
			// Shutdown fails if the grace period expires. The deferred kill closes the remaining
			// connections.
			_ = p.server.Shutdown(ctx)
			select {
			case <-p.hijacked.drained():
			case <-ctx.Done():
			case <-p.killed:
			}
		}()
	})
}

// isTerminated reports whether graceful shutdown has finished.
func (p *pod) isTerminated() bool {
	select {
	case <-p.terminated:
		return true
	default:
		return false
	}
}

// kill closes the Pod's listener and connections immediately.
func (p *pod) kill() {
	p.killOnce.Do(func() {
		close(p.killed)
		_ = p.server.Close()
		p.hijacked.closeAll()
	})
}

// handoff is a simulated Pod's net.Listener. It yields connections that a node port has accepted.
type handoff struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newHandoff() *handoff {
	return &handoff{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (h *handoff) isClosed() bool {
	select {
	case <-h.closed:
		return true
	default:
		return false
	}
}

func (h *handoff) offer(c net.Conn) bool {
	if h.isClosed() {
		return false
	}
	select {
	case h.conns <- c:
		return true
	case <-h.closed:
		return false
	}
}

func (h *handoff) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

func (h *handoff) Close() error {
	h.once.Do(func() { close(h.closed) })
	return nil
}

func (h *handoff) Addr() net.Addr { return &net.TCPAddr{} }

// podConn reports the Pod's IP as its local address, as a connection does after kube-proxy's DNAT.
type podConn struct {
	*net.TCPConn
	local net.Addr
}

func (c *podConn) LocalAddr() net.Addr { return c.local }
