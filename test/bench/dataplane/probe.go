package main

import (
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// monotonic returns CLOCK_MONOTONIC in nanoseconds. Its values are comparable across processes.
func monotonic() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		fatal(err)
	}
	return t.Nano()
}

// probeInterval is the pause between probes, which leaves CPU time for the data plane.
const probeInterval = 100 * time.Microsecond

// Probes that must succeed use longProbeTimeout, which allows for a busy machine. Probes that may
// be refused use shortProbeTimeout and are repeated after a timeout, because a SYN can be lost when
// it reaches a listener that is closing.
const (
	longProbeTimeout  = time.Second
	shortProbeTimeout = 10 * time.Millisecond
)

var errProbeTimeout = errors.New("probe timed out")

// watchParams describes how test connections can tell that a configuration change has taken effect.
type watchParams struct {
	From   netip.Addr
	To     netip.AddrPort
	Target netip.Addr
	// Ports are client ports whose connections the load balancer hashes to Target. Want is true if
	// connections from these ports should reach Target after the configuration change. If Ports is
	// empty, Want says whether the address To should respond at all.
	Ports []uint16
	Want  bool
}

// watchResult records when a change took effect.
type watchResult struct {
	// Last is the start time of the last connection that saw the old configuration. First is the end
	// time of the first connection that saw the new one.
	Last, First int64
	// Relapses counts the connections that saw the old configuration after an earlier connection had
	// seen the new one.
	Relapses int
}

type flowsParams struct {
	From   netip.Addr
	To     netip.AddrPort
	Target netip.Addr
	Count  int
}

// probeOps returns the commands of the probe client, which opens test connections to detect when a
// configuration change takes effect.
func probeOps() ops {
	p := &prober{}
	return ops{
		"flows": op(p.findPorts),
		"watch": op(p.watch),
		"await": op(p.await),
	}
}

type prober struct {
	result chan watchResult
	failed chan error
	// These fields choose the source port of the next test connection. The field used is an index
	// into watchParams.Ports. If that list is empty, the port is derived from the counter next.
	next uint16
	used int
}

// findPorts returns client ports whose connections reach the given target.
func (p *prober) findPorts(f flowsParams) ([]uint16, error) {
	var out []uint16
	for port := uint16(20000); port < 60000 && len(out) < f.Count; port++ {
		identity, err := identifyTarget(netip.AddrPortFrom(f.From, port), f.To, longProbeTimeout)
		if err != nil {
			return nil, fmt.Errorf("connecting from port %d: %w", port, err)
		}
		if identity == f.Target {
			out = append(out, port)
		}
	}
	if len(out) < f.Count {
		return nil, fmt.Errorf("found %d client ports that reach target %s, want %d", len(out), f.Target, f.Count)
	}
	return out, nil
}

// watch starts opening test connections in the background to detect a configuration change. It
// fails if the change has already taken effect.
func (p *prober) watch(w watchParams) (empty, error) {
	p.used = 0
	before, err := p.probe(w)
	for deadline := time.Now().Add(progressTimeout); errors.Is(err, errProbeTimeout) && time.Now().Before(deadline); {
		before, err = p.probe(w)
	}
	if err != nil {
		return empty{}, err
	}
	if before == w.Want {
		return empty{}, errors.New("the probe saw the expected state before the change was applied")
	}
	p.result, p.failed = make(chan watchResult, 1), make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if r, err := p.probeUntilChanged(w); err != nil {
			p.failed <- err
		} else {
			p.result <- r
		}
	}()
	return empty{}, nil
}

func (p *prober) probeUntilChanged(w watchParams) (watchResult, error) {
	r := watchResult{}
	for deadline := time.Now().Add(progressTimeout); time.Now().Before(deadline); pause(probeInterval) {
		began := monotonic()
		got, err := p.probe(w)
		switch {
		case errors.Is(err, errProbeTimeout):
		case err != nil:
			return r, err
		case got != w.Want:
			r.Last = began
		default:
			r.First = monotonic()
			return r, p.countRelapses(w, &r.Relapses)
		}
	}
	return r, fmt.Errorf("the change did not take effect within %s", progressTimeout)
}

// countRelapses counts the connections that still see the old configuration after a change took
// effect. It does not reuse client ports, because conntrack may still map them to their old target.
func (p *prober) countRelapses(w watchParams, n *int) error {
	for range 32 {
		if len(w.Ports) > 0 && p.used >= len(w.Ports) {
			return nil
		}
		got, err := p.probe(w)
		if errors.Is(err, errProbeTimeout) {
			continue
		} else if err != nil {
			return err
		}
		if got != w.Want {
			*n++
		}
	}
	return nil
}

func (p *prober) await(empty) (watchResult, error) {
	select {
	case r := <-p.result:
		return r, nil
	case err := <-p.failed:
		return watchResult{}, err
	}
}

// probe opens one connection and reports whether it reached w.Target. If w.Ports is empty, reaching
// any target counts.
func (p *prober) probe(w watchParams) (bool, error) {
	if len(w.Ports) == 0 {
		// Use a new source port for each probe to avoid old conntrack entries.
		p.next = (p.next + 1) % 40000
		_, err := identifyTarget(netip.AddrPortFrom(w.From, 20000+p.next), w.To, shortProbeTimeout)
		return err == nil, onlyTimeout(err)
	}
	port := w.Ports[p.used%len(w.Ports)]
	p.used++
	identity, err := identifyTarget(netip.AddrPortFrom(w.From, port), w.To, longProbeTimeout)
	if err != nil {
		return false, fmt.Errorf("a connection failed during the change: %v", err)
	}
	return identity == w.Target, nil
}

func onlyTimeout(err error) error {
	if errors.Is(err, errProbeTimeout) {
		return err
	}
	return nil
}

// identifyTarget opens and resets a connection, and returns the address of the target that it
// reached.
func identifyTarget(from, to netip.AddrPort, wait time.Duration) (netip.Addr, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return netip.Addr{}, err
	}
	defer unix.Close(fd)
	return connectAndIdentify(fd, from, to, wait)
}

// connectAndIdentify connects the socket fd and returns the address of the target that it reached.
func connectAndIdentify(fd int, from, to netip.AddrPort, wait time.Duration) (netip.Addr, error) {
	if err := errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
		unix.Bind(fd, sockaddr(from)),
	); err != nil {
		return netip.Addr{}, fmt.Errorf("binding to %s: %w", from, err)
	}
	if err := unix.Connect(fd, sockaddr(to)); err != nil && err != unix.EINPROGRESS {
		return netip.Addr{}, err
	}
	poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for deadline := time.Now().Add(wait); ; {
		left := time.Until(deadline)
		if left <= 0 {
			return netip.Addr{}, fmt.Errorf("%s: %w", to, errProbeTimeout)
		}
		n, err := unix.Poll(poll, int(left/time.Millisecond)+1)
		if err == unix.EINTR || n == 0 {
			continue
		} else if err != nil {
			return netip.Addr{}, err
		}
		break
	}
	var a [4]byte
	n, err := unix.Read(fd, a[:])
	if err != nil {
		return netip.Addr{}, err
	}
	if n != len(a) {
		return netip.Addr{}, fmt.Errorf("%s closed the connection", to)
	}
	return netip.AddrFrom4(a), nil
}

// pause sleeps with nanosleep, which has less jitter than Go's timers.
func pause(d time.Duration) {
	t := unix.NsecToTimespec(int64(d))
	unix.Nanosleep(&t, nil)
}
