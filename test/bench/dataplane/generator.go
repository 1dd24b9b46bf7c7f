package main

import (
	"bytes"
	"fmt"
	"net/netip"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// loadParams configures one run of the load generator.
type loadParams struct {
	// Targets are the addresses to connect to, round-robin: the load balancer's address, or the
	// addresses of both backends when measuring without a load balancer.
	Targets []netip.AddrPort
	Path    string
	// Reconnect opens a connection for each request.
	Reconnect bool
	// Connections is the number of concurrent connections per thread.
	Connections int
	Duration    time.Duration
	// CPUs lists the CPUs to use, with one thread pinned to each.
	CPUs []int
}

// loadResult is the result of one run of the load generator.
type loadResult struct {
	Requests, Bytes int
	Seconds         float64
	P50, P99        time.Duration
	Failed          int
	// Failure is the error of the first failed request.
	Failure string
}

// generatorOps returns the operations of the HTTP load generator, which runs one epoll loop per
// CPU. Unlike wrk, it supports sub-second runs and multiple addresses, and includes the TCP
// handshake in the latency.
func generatorOps() ops {
	debug.SetGCPercent(-1) // Collect garbage only between measurements.
	return ops{"load": op(func(p loadParams) (loadResult, error) {
		runtime.GC()
		loops := make([]*loop, len(p.CPUs))
		errs := make(chan error)
		start := make(chan time.Time)
		for i := range loops {
			loops[i] = &loop{loadParams: p, nextTarget: i}
			go func() { errs <- loops[i].run(p.CPUs[i], start, errs) }()
		}
		for range loops {
			if err := <-errs; err != nil { // Wait for the warm-up to finish.
				return loadResult{}, err
			}
		}
		began := time.Now()
		for range loops {
			start <- began
		}
		for range loops {
			if err := <-errs; err != nil {
				return loadResult{}, err
			}
		}
		return sum(loops, p.Duration), nil
	})}
}

type loop struct {
	loadParams
	nextTarget int
	poll       int
	conns      []*clientConn
	request    []byte
	buf        [256 << 10]byte
	// from and until delimit the measurement. They are zero during the warm-up.
	from, until time.Time

	requests, bytes, failed int
	failure                 string
	// latency is a histogram with one bucket per microsecond. The last bucket also counts all slower
	// requests.
	latency [200_001]uint32
}

type clientConn struct {
	// index is the position in loop.conns. It identifies the connection in epoll events.
	index  int32
	fd     int
	began  time.Time
	sent   bool
	got    int
	expect int // response length, or 0 if not yet known
	warm   bool
}

func (l *loop) run(cpu int, start <-chan time.Time, warm chan<- error) error {
	runtime.LockOSThread() // Never unlocked, so that the runtime does not reuse the pinned thread.
	pin(cpu)
	l.request = fmt.Appendf(nil, "GET %s HTTP/1.1\r\nHost: bench\r\n\r\n", l.Path)
	var err error
	if l.poll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return err
	}
	defer unix.Close(l.poll)
	defer l.closeAll()
	for i := range l.Connections {
		c := &clientConn{index: int32(i)}
		l.conns = append(l.conns, c)
		if err := l.open(c); err != nil {
			return err
		}
	}
	// Warm up until every connection has received a response.
	if err := l.pollUntil(func(time.Time) bool {
		return !slices.ContainsFunc(l.conns, func(c *clientConn) bool { return !c.warm })
	}); err != nil {
		return err
	}
	warm <- nil
	began := <-start
	l.requests, l.bytes, l.failed, l.latency = 0, 0, 0, [200_001]uint32{}
	l.from, l.until = began, began.Add(l.Duration)
	return l.pollUntil(func(now time.Time) bool { return now.After(l.until) })
}

// progressTimeout is how long a measurement may make no progress before it fails.
const progressTimeout = 10 * time.Second

func (l *loop) pollUntil(done func(time.Time) bool) error {
	var events [128]unix.EpollEvent
	last := time.Now()
	for now := last; !done(now); now = time.Now() {
		n, err := unix.EpollWait(l.poll, events[:], 50)
		if err == unix.EINTR {
			continue
		} else if err != nil {
			return err
		}
		if n > 0 {
			last = now
		} else if now.Sub(last) > progressTimeout {
			return fmt.Errorf("no response from %v for %s; first failure: %q", l.Targets, progressTimeout, l.failure)
		}
		for _, e := range events[:n] {
			if err := l.advance(l.conns[e.Pad], e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *loop) open(c *clientConn) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	target := l.Targets[l.nextTarget%len(l.Targets)]
	l.nextTarget++
	*c = clientConn{index: c.index, fd: fd, warm: c.warm, began: time.Now()}
	if err := unix.Connect(fd, sockaddr(target)); err != nil && err != unix.EINPROGRESS {
		return fmt.Errorf("connecting to %s: %w", target, err)
	}
	return unix.EpollCtl(l.poll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: connEvents, Fd: int32(fd), Pad: c.index})
}

// advance reads and writes on a connection until it would block. Connection errors are counted as
// failed requests. It returns an error only if it cannot open a new connection.
func (l *loop) advance(c *clientConn, e unix.EpollEvent) error {
	if int32(c.fd) != e.Fd {
		return nil // The event is for a socket that has since been closed.
	}
	if !c.sent {
		if e.Events&unix.EPOLLOUT == 0 && e.Events&(unix.EPOLLERR|unix.EPOLLHUP) == 0 {
			return nil
		}
		if err := l.send(c); err != nil {
			return l.fail(c, err)
		}
	}
	for {
		n, err := unix.Read(c.fd, l.buf[:])
		switch {
		case err == unix.EAGAIN:
			return nil
		case err != nil:
			return l.fail(c, err)
		case n == 0:
			return l.fail(c, fmt.Errorf("connection closed after %d bytes of the response", c.got))
		}
		if c.expect == 0 {
			c.expect = responseLength(l.buf[:n])
			if c.expect == 0 {
				return l.fail(c, fmt.Errorf("unexpected response: %.40q", l.buf[:n]))
			}
		}
		c.got += n
		if !l.until.IsZero() && l.Path == bigPath {
			l.bytes += n
		}
		if c.got < c.expect {
			continue
		}
		now := time.Now()
		c.warm = true
		if !now.After(l.until) && !c.began.Before(l.from) {
			l.requests++
			l.latency[min(int(now.Sub(c.began)/time.Microsecond), len(l.latency)-1)]++
		}
		if l.Reconnect {
			unix.Close(c.fd)
			return l.open(c)
		}
		c.began = now
		if err := l.send(c); err != nil {
			return l.fail(c, err)
		}
	}
}

func (l *loop) send(c *clientConn) error {
	c.sent, c.got, c.expect = true, 0, 0
	_, err := unix.Write(c.fd, l.request)
	return err
}

// responseLength returns the length of the response that starts with head, or 0 if head matches no
// known response.
func responseLength(head []byte) int {
	for _, r := range [][]byte{smallResponse, closeResponse} {
		if bytes.HasPrefix(r, head[:min(len(head), len(r))]) {
			return len(r)
		}
	}
	if len(head) >= len(bigHead) && bytes.HasPrefix(head, bigHead) {
		return len(bigHead) + bigSize
	}
	return 0
}

func (l *loop) fail(c *clientConn, err error) error {
	l.failed++
	if l.failure == "" {
		l.failure = err.Error()
	}
	unix.Close(c.fd)
	return l.open(c)
}

// closeAll resets all connections so that they do not affect the next run.
func (l *loop) closeAll() {
	for _, c := range l.conns {
		unix.SetsockoptLinger(c.fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		unix.Close(c.fd)
	}
}

func sum(loops []*loop, d time.Duration) loadResult {
	r := loadResult{Seconds: d.Seconds()}
	latency := make([]uint32, len(loops[0].latency))
	for _, l := range loops {
		r.Requests += l.requests
		r.Bytes += l.bytes
		r.Failed += l.failed
		if r.Failure == "" {
			r.Failure = l.failure
		}
		for i, n := range l.latency {
			latency[i] += n
		}
	}
	at := func(q float64) time.Duration {
		left := int(q * float64(r.Requests))
		for i, n := range latency {
			left -= int(n)
			if left < 0 {
				return time.Duration(i) * time.Microsecond
			}
		}
		return 0
	}
	r.P50, r.P99 = at(0.5), at(0.99)
	return r
}
