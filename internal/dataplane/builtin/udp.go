package builtin

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// DefaultFlowIdleTimeout is the idle timeout of UDP flows whose frontend sets none.
	DefaultIdleFlow = time.Minute
	// DefaultMaxFlows is the default limit on UDP flows. Each flow uses a file descriptor.
	DefaultMaxFlows = 1 << 16
	// datagramSize is large enough for any UDP datagram.
	datagramSize = 1 << 16
	// receiveBuffer is the requested receive buffer size of each UDP listener.
	receiveBuffer = 4 << 20
)

// UDP-specific reasons for dropping a datagram, used as metric label values.
const (
	noRoom  = "flow_limit"
	notSent = "send_failed"
)

// udpSocket is the socket of a UDP listener and its flows. The socket stays open while it has
// flows, because their replies are sent from it.
type datagrams struct {
	l    *listener
	conn *net.UDPConn
	max  int

	mu    sync.Mutex
	flows map[netip.AddrPort]*flow
	// live counts the flows that may still send replies from this socket.
	live   int
	ending bool // the listener was removed, and the last flow closes the socket
	closed bool
	// paused asks the receive goroutine to stop reading, and idle confirms that it has stopped. Both
	// are signaled through cond.
	paused, idle bool
	// stopped is true once a new process has taken over reading from the socket.
	stopped bool
	woken   *sync.Cond
}

func (d *Dataplane) newDatagrams(l *listener, conn *net.UDPConn) *datagrams {
	conn.SetReadBuffer(receiveBuffer) // Best effort: a smaller buffer also works.
	u := &datagrams{l: l, conn: conn, max: max(d.o.MaxFlows/perListener, 1), flows: map[netip.AddrPort]*flow{}, paused: d.inheriting}
	u.woken = sync.NewCond(&u.mu)
	d.metrics.listeners.Inc()
	d.running.Add(1)
	go d.receive(u)
	return u
}

// drain arranges for the socket to be closed when its last flow ends.
func (u *datagrams) end() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ending = true
	u.closeIfOver()
}

// reuse cancels a drain and attaches the socket to l. It returns false if the socket is already
// closed.
func (u *datagrams) revive(l *listener) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return false
	}
	u.ending, u.l = false, l
	return true
}

func (u *datagrams) over() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.closed
}

// closeIfDrained closes a draining socket that has no flows. The caller must hold u.mu.
func (u *datagrams) closeIfOver() {
	if u.ending && u.live == 0 && !u.closed {
		u.closed = true
		u.conn.Close()
		u.woken.Broadcast()
	}
}

// flowEnded records that a flow will send no more replies.
func (u *datagrams) ended() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.live--
	u.closeIfOver()
}

func (u *datagrams) all() []*flow {
	u.mu.Lock()
	defer u.mu.Unlock()
	out := make([]*flow, 0, len(u.flows))
	for _, f := range u.flows {
		out = append(out, f)
	}
	return out
}

// pause stops reading and waits until no datagram is being forwarded. The kernel queues further
// datagrams.
func (u *datagrams) pause() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.paused = true
	u.conn.SetReadDeadline(time.Unix(1, 0))
	for !u.idle && !u.closed {
		u.woken.Wait()
	}
}

// resume undoes pause.
func (u *datagrams) resume() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.paused {
		u.paused = false
		u.conn.SetReadDeadline(time.Time{})
		u.woken.Broadcast()
	}
}

// stop permanently stops reading datagrams. Replies are still sent. The socket must be paused.
func (u *datagrams) stop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.stopped, u.paused = true, false
	u.woken.Broadcast()
}

// waitWhilePaused blocks while u is paused. It returns false if u was stopped.
func (u *datagrams) rest() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for u.paused {
		u.idle = true
		u.woken.Broadcast()
		u.woken.Wait()
	}
	u.idle = false
	return !u.stopped
}

// listener returns the listener that currently owns the socket.
func (u *datagrams) listener() *listener {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.l
}

// forget removes f, so that the client's next datagram starts a new flow.
func (u *datagrams) forget(f *flow) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.flows[f.client] == f {
		delete(u.flows, f.client)
	}
}

// receive reads client datagrams and forwards them in order.
func (d *Dataplane) receive(u *datagrams) {
	defer d.running.Done()
	defer d.metrics.listeners.Dec()
	buffer := make([]byte, datagramSize)
	out := newSender()
	pause := firstBackoff
	if !u.rest() {
		return
	}
	for {
		n, from, err := u.conn.ReadFromUDPAddrPort(buffer)
		switch {
		case err == nil:
			pause = firstBackoff
			d.forward(u, clientOf(from), buffer[:n], out)
			continue
		case errors.Is(err, net.ErrClosed):
			return
		case errors.Is(err, os.ErrDeadlineExceeded):
			if !u.rest() {
				return
			}
			continue
		}
		d.metrics.acceptErrors.Inc()
		d.failedAccept.Do(func() {
			d.log.Error("failed to receive UDP datagram; retrying", "socket", u.listener().socket.String(), "err", err)
		})
		time.Sleep(pause)
		pause = min(2*pause, lastBackoff)
	}
}

// forward sends a datagram on the client's flow, creating the flow if needed.
func (d *Dataplane) forward(u *datagrams, client netip.AddrPort, b []byte, out *sender) {
	u.mu.Lock()
	f, l := u.flows[client], u.l
	u.mu.Unlock()
	front := l.front.Load()
	// The send may fail with an ICMP error caused by an earlier datagram. If so, retry on another
	// target.
	for range d.o.ConnectAttempts {
		if f != nil && !d.stays(f, front) {
			f.cut()
			f = nil
		}
		if f == nil {
			if f = d.begin(u, client, front); f == nil {
				return
			}
		}
		err := out.send(f, b)
		switch {
		case err == nil:
			f.active.Store(moment())
			return
		case errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.EMSGSIZE), scarce(err):
			d.metrics.drop(f.front.id.Tenant, notSent)
			return
		}
		d.fail(f, err)
		f = nil
	}
	if front != nil {
		d.metrics.drop(front.id.Tenant, notSent)
	}
}

// newFlow creates and starts a flow for client. It returns nil if the datagram must be dropped.
func (d *Dataplane) begin(u *datagrams, client netip.AddrPort, front *frontend) *flow {
	if front == nil {
		return nil
	}
	f := &flow{client: client, in: u}
	f.inFront.of, f.inMember.of = f, f
	for f.front = front; !f.front.admit(&f.inFront); {
		next := u.listener().front.Load()
		if next == f.front || next == nil {
			return nil
		}
		f.front = next
	}
	f.config = f.front.config.Load()
	because := ""
	switch {
	case !f.config.allows(client.Addr()):
		because = notAllowed
	case !d.room(u, f.front.id.Tenant):
		because = noRoom
	default:
		f.member = d.connect(f, client, f.config.pool)
	}
	if f.member == nil {
		if because != "" {
			d.metrics.drop(f.front.id.Tenant, because)
		}
		f.front.dismiss(&f.inFront)
		return nil
	}
	f.front.metrics.accepted.Inc()
	f.active.Store(moment())
	d.start(f)
	return f
}

// startFlow registers f and starts relaying its replies.
func (d *Dataplane) start(f *flow) {
	f.in.mu.Lock()
	f.in.flows[f.client] = f
	f.in.live++
	f.in.mu.Unlock()
	d.flows.Add(1)
	d.flowsOf(f.front.id.Tenant).add(f)
	f.front.metrics.flows.Inc()
	d.running.Add(1)
	go d.answer(f)
}

// sender writes datagrams without blocking, so that a slow target cannot delay other flows.
type sender struct {
	b     []byte
	err   error
	write func(fd uintptr) bool
}

func newSender() *sender {
	s := &sender{}
	s.write = func(fd uintptr) bool {
		for {
			if _, s.err = syscall.Write(int(fd), s.b); s.err != syscall.EINTR {
				return true
			}
		}
	}
	return s
}

func (s *sender) send(f *flow, b []byte) error {
	s.b = b
	if err := f.raw.Write(s.write); err != nil {
		return err
	}
	return s.err
}
