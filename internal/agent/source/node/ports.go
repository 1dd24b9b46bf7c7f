package node

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/translate"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// probeTimeout limits one connection attempt to a node port.
const probeTimeout = time.Second

const (
	// portTimeout limits the wait for a port, which may work for the proxies although it refuses the agent.
	portTimeout = 15 * time.Second
	// silenceTimeout limits the wait for a Node that is unknown or does not answer, and for a first EndpointSlice.
	silenceTimeout = 2 * time.Second
	// udpTimeout is how long to wait for the ICMP error of a closed UDP port.
	udpTimeout = 250 * time.Millisecond
	// portRetention is how long a result is kept after its last use.
	portRetention = 10 * time.Minute

	// maxPortAddresses is the number of Node addresses on which a port is probed.
	maxPortAddresses = 16
	// maxPortRounds is the number of ports that are probed at the same time.
	maxPortRounds = 32
)

// portProber implements syncer.NodePorts by connecting to a sample of the Nodes.
type portProber struct {
	env     *syncer.Env
	connect func(context.Context, v1.Protocol, netip.AddrPort) error
	rounds  chan struct{}

	mu     sync.Mutex
	waits  map[portID]*portWait
	pruned time.Time
}

type portID struct {
	service  types.UID
	protocol v1.Protocol
	number   int32
}

// portWait is the wait for one port while its Pods stay in one state.
type portWait struct {
	pods          syncer.PodState
	started, used time.Time
	// done is closed when the wait is over. stop ends it early.
	done <-chan struct{}
	stop context.CancelFunc
	// opened is true if the wait ended because the port is open, rather than by a timeout.
	opened atomic.Bool
}

func (w *portWait) isDone() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// NewPortProber returns a syncer.NodePorts that probes the Nodes in the hub's TargetGroups.
func NewPortProber(env *syncer.Env) syncer.NodePorts {
	return &portProber{
		env:     env,
		connect: connectToPort,
		rounds:  make(chan struct{}, maxPortRounds),
		waits:   map[portID]*portWait{},
	}
}

// Wait implements syncer.NodePorts. It returns 0 once the agent need not wait for kube-proxy to open port, and
// otherwise when to ask again. It does not block: the first call starts a wait in the background, and a change in the
// state of the port's Pods restarts it.
func (p *portProber) Wait(port syncer.NodePort) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	id := portID{service: port.Service.UID, protocol: port.Port.Protocol, number: port.Port.NodePort}
	w := p.waits[id]
	if w != nil && w.pods != port.Pods {
		w.stop()
		w = nil
	}
	if w != nil && port.MustOpen && w.isDone() && !w.opened.Load() {
		w = nil
	}
	if w == nil {
		w = p.start(port)
		p.waits[id] = w
	}
	w.used = time.Now()

	if time.Since(p.pruned) > portRetention {
		p.pruned = time.Now()
		maps.DeleteFunc(p.waits, func(_ portID, w *portWait) bool { return time.Since(w.used) > portRetention })
	}

	if w.isDone() && (w.opened.Load() || !port.MustOpen) {
		return 0
	}
	return min(time.Since(w.started)/4+50*time.Millisecond, time.Second)
}

// start begins the wait for a node port. With ready Pods, it probes the port in the background, unless the Service
// has disabled probes. Without ready Pods, a probe cannot succeed, so the wait lasts until its timeout.
func (p *portProber) start(port syncer.NodePort) *portWait {
	timeout := portTimeout
	if port.Pods == syncer.PodsUnknown {
		timeout = silenceTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	w := &portWait{pods: port.Pods, started: time.Now(), done: ctx.Done(), stop: cancel}

	switch {
	case port.Pods != syncer.PodsReady:
	case translate.ProbesDisabled(port.Service):
		w.opened.Store(true)
		cancel()
	default:
		port.Service = port.Service.DeepCopy() // The probe outlives the reconcile.
		go func() {
			defer cancel()
			w.opened.Store(p.probe(ctx, port))
		}()
	}
	return w
}

// probe connects to a node port on a sample of the Nodes until kube-proxy has opened it on all of them, or ctx is
// done. It keeps trying a Node that refuses the connection, but gives up on one that has not answered within
// silenceTimeout. It reports whether there are Nodes to probe, and none refuses.
func (p *portProber) probe(ctx context.Context, port syncer.NodePort) bool {
	started := time.Now()
	settled := sets.New[netip.AddrPort]()

	// The delays stay within Linux's rate limit for ICMP errors: six at once, then one per second.
	for delay := 100 * time.Millisecond; ; delay = min(2*delay, time.Second) {
		groups := &v1alpha1.TargetGroupList{}
		ownNodes := client.MatchingLabels(nodetargets.Labels(p.env.ClusterID))
		if err := p.env.Hub.List(ctx, groups, client.InNamespace(p.env.Namespace), ownNodes); err != nil {
			p.env.Log.Debug("failed to list the Nodes for a node port probe", "err", err)
		}

		pending := slices.DeleteFunc(portAddresses(groupsOf(p.env.ClusterID, groups), port), settled.Has)
		for i, err := range p.connectToAll(ctx, port.Port.Protocol, pending) {
			unreachable := !errors.Is(err, syscall.ECONNREFUSED) && time.Since(started) >= silenceTimeout
			if err == nil || unreachable {
				settled.Insert(pending[i])
			}
		}
		// A new agent may not have published the Nodes yet.
		awaitsNodes := len(groups.Items) == 0 && time.Since(started) < silenceTimeout
		if settled.HasAll(pending...) && !awaitsNodes {
			return settled.Len() > 0
		}

		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return false
		}
	}
}

// connectToAll returns the result for each address, or nil if ctx is done before it can start.
func (p *portProber) connectToAll(ctx context.Context, protocol v1.Protocol, addresses []netip.AddrPort) []error {
	select {
	case p.rounds <- struct{}{}:
		defer func() { <-p.rounds }()
	case <-ctx.Done():
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	results := make([]error, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() { results[i] = p.connect(ctx, protocol, address) })
	}
	all.Wait()
	return results
}

// portAddresses returns up to maxPortAddresses addresses on which to probe a node port. They belong to Nodes that get
// traffic from the proxies. It sorts groups in place, so that repeated calls choose the same sample.
func portAddresses(groups []*v1alpha1.TargetGroup, port syncer.NodePort) []netip.AddrPort {
	slices.SortFunc(groups, func(a, b *v1alpha1.TargetGroup) int { return strings.Compare(a.Name, b.Name) })

	var addresses []netip.AddrPort
	for _, g := range groups {
		for i := range g.Spec.Targets {
			t := &g.Spec.Targets[i]
			if !getsConnections(g, i) || port.Nodes != nil && !port.Nodes.Has(t.Name) {
				continue
			}

			v4, v6 := t.IPs()
			for _, family := range port.Service.Spec.IPFamilies {
				ip := v4
				if family == v1.IPv6Protocol {
					ip = v6
				}
				if ip.IsValid() {
					addresses = append(addresses, netip.AddrPortFrom(ip, uint16(port.Port.NodePort)))
				}
			}
			if len(addresses) >= maxPortAddresses {
				return addresses[:maxPortAddresses]
			}
		}
	}
	return addresses
}

// getsConnections reports whether target i of g is ready, healthy and not draining.
func getsConnections(g *v1alpha1.TargetGroup, i int) bool {
	t := &g.Spec.Targets[i]
	if g.IsDraining(i) || t.Ready != nil && !*t.Ready {
		return false
	}
	return !slices.ContainsFunc(g.Status.Targets, func(s v1alpha1.TargetStatus) bool {
		return s.Name == t.Name && s.State == unhealthy
	})
}

// connectToPort returns nil if a TCP port accepts a connection, or if a UDP port does not refuse an
// empty datagram.
func connectToPort(ctx context.Context, protocol v1.Protocol, address netip.AddrPort) error {
	var dialer net.Dialer
	if protocol == v1.ProtocolTCP {
		dialer.Control = hideFromApplication
	}
	conn, err := dialer.DialContext(ctx, strings.ToLower(string(protocol)), address.String())
	if err != nil {
		return err
	}
	defer conn.Close()
	if protocol == v1.ProtocolTCP {
		return nil
	}

	if err := conn.SetDeadline(time.Now().Add(udpTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(nil); err != nil {
		return err
	}
	if _, err := conn.Read(make([]byte, 1)); errors.Is(err, syscall.ECONNREFUSED) {
		return err
	}
	return nil
}

// hideFromApplication makes Linux hold the last ACK of the handshake back, and close with a reset. The Pod's kernel
// then answers, but the application accepts no connection. See "Probes" in docs/concepts/health.md.
func hideFromApplication(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0)
		_ = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	})
}
