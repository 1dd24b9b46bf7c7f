package health

import (
	"errors"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// fallbackAttempts is the number of connections with which a check looks for an open node port.
	// They may go to the same port, because each one can reach another Pod.
	fallbackAttempts = 3
	// startupGrace is how long the node ports still decide for a Local Service after its health port
	// has opened again. Cilium answers 503 until it has read the EndpointSlices.
	startupGrace = 10 * time.Second
	// healthPortMemory is how long a Node is expected to open its health port again. It is limited
	// because a cluster can remove kube-proxy.
	healthPortMemory = 10 * time.Minute
)

// SetFallbacks replaces the fallbacks of a tenant's checks. They must not be modified afterwards.
//
// A probe with a fallback that cannot connect to its port passes if a node port accepts a
// connection. Otherwise, a refused connection shows that the Node is alive. That is enough, unless
// the Node should have accepted it: then it lacks its forwarding rules, as after a reboot.
func (c *Checker) SetFallbacks(id lb.TenantID, fallbacks lb.Fallbacks) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(fallbacks) == 0 {
		delete(c.fallbacks, id)
	} else {
		c.fallbacks[id] = fallbacks
	}
}

// checkResult is the outcome of a check and its fallback.
type checkResult struct {
	// err is the overall result. healthErr is the result of the health port alone.
	err, healthErr error
	// openPort is a node port that accepted a connection, or 0.
	openPort uint16
}

// portHistory holds what the earlier checks of a probe have found.
type portHistory struct {
	last checkResult
	// openPort is the most recent node port that accepted a connection.
	openPort uint16
	// answered is when the health port last passed. bridged is when the fallback last passed while
	// that port was unreachable.
	answered, bridged time.Time
	// passed is when the check last passed, with or without the fallback.
	passed time.Time
	// responded is when the health port last accepted or refused a connection.
	responded time.Time
	// checks rotates the choice of node ports and peers.
	checks int
}

// record remembers the result of a check, from which later checks decide whether and how to try the Node's node
// ports.
func (h *portHistory) record(r checkResult, now time.Time) {
	h.last = r
	h.checks++
	if r.openPort != 0 {
		h.openPort = r.openPort
	}

	if r.err == nil {
		h.passed = now
	}
	if isResponse(r.healthErr) {
		h.responded = now
	}
	if r.healthErr == nil {
		h.answered, h.bridged = now, time.Time{}
	} else if r.err == nil && errors.Is(r.healthErr, errConnecting) {
		h.bridged = now
	}
}

// isResponse reports whether the result of a health port came from a running Node.
func isResponse(healthErr error) bool {
	return !errors.Is(healthErr, errConnecting) || errors.Is(healthErr, syscall.ECONNREFUSED)
}

// isStall reports whether a health port accepted the connection, but did not answer.
func isStall(healthErr error) bool {
	return errors.Is(healthErr, errTimedOut) && !errors.Is(healthErr, errConnecting)
}

// respondedRecently reports whether the health port is known not to be behind a firewall.
func (h *portHistory) respondedRecently(now time.Time) bool {
	return now.Before(h.responded.Add(healthPortMemory))
}

// isFiltered reports whether the last check passed although the health port did not respond.
func (h *portHistory) isFiltered() bool {
	return h.last.err == nil && errors.Is(h.last.healthErr, errTimedOut) && !isStall(h.last.healthErr)
}

// nextPorts chooses the TCP node ports that a check tries, to learn whether a Node still forwards while its
// health port fails. all has one list for each namespace. While a port is open, it is the only one.
// Namespaces take turns, so that one with many broken Services cannot make a Node look dead.
func (h *portHistory) nextPorts(all [][]uint16) []uint16 {
	if len(all) == 0 {
		return nil
	}

	var ports []uint16
	if slices.ContainsFunc(all, func(list []uint16) bool { return slices.Contains(list, h.openPort) }) {
		ports = append(ports, h.openPort)
		if h.last.openPort != 0 {
			return ports
		}
	}
	count := fallbackAttempts - len(ports)
	for i := range count {
		turn := h.checks*count + i
		list := all[turn%len(all)]
		ports = append(ports, list[turn/len(all)%len(list)])
	}
	return ports
}

// fallbackRun holds the inputs for the fallback of one check, which runs without the Checker's lock.
type fallbackRun struct {
	tcpPorts  []uint16
	otherPort uint16
	local     bool
	// starting is true during startupGrace, and hadHealthPort during healthPortMemory.
	starting, hadHealthPort bool
	// recovering is true if the probe is Unhealthy.
	recovering bool
	// toleratesStall is true if the node ports also decide for a health port that stalls.
	toleratesStall bool
	// peer is another Node to compare with, if there is one.
	peer netip.Addr
	// needsResponse is true if only the health port can show that the Node is alive.
	needsResponse bool
	// connections counts the attempts, for the tenant's budget.
	connections int
}

// planFallback decides whether the next check of a Node also tries its node ports, and which ones. They show whether
// the Node still forwards while its health port is down, for example while kube-proxy restarts. It returns nil if s
// has no node ports, or if the health port's last answer was conclusive. The first failure of that port therefore
// counts, but one failure does not remove a Node. The caller must hold c.mu.
func (c *Checker) planFallback(s *state, now time.Time) *fallbackRun {
	if s.Check.Lenient {
		return nil
	}

	h := &s.history
	starting := now.Before(h.bridged.Add(startupGrace))
	var status statusError
	recovering := s.Status == lb.Unhealthy
	if h.last.healthErr == nil && !recovering || errors.As(h.last.healthErr, &status) && !starting {
		return nil
	}
	f := c.fallbacks[s.owner].For(s.Probe)
	if f == nil {
		return nil
	}

	run := &fallbackRun{
		recovering:    recovering,
		tcpPorts:      h.nextPorts(f.TCPPorts),
		otherPort:     f.OtherPort,
		local:         f.Local,
		starting:      f.Local && starting,
		needsResponse: f.BypassesNodes && h.respondedRecently(now),
		hadHealthPort: now.Before(h.answered.Add(healthPortMemory)),
	}
	if h.last.openPort != 0 {
		run.otherPort = 0
	}
	// kube-proxy gets little CPU time on a busy Node, and the kernel forwards without it. The Node's
	// Pods may be frozen too, so Nodes whose health port answers take precedence.
	if f.Local && isStall(h.last.healthErr) {
		run.toleratesStall = !c.hasHealthyPeer(s, func(peer *state) bool { return peer.history.last.healthErr == nil })
	}
	for i := range f.Nodes {
		peer := c.probes[lb.Probe{Check: s.Check, Address: f.Nodes[(h.checks+i)%len(f.Nodes)]}]
		if peer != nil && peer != s && peer.Status != lb.Unhealthy {
			run.peer = peer.Address
			run.needsResponse = run.needsResponse || f.BypassesNodes && peer.history.respondedRecently(now)
			break
		}
	}
	return run
}

// runWithFallback runs one check. f may be nil. The node ports are tried at the same time as the
// health port, so that a dead Node costs only one timeout.
func (c *Checker) runWithFallback(p lb.Probe, f *fallbackRun) checkResult {
	if f == nil {
		err := c.probe(p)
		return checkResult{err: err, healthErr: err}
	}

	nodePorts := c.tryPorts(f, p.Address, p.Check, f.tcpPorts...)
	otherPort := c.tryPorts(f, p.Address, p.Check, f.otherPort)
	healthErr := c.probe(p)
	tcp, other := nodePorts(), otherPort()

	result := checkResult{err: healthErr, healthErr: healthErr, openPort: tcp.open}
	if healthErr == nil && f.recovering && !f.local && tcp.open == 0 {
		// After a reboot, kube-proxy reports success before it has written its rules.
		result.err = c.compareWithPeer(f, p.Check, tcp.refused)
	}
	nodePortsDecide := errors.Is(healthErr, errConnecting) || f.starting || f.toleratesStall && isStall(healthErr)
	if healthErr == nil || IsLocalError(healthErr) || !nodePortsDecide {
		return result
	}

	switch {
	case f.needsResponse && !isResponse(healthErr):
	case tcp.open != 0:
		result.err = nil
	case tcp.localErr != nil:
		result.err = tcp.localErr
	default:
		result.err = c.judgeClosedNode(p.Check, f, healthErr, tcp.refused, other)
	}
	return result
}

var errNodePortClosed = errors.New("connection refused on a node port that is open on another Node")

// judgeClosedNode decides on a Node whose health port failed, and on which no TCP node port accepted a connection. It
// returns nil if the Node should get traffic anyway. The Node must at least have responded. Closed ports can then be
// harmless, as for Services without Pods, so it compares them with those of another Node.
func (c *Checker) judgeClosedNode(check lb.Check, f *fallbackRun, healthErr error, refused []uint16, other portResults) error {
	healthRefused := errors.Is(healthErr, syscall.ECONNREFUSED)
	if healthRefused {
		refused = append(refused, check.Port)
	}
	var status statusError
	alive := len(refused)+len(other.refused) > 0 || other.open != 0 || errors.As(healthErr, &status) || isStall(healthErr)

	switch {
	case !alive, f.local && len(f.tcpPorts) > 0:
		return healthErr
	case f.local: // The Node has a ready Pod, and its ports cannot be tested.
		return nil
	case healthRefused && f.hadHealthPort:
		return healthErr
	}

	err := c.compareWithPeer(f, check, refused)
	if healthRefused && errors.Is(err, errNodePortClosed) {
		return healthErr
	}
	return err
}

// compareWithPeer tells a Node that lacks its forwarding rules, as after a reboot, from a Service without
// Pods, whose port is closed on all Nodes. It tries the refused ports on another Node (f.peer), and returns
// errNodePortClosed if one is open there.
func (c *Checker) compareWithPeer(f *fallbackRun, check lb.Check, refused []uint16) error {
	if !f.peer.IsValid() {
		return nil
	}

	slices.Sort(refused)
	wait := c.tryPorts(f, f.peer, check, slices.Compact(refused)...)
	results := wait()
	if results.open != 0 {
		return errNodePortClosed
	}
	return results.localErr
}

// portResults summarizes connection attempts to one address.
type portResults struct {
	// open is a port that accepted the connection, or 0.
	open     uint16
	refused  []uint16
	localErr error
}

// tryPorts starts to connect to each of a Node's given ports except 0, as evidence of its health besides the
// health port. It counts the attempts in f for the tenant's rate limit. The returned function waits for the
// results.
func (c *Checker) tryPorts(f *fallbackRun, address netip.Addr, check lb.Check, ports ...uint16) (wait func() portResults) {
	var (
		attempts sync.WaitGroup
		mu       sync.Mutex
		results  portResults
	)
	for _, port := range ports {
		if port == 0 {
			continue
		}
		f.connections++
		attempts.Go(func() {
			err := c.connect(netip.AddrPortFrom(address, port), check)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				results.open = port
			case errors.Is(err, syscall.ECONNREFUSED):
				results.refused = append(results.refused, port)
			case IsLocalError(err):
				results.localErr = err
			}
		})
	}
	return func() portResults {
		attempts.Wait()
		return results
	}
}

// tryConnect opens a connection and resets it. For an HTTP check, dial delays the handshake's final
// ACK, so the Pod behind a node port normally sees no connection.
func tryConnect(to netip.AddrPort, check lb.Check) error {
	conn, err := dial(to, check)
	if err != nil {
		return err
	}
	return conn.Close()
}
