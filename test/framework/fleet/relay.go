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
	all    sync.WaitGroup
}

// NewRelay forwards the connections accepted by l to the given address. Close also closes l.
func NewRelay(l net.Listener, to netip.AddrPort) *Relay {
	r := &Relay{listener: l, to: to, open: make(chan struct{}), conns: map[net.Conn]struct{}{}}
	close(r.open)
	r.all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			r.all.Go(func() { r.pass(c) })
		}
	})
	return r
}

// PauseTraffic blocks all traffic until ResumeTraffic is called.
func (r *Relay) Cut() {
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
func (r *Relay) Mend() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mend()
}

// resumeLocked implements ResumeTraffic. The caller must hold r.mu.
func (r *Relay) mend() {
	select {
	case <-r.open:
	default:
		close(r.open)
	}
}

// Kubeconfig copies the kubeconfig at source to path and points the copy to this relay.
func (r *Relay) Kubeconfig(of, path string) error {
	c, err := clientcmd.LoadFromFile(of)
	if err != nil {
		return fmt.Errorf("reading kubeconfig %s: %w", of, err)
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
	r.mend()
	for c := range r.conns {
		_ = c.Close()
	}
	r.mu.Unlock()
	r.all.Wait()
}

func (r *Relay) pass(c net.Conn) {
	defer r.forget(c)
	if !r.keep(c) {
		return
	}
	<-r.gate()
	d, err := net.DialTimeout("tcp", r.to.String(), dialTimeout)
	if err != nil {
		return
	}
	defer r.forget(d)
	if !r.keep(d) {
		return
	}
	ended := make(chan struct{}, 2)
	for _, way := range [][2]net.Conn{{c, d}, {d, c}} {
		r.all.Go(func() {
			_, _ = io.Copy(gated{way[0], r}, way[1]) // An error ends the connection just as EOF does.
			ended <- struct{}{}
		})
	}
	<-ended
	<-r.gate()
}

// pausableConn blocks writes while the relay is paused.
type gated struct {
	net.Conn
	relay *Relay
}

func (g gated) Write(b []byte) (int, error) {
	<-g.relay.gate()
	return g.Conn.Write(b)
}

func (r *Relay) gate() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open
}

// track registers a connection for Close. It returns false if the relay is already closed.
func (r *Relay) keep(c net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.conns[c] = struct{}{}
	}
	return !r.closed
}

func (r *Relay) forget(c net.Conn) {
	_ = c.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c)
}
