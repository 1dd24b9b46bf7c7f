package health

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

const (
	heartbeatInterval = time.Second
	// handshakePoll is far below the 200 ms after which Linux completes an answered handshake.
	handshakePoll = 25 * time.Millisecond
)

var errSilent = errors.New("connecting: no response to repeated attempts")

// handshake is a TCP connection attempt.
type handshake interface {
	// pending reports whether the attempt has had neither a response nor an error.
	pending() bool
	close()
}

// host is one target address of a tenant during a heartbeat.
type host struct {
	tenant   lb.TenantID
	probes   []*state
	attempts []handshake
}

// RunHeartbeats detects hosts that stop responding within 1.75 s, until ctx is done. It is for data
// planes that do not call Suspect.
//
// Every second, it starts a TCP handshake with each healthy address. The target's kernel answers
// even if its processes are overloaded. An address that ignores four attempts becomes Unhealthy.
func (c *Checker) RunHeartbeats(ctx context.Context) { c.runHeartbeats(ctx, startHandshake) }

// runHeartbeats implements RunHeartbeats, which sends a SYN to each healthy target every second to find dead
// machines between health checks. These heartbeats are unrelated to those between proxies. A silent target
// becomes Unhealthy at once if others of its tenant answer, and otherwise only gets an early check. Tests
// replace start.
func (c *Checker) runHeartbeats(ctx context.Context, start func(netip.AddrPort) handshake) {
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			dead, unreachable := findSilent(c.heartbeatHosts(), start)
			c.markSilent(dead)
			for _, h := range unreachable {
				c.Suspect(h.probes[0].Address)
			}
		}
	}
}

// heartbeatHosts returns the healthy target addresses to which RunHeartbeats sends a SYN every second, to
// detect a dead machine between checks. It leaves out checks whose timing the user has chosen, tenants with
// more addresses than their rate limit, ports behind a firewall, and ports that would log an error if a
// stalled proxy completed a connection without a TLS or PROXY header.
func (c *Checker) heartbeatHosts() []*host {
	c.mu.Lock()
	defer c.mu.Unlock()
	var hosts []*host
	byAddress := map[*address]*host{}
	for _, s := range c.probes {
		if s.Status != lb.Healthy || !s.Check.HasDefaultTiming() || s.Check.Kind == lb.CheckHTTPS || s.Check.ProxyProtocol != 0 ||
			s.budget.primary.probes > s.budget.limit || s.history.isFiltered() {
			continue
		}
		h := byAddress[s.address]
		if h == nil {
			h = &host{tenant: s.owner}
			byAddress[s.address], hosts = h, append(hosts, h)
		}
		h.probes = append(h.probes, s)
	}
	for _, h := range hosts {
		slices.SortFunc(h.probes, byPort)
	}
	return hosts
}

// findSilent sends up to four SYNs to each target host within 750 ms, and returns the hosts that answer none.
// They are dead if another host of their tenant responds, and the caller marks them Unhealthy at once.
// Otherwise they are only unreachable: the fault is probably closer to this proxy, so the health checks
// decide.
func findSilent(hosts []*host, start func(netip.AddrPort) handshake) (dead, unreachable []*host) {
	const ms = time.Millisecond
	reachable := map[lb.TenantID]bool{}
	for i, wait := range []time.Duration{100 * ms, 200 * ms, 200 * ms, 250 * ms} {
		if len(hosts) == 0 {
			break
		}
		for _, h := range hosts {
			s := h.probes[i%len(h.probes)] // One silent port does not mean that the host is down.
			h.attempts = append(h.attempts, start(netip.AddrPortFrom(s.Address, s.Check.Port)))
		}
		for ; wait > 0 && len(hosts) > 0; wait -= handshakePoll {
			time.Sleep(handshakePoll)
			hosts = slices.DeleteFunc(hosts, func(h *host) bool {
				responded := slices.ContainsFunc(h.attempts, func(a handshake) bool { return !a.pending() })
				if responded {
					reachable[h.tenant] = true
					h.close()
				}
				return responded
			})
		}
	}
	for _, h := range hosts {
		h.close()
		if reachable[h.tenant] {
			dead = append(dead, h)
		} else {
			unreachable = append(unreachable, h)
		}
	}
	return dead, unreachable
}

func (h *host) close() {
	for _, a := range h.attempts {
		a.close()
	}
}

// markSilent makes the healthy probes of hosts that ignored a heartbeat Unhealthy at once, without waiting for their
// checks to fail. It also starts frequent checks, so that a host that comes back soon gets traffic again.
func (c *Checker) markSilent(hosts []*host) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range hosts {
		for _, s := range h.probes {
			if s.removed || s.Status != lb.Healthy {
				continue
			}
			s.passed, s.Checked, s.Err = 0, now, errSilent
			c.setStatus(s, lb.Unhealthy, now)
			s.hint = hint{until: now.Add(hintWindow)} // Recover quickly from a brief interruption.
			c.expedite(s, now, now)
		}
	}
	c.dispatch(now, 0)
}

// socket is a handshake on a non-blocking file descriptor, or -1 if the attempt ended immediately.
// Unlike net.Dial, it needs no goroutine, and it has no deadline that could expire while this
// process is stalled.
type socket int

// startHandshake sends a SYN for a heartbeat, and does not wait for the answer. After an immediate error, the result
// is not pending, so that a local failure does not make the target look dead.
func startHandshake(to netip.AddrPort) handshake {
	fd, address, err := newSocket(to)
	if err != nil {
		return socket(-1)
	}
	// Delay the final ACK, so that the server normally sees no connection. The handshake works without this.
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 1)
	if err := unix.Connect(fd, address); !errors.Is(err, unix.EINPROGRESS) {
		socket(fd).close()
		return socket(-1)
	}
	return socket(fd)
}

func (s socket) pending() bool {
	info, err := unix.GetsockoptTCPInfo(int(s), unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.State == unix.BPF_TCP_SYN_SENT
}

func (s socket) close() { _ = unix.Close(int(s)) }
