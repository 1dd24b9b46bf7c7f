package balancer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// dialTimeout limits connection attempts to targets, including health checks.
const dialTimeout = 2 * time.Second

type loadBalancer struct {
	id, owner     string
	checkInterval time.Duration
	ctx           context.Context
	cancel        context.CancelFunc
	work          sync.WaitGroup

	mu        sync.Mutex
	spec      Spec
	listeners map[Port]net.Listener
	// desired is the latest requested target list. It takes effect when applyTimer fires.
	desired    []Target
	applyTimer *time.Timer
	targets    map[string]*targetState
	cursor     int
	open       int64
}

type targetState struct {
	draining, healthy bool
	connections       map[net.Conn]bool
}

func newLoadBalancer(id, owner string, interval time.Duration) *loadBalancer {
	ctx, cancel := context.WithCancel(context.Background())
	l := &loadBalancer{id: id, owner: owner, checkInterval: interval, ctx: ctx, cancel: cancel, listeners: map[Port]net.Listener{}, targets: map[string]*targetState{}}
	l.work.Go(l.check)
	return l
}

// listen opens and closes listeners to match s. Unchanged listeners stay open.
func (l *loadBalancer) listen(s Spec) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	opened := map[Port]net.Listener{}
	for _, p := range s.Ports {
		if l.listeners[p] != nil && l.spec.Address == s.Address {
			continue
		}
		listener, err := net.Listen("tcp", netip.AddrPortFrom(s.Address, p.Port).String())
		if err != nil {
			for _, o := range opened {
				err = errors.Join(err, o.Close())
			}
			return fmt.Errorf("listening: %w", err)
		}
		opened[p] = listener
	}
	for p, listener := range l.listeners {
		if !slices.Contains(s.Ports, p) || opened[p] != nil {
			listener.Close()
			delete(l.listeners, p)
		}
	}
	for p, listener := range opened {
		l.listeners[p] = listener
		l.work.Go(func() { l.accept(listener, p) })
	}
	l.spec = s
	return nil
}

func (l *loadBalancer) accept(from net.Listener, p Port) {
	for {
		c, err := from.Accept()
		if err != nil {
			return // The listener was closed.
		}
		l.work.Go(func() { l.serve(c, p) })
	}
}

func (l *loadBalancer) serve(client net.Conn, p Port) {
	defer client.Close()
	l.mu.Lock()
	full := l.spec.MaxConnections > 0 && l.open >= l.spec.MaxConnections
	if !full {
		l.open++
	}
	l.mu.Unlock()
	if full {
		return
	}
	defer func() {
		l.mu.Lock()
		l.open--
		l.mu.Unlock()
	}()
	address, m := l.choose(client)
	if m == nil {
		return
	}
	dialer := net.Dialer{Timeout: dialTimeout}
	target, err := dialer.DialContext(l.ctx, "tcp", hostPort(address, p.Target))
	if err != nil { // Drop the client. The next health check marks the target unhealthy.
		l.untrack(m, client)
		return
	}
	pipe(client, target)
	l.untrack(m, client)
}

// choose picks a healthy target in round-robin order and registers c with it. If no target is
// healthy, it picks among all that are not draining.
func (l *loadBalancer) choose(c net.Conn) (string, *targetState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var serving, healthy []string
	for _, a := range slices.Sorted(maps.Keys(l.targets)) {
		m := l.targets[a]
		if !m.draining {
			serving = append(serving, a)
		}
		if !m.draining && m.healthy {
			healthy = append(healthy, a)
		}
	}
	usable := healthy
	if len(usable) == 0 {
		usable = serving
	}
	if len(usable) == 0 {
		return "", nil
	}
	l.cursor++
	a := usable[l.cursor%len(usable)]
	l.targets[a].connections[c] = true
	return a, l.targets[a]
}

func (l *loadBalancer) untrack(m *targetState, c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(m.connections, c)
}

// pipe copies data in both directions until both are done.
func pipe(a, b net.Conn) {
	var both sync.WaitGroup
	one := func(to, from net.Conn) {
		_, err := io.Copy(to, from)
		half, ok := to.(*net.TCPConn)
		if err == nil && ok {
			err = half.CloseWrite()
		}
		if err != nil { // An error in one direction also ends the other.
			a.Close()
			b.Close()
		}
	}
	both.Go(func() { one(b, a) })
	one(a, b)
	both.Wait()
	a.Close()
	b.Close()
}

// setTargets schedules a target change after delay. Repeating the same list does not restart the
// delay.
func (l *loadBalancer) setTargets(targets []Target, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.Equal(targets, l.desired) {
		return
	}
	l.desired = slices.Clone(targets)
	if l.applyTimer != nil {
		l.applyTimer.Stop()
	}
	if delay == 0 {
		l.apply()
		return
	}
	l.applyTimer = time.AfterFunc(delay, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.apply()
	})
}

// apply activates the desired targets and closes the connections of removed ones. The caller must
// hold l.mu.
func (l *loadBalancer) apply() {
	next := map[string]*targetState{}
	for _, t := range l.desired {
		m := l.targets[t.Address]
		if m == nil {
			m = &targetState{connections: map[net.Conn]bool{}}
		}
		m.draining = t.Draining
		next[t.Address] = m
	}
	for a, m := range l.targets {
		if next[a] == nil {
			for c := range m.connections {
				c.Close()
			}
		}
	}
	l.targets = next
}

// check runs periodic TCP health checks until the load balancer is closed.
func (l *loadBalancer) check() {
	ticker := time.NewTicker(l.checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-ticker.C:
		}
		l.mu.Lock()
		all, ports := maps.Clone(l.targets), l.spec.Ports
		l.mu.Unlock()
		var checks sync.WaitGroup
		for a, m := range all {
			if len(ports) == 0 {
				continue
			}
			checks.Go(func() {
				dialer := net.Dialer{Timeout: dialTimeout}
				c, err := dialer.DialContext(l.ctx, "tcp", hostPort(a, ports[0].Target))
				if err == nil {
					c.Close()
				}
				l.mu.Lock()
				m.healthy = err == nil
				l.mu.Unlock()
			})
		}
		checks.Wait()
	}
}

func (l *loadBalancer) info() Info {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := Info{ID: l.id, Owner: l.owner, Spec: l.spec}
	out.Spec.Ports = slices.Clone(l.spec.Ports)
	for a, m := range l.targets {
		out.Targets = append(out.Targets, TargetInfo{Address: a, Applied: true, Draining: m.draining, Healthy: m.healthy, Connections: int64(len(m.connections))})
	}
	for _, t := range l.desired {
		if l.targets[t.Address] == nil {
			out.Targets = append(out.Targets, TargetInfo{Address: t.Address})
		}
	}
	slices.SortFunc(out.Targets, func(a, b TargetInfo) int {
		if a.Address < b.Address {
			return -1
		}
		return 1
	})
	return out
}

func (l *loadBalancer) close() {
	l.cancel()
	l.mu.Lock()
	if l.applyTimer != nil {
		l.applyTimer.Stop()
	}
	for _, listener := range l.listeners {
		listener.Close()
	}
	l.desired = nil
	l.apply()
	l.mu.Unlock()
	l.work.Wait()
}
