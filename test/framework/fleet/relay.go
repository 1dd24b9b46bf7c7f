package fleet

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"k8s.io/client-go/tools/clientcmd"
)

// dialTimeout limits how long a relay waits to connect to its destination.
const dialTimeout = 5 * time.Second

// Relay is a TCP forwarder that can simulate a network partition. It closes a connection if the
// destination is unreachable or either side closes. While it is paused, it forwards and closes
// nothing, as if all packets were lost, and it delivers the pending data when it resumes. It is
// safe for concurrent use.
type Relay struct {
	listener net.Listener
	to       netip.AddrPort

	mu     sync.Mutex
	closed bool
	open   chan struct{} // Receiving blocks while the relay is paused.
	conns  map[net.Conn]struct{}
	wg     sync.WaitGroup
}

// NewRelay forwards the connections accepted by l to the given address. Close also closes l.
func NewRelay(l net.Listener, to netip.AddrPort) *Relay {
	r := &Relay{listener: l, to: to, open: make(chan struct{}), conns: map[net.Conn]struct{}{}}
	close(r.open)
	r.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			r.wg.Go(func() { r.forward(c) })
		}
	})
	return r
}

// PauseTraffic blocks all traffic until ResumeTraffic is called.
func (r *Relay) PauseTraffic() {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.open:
		if !r.closed {
			r.open = make(chan struct{})
		}
	default: // already paused
	}
}

// ResumeTraffic lets traffic flow again after PauseTraffic.
func (r *Relay) ResumeTraffic() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resumeLocked()
}

// resumeLocked implements ResumeTraffic. The caller must hold r.mu.
func (r *Relay) resumeLocked() {
	select {
	case <-r.open:
	default:
		close(r.open)
	}
}

// Kubeconfig copies the kubeconfig at source to path and points the copy to this relay.
func (r *Relay) Kubeconfig(source, path string) error {
	c, err := clientcmd.LoadFromFile(source)
	if err != nil {
		return fmt.Errorf("reading kubeconfig %s: %w", source, err)
	}
	for _, cluster := range c.Clusters {
		cluster.Server = "https://" + r.listener.Addr().String()
		cluster.TLSServerName = r.to.Addr().String()
	}
	if err := clientcmd.WriteToFile(*c, path); err != nil {
		return fmt.Errorf("writing kubeconfig %s: %w", path, err)
	}
	return nil
}

// Close stops the relay and closes all of its connections.
func (r *Relay) Close() {
	_ = r.listener.Close()
	r.mu.Lock()
	r.closed = true
	r.resumeLocked()
	for c := range r.conns {
		_ = c.Close()
	}
	r.mu.Unlock()
	r.wg.Wait()
}

func (r *Relay) forward(c net.Conn) {
	defer r.closeConn(c)
	if !r.track(c) {
		return
	}
	<-r.gate()
	d, err := net.DialTimeout("tcp", r.to.String(), dialTimeout)
	if err != nil {
		return
	}
	defer r.closeConn(d)
	if !r.track(d) {
		return
	}
	ended := make(chan struct{}, 2)
	for _, pair := range [][2]net.Conn{{c, d}, {d, c}} {
		r.wg.Go(func() {
			_, _ = io.Copy(pausableConn{pair[0], r}, pair[1]) // An error ends the connection just as EOF does.
			ended <- struct{}{}
		})
	}
	<-ended
	<-r.gate()
}

// pausableConn blocks writes while the relay is paused.
type pausableConn struct {
	net.Conn
	relay *Relay
}

func (g pausableConn) Write(b []byte) (int, error) {
	<-g.relay.gate()
	return g.Conn.Write(b)
}

func (r *Relay) gate() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open
}

// track registers a connection for Close. It returns false if the relay is already closed.
func (r *Relay) track(c net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.conns[c] = struct{}{}
	}
	return !r.closed
}

func (r *Relay) closeConn(c net.Conn) {
	_ = c.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c)
}
