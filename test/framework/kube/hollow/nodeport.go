package hollow

import (
	"errors"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/proxy"
)

// nodePort simulates one node port of a Service: a listening socket and the endpoints it forwards
// to.
type nodePort struct {
	number uint16
	socket interface {
		serve(*nodePort)
		Close() error
	}
	pods podFinder

	mu       sync.Mutex
	backends []proxy.Endpoint // never empty, never changed in place
	affinity time.Duration
	sticky   map[netip.Addr]affinityEntry
}

// affinityEntry records a client's endpoint for session affinity. As in kube-proxy, each new
// connection resets the timeout.
type affinityEntry struct {
	endpoint string
	last     time.Time
}

func openNodePort(protocol v1.Protocol, at netip.AddrPort, pods podFinder) (*nodePort, error) {
	n := &nodePort{number: at.Port(), pods: pods, sticky: map[netip.Addr]affinityEntry{}}
	if protocol == v1.ProtocolUDP {
		c, err := net.ListenUDP(network("udp", at.Addr()), net.UDPAddrFromAddrPort(at))
		n.socket = &udpSocket{UDPConn: c, flows: map[netip.AddrPort]udpFlow{}}
		return n, err
	}
	l, err := net.ListenTCP(network("tcp", at.Addr()), net.TCPAddrFromAddrPort(at))
	n.socket = tcpSocket{l}
	return n, err
}

// network returns the net package's name for a protocol in a's IP family, such as "tcp4".
func network(protocol string, a netip.Addr) string {
	if a.Is4() {
		return protocol + "4"
	}
	return protocol + "6"
}

// setBackends sets the endpoints and the session affinity timeout for new connections.
func (n *nodePort) setBackends(backends []proxy.Endpoint, affinity time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.backends, n.affinity = backends, affinity
	if affinity == 0 {
		clear(n.sticky)
	}
}

// serve forwards traffic until the port is closed.
func (n *nodePort) serve() { n.socket.serve(n) }

type tcpSocket struct{ *net.TCPListener }

func (s tcpSocket) serve(n *nodePort) {
	for {
		c, err := s.AcceptTCP()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			// The process has probably run out of file descriptors. Back off.
			time.Sleep(10 * time.Millisecond)
			continue
		}
		client := c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
		to := n.choose(client, time.Now())
		if p := n.pods.podByIP(to.IP()); p == nil || !p.offer(c, to.Port()) {
			reset(c)
		}
	}
}

// Close refuses new connections, waits until serve has accepted the established ones, and closes
// the listener. Closing it at once would reset the connections in its accept queue, which a real
// node port does not have.
func (s tcpSocket) Close() error {
	raw, err := s.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) {
		// Binding the listener to a nonexistent interface makes the kernel refuse new connections.
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BINDTOIFINDEX, math.MaxInt32)
		for i := 0; err == nil && i < 1000; i++ {
			time.Sleep(time.Millisecond) // also lets handshakes in progress finish
			var info *unix.TCPInfo
			info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			if err == nil && info.Unacked == 0 { // For a listening socket, Unacked is the length of the accept queue.
				return
			}
		}
	})
	return errors.Join(controlErr, err, s.TCPListener.Close())
}

// choose returns the client's previous endpoint if session affinity applies, and otherwise a random
// one, as kube-proxy does.
func (n *nodePort) choose(client netip.Addr, now time.Time) proxy.Endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.affinity == 0 {
		return n.backends[rand.IntN(len(n.backends))]
	}
	if choice, ok := n.sticky[client]; ok && now.Sub(choice.last) < n.affinity {
		for _, e := range n.backends {
			if e.String() == choice.endpoint {
				n.sticky[client] = affinityEntry{choice.endpoint, now}
				return e
			}
		}
	}
	e := n.backends[rand.IntN(len(n.backends))]
	n.sticky[client] = affinityEntry{e.String(), now}
	return e
}

// close stops listening. Connections already passed to Pods stay open.
func (n *nodePort) close() { _ = n.socket.Close() }

// reset closes a connection with a TCP RST.
func reset(c *net.TCPConn) {
	_ = c.SetLinger(0)
	_ = c.Close()
}
