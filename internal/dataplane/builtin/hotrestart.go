package builtin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"golang.org/x/sys/unix"
)

var _ dataplane.HotRestarter = (*Dataplane)(nil)

// bindKey identifies a socket by its protocol and local address.
type bindKey struct {
	Protocol lb.Protocol    `json:"protocol"`
	Address  netip.AddrPort `json:"address"`
}

// flowState describes a UDP flow during a hot restart. The old proxy process sends it to the new
// one together with the flow's socket.
type flowState struct {
	Client   netip.AddrPort `json:"client"`
	Frontend lb.FrontendID  `json:"frontend"`
	Target   lb.TargetKey   `json:"target"`
	// Idle is the time since the last datagram in either direction.
	Idle time.Duration `json:"idle"`
	// Pool identifies the flow's backend if the frontend has weighted backends.
	Pool lb.PoolID `json:"pool,omitempty"`
}

func (d *Dataplane) bindKeyFor(s lb.Socket) bindKey {
	return bindKey{s.Protocol, netip.AddrPortFrom(BindAddress(d.opts.BindAs, s.Address), s.Port)}
}

// fdOf returns the file descriptor of c without duplicating it, or -1 if c is closed.
func fdOf(c interface {
	Control(func(fd uintptr)) error
}) int {
	fd := -1
	if c.Control(func(n uintptr) { fd = int(n) }) != nil {
		return -1
	}
	return fd
}

func socketFile(metadata any, fd int) dataplane.SocketFile {
	b, err := json.Marshal(metadata)
	if err != nil {
		panic(err) // The metadata types always marshal.
	}
	return dataplane.SocketFile{Metadata: string(b), FD: fd}
}

// Listeners implements dataplane.HotRestarter.
func (d *Dataplane) Listeners() []dataplane.SocketFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := make([]dataplane.SocketFile, 0, len(d.listeners))
	for s, l := range d.listeners {
		if fd := l.fd(); fd >= 0 {
			out = append(out, socketFile(d.bindKeyFor(s), fd))
		}
	}
	return out
}

// fd returns the file descriptor of the listener, or -1 if it is not open.
func (l *listener) fd() int {
	switch {
	case l.ln != nil:
		return fdOf(l.ln.raw)
	case l.udp != nil:
		if raw, err := l.udp.conn.SyscallConn(); err == nil {
			return fdOf(raw)
		}
	}
	return -1
}

// Suspend implements dataplane.HotRestarter.
func (d *Dataplane) Suspend() []dataplane.SocketFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []dataplane.SocketFile
	now := monotonicNow()
	for _, l := range d.listeners {
		if l.udp == nil {
			continue
		}
		l.udp.pause()
		for _, f := range l.udp.all() {
			if fd := fdOf(f.raw); fd >= 0 && !f.closed.Load() {
				out = append(out, socketFile(flowState{f.client, f.front.id, f.target.shared.key, time.Duration(now - f.lastActive.Load()), f.front.poolConfig().ID}, fd))
			}
		}
	}
	return out
}

// Resume implements dataplane.HotRestarter.
func (d *Dataplane) Resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range d.listeners {
		if l.udp != nil {
			l.udp.resume()
		}
	}
}

// Yield implements dataplane.HotRestarter.
func (d *Dataplane) Yield() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.yielded = true
	d.hostAddresses.yield()
	for s, l := range d.listeners {
		l.close() // l.front stays set, because TCP connections that were just accepted still need it.
		if l.udp != nil {
			l.front.Store(nil)
			for _, f := range l.udp.all() {
				f.abort() // The flow continues in the new process, which has a copy of its socket.
			}
			l.udp.stop()
		}
		delete(d.listeners, s)
	}
	clear(d.unbound)
}

// OpenConnections implements dataplane.HotRestarter. Its cost depends on the number of targets and
// frontends, not connections.
func (d *Dataplane) OpenConnections() dataplane.OpenConnections {
	targets, frontends := d.counts()
	if r := d.predecessor.Load(); r != nil {
		for _, m := range r.Targets {
			targets[targetKey{m.Tenant, m.Key}] += m.Count
		}
		for _, f := range r.Frontends {
			frontends[f.ID] += f.Count
		}
	}
	var out dataplane.OpenConnections
	for k, n := range targets {
		out.Targets = append(out.Targets, dataplane.TargetConnections{Tenant: k.tenant, Key: k.key, Count: n})
	}
	for id, n := range frontends {
		out.Frontends = append(out.Frontends, dataplane.FrontendConnections{ID: id, Count: n})
	}
	slices.SortFunc(out.Targets, func(a, b dataplane.TargetConnections) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), a.Key.Compare(b.Key))
	})
	slices.SortFunc(out.Frontends, func(a, b dataplane.FrontendConnections) int { return a.ID.Compare(b.ID) })
	return out
}

func (d *Dataplane) counts() (map[targetKey]int64, map[lb.FrontendID]int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	targets, frontends := map[targetKey]int64{}, map[lb.FrontendID]int64{}
	for _, g := range d.groups {
		for _, m := range g.targets {
			if n := m.open.Load(); n > 0 {
				targets[m.shared.targetKey] += n
			}
		}
	}
	count := func(f *frontend) {
		if n := f.open.Load(); n > 0 {
			frontends[f.id] += n
		}
	}
	for _, s := range d.frontends {
		for _, f := range s.distinct {
			count(f)
		}
	}
	for _, f := range d.tracker.retired() {
		if s := d.frontends[f.id]; s == nil || !slices.Contains(s.distinct, f) {
			count(f)
		}
	}
	return targets, frontends
}

// Inherit implements dataplane.HotRestarter.
func (d *Dataplane) Inherit(files []dataplane.SocketFile) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inheriting = true
	for _, p := range files {
		var b bindKey
		if err := json.Unmarshal([]byte(p.Metadata), &b); err != nil {
			d.log.Error("failed to parse metadata of inherited socket", "metadata", p.Metadata, "err", err)
			unix.Close(p.FD)
			continue
		}
		if duplicate, ok := d.inherited[b]; ok {
			unix.Close(duplicate)
		}
		d.inherited[b] = p.FD
	}
}

// takeInherited returns the socket for s that the previous proxy process passed on, or nil if there
// is none. The caller takes ownership.
func (d *Dataplane) takeInherited(s lb.Socket) *os.File {
	b := d.bindKeyFor(s)
	fd, ok := d.inherited[b]
	if !ok {
		return nil
	}
	delete(d.inherited, b)
	return os.NewFile(uintptr(fd), s.String())
}

// Adopt implements dataplane.HotRestarter.
func (d *Dataplane) Adopt(files []dataplane.SocketFile) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for b, fd := range d.inherited { // Close the old process's sockets that this process does not need.
		unix.Close(fd)
		delete(d.inherited, b)
	}
	for _, p := range files {
		var h flowState
		if err := json.Unmarshal([]byte(p.Metadata), &h); err != nil || !d.adopt(h, p.FD) {
			unix.Close(p.FD)
		}
	}
	d.inheriting = false
	for _, l := range d.listeners {
		if l.udp != nil {
			l.udp.resume()
		}
	}
}

// adopt resumes a UDP flow inherited from the old proxy process in a hot restart, and takes
// ownership of fd. If the flow's frontend or target no longer exists, it returns false and the
// caller still owns fd.
func (d *Dataplane) adopt(h flowState, fd int) bool {
	s := d.frontends[h.Frontend]
	l := d.listeners[h.Frontend.Socket()]
	if s == nil || l == nil || l.udp == nil || l.front.Load() != s {
		return false
	}
	at := slices.IndexFunc(s.distinct, func(f *frontend) bool { return len(s.Split) == 0 || f.poolConfig().ID == h.Pool })
	if at < 0 {
		return false
	}
	front := s.distinct[at]
	m := d.groups[groupKey{h.Frontend.Tenant, front.poolConfig().Group}].targets[h.Target]
	if m == nil {
		return false
	}
	f := &flow{client: h.Client, socket: l.udp, front: front, target: m, config: s.Frontend}
	f.frontendLink.session, f.targetLink.session = f, f
	f.upstream = os.NewFile(uintptr(fd), "flow")
	raw, err := f.upstream.SyscallConn()
	if err != nil || !front.admit(&f.frontendLink) {
		f.upstream.Close()
		return true
	}
	f.raw = raw
	m.adopt(&f.targetLink)
	d.limiter.charge(front.id.Tenant, flowCost())
	d.startFlow(f)
	f.lastActive.Store(monotonicNow() - int64(max(h.Idle, 0)))
	return true
}

// SetPredecessorConnections implements dataplane.HotRestarter.
func (d *Dataplane) SetPredecessorConnections(o dataplane.OpenConnections) {
	d.predecessor.Store(&o)
	d.tracker.notify()
}

// addPredecessorConnections adds to o the draining connections that are still open in the old proxy
// process after a hot restart. Without them, a drain would appear complete too early.
func (d *Dataplane) addPredecessorConnections(o *dataplane.Observation) {
	r := d.predecessor.Load()
	if r == nil || r.Empty() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, m := range r.Targets {
		if t := d.targets[targetKey{m.Tenant, m.Key}]; t != nil && t.serving.Load() > 0 {
			continue
		}
		counts := o.Draining[m.Tenant]
		if counts == nil {
			counts = map[lb.TargetKey]int64{}
			o.Draining[m.Tenant] = counts
		}
		counts[m.Key] += m.Count
	}
	for _, f := range r.Frontends {
		if d.frontends[f.ID] == nil {
			o.Closing[f.ID] += f.Count
		}
	}
}

// filePacketConn converts an inherited file to a UDP socket and closes the file.
func filePacketConn(f *os.File) (*net.UDPConn, error) {
	defer f.Close()
	c, err := net.FilePacketConn(f)
	if err != nil {
		return nil, err
	}
	u, ok := c.(*net.UDPConn)
	if !ok {
		c.Close()
		return nil, fmt.Errorf("inherited socket has network %s, expected UDP", c.LocalAddr().Network())
	}
	return u, nil
}
