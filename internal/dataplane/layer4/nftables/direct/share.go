package direct

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/util/wake"
)

var _ dataplane.FlowSharer = (*Forwarder)(nil)

// flowsBySocket lets a cache find its flows without reading those of other tenants.
type flowsBySocket map[lb.Socket][]dataplane.Flow

// flowSharer holds the displaced flows that this proxy exchanges with its peers.
type flowSharer struct {
	layout *layout
	conn   *nl.Conn
	model  *model

	// peerFlows holds the displaced flows of each peer.
	peerFlows map[string]flowsBySocket
	// displaced holds this proxy's displaced flows of each tenant. A slice is replaced, not modified.
	displaced map[lb.TenantID][]dataplane.Flow
	// changed is signaled when displaced changes.
	changed chan struct{}
}

func newFlowSharer(l *layout, conn *nl.Conn, m *model) *flowSharer {
	return &flowSharer{
		layout:    l,
		conn:      conn,
		model:     m,
		peerFlows: map[string]flowsBySocket{},
		displaced: map[lb.TenantID][]dataplane.Flow{},
		changed:   make(chan struct{}, 1),
	}
}

// withdrawDisplaced forgets all displaced flows of this proxy.
func (s *flowSharer) withdrawDisplaced() {
	if len(s.displaced) > 0 {
		clear(s.displaced)
		wake.Signal(s.changed)
	}
}

// DisplacedFlows implements dataplane.FlowSharer.
func (f *Forwarder) DisplacedFlows() []dataplane.Flow {
	f.mu.Lock()
	byTenant := maps.Clone(f.peers.displaced)
	f.mu.Unlock()

	flows, truncated := shareFairly(byTenant, dataplane.MaxDisplacedFlows)
	if len(truncated) > 0 {
		f.log.Warn("tenants have too many displaced flows to share; the others are reset if their address moves",
			"tenants", truncated, "limit", dataplane.MaxDisplacedFlows)
	}
	return flows
}

// shareFairly chooses the displaced flows that this proxy tells its peers about, so that one tenant cannot
// fill the list. It returns up to limit flows, and the tenants that lose some. Each tenant gets an equal part
// of the limit, and the parts that tenants do not need go to the others.
func shareFairly(byTenant map[lb.TenantID][]dataplane.Flow, limit int) (flows []dataplane.Flow, truncated []lb.TenantID) {
	smallestFirst := slices.SortedFunc(maps.Keys(byTenant), func(a, b lb.TenantID) int {
		return cmp.Or(cmp.Compare(len(byTenant[a]), len(byTenant[b])), cmp.Compare(a, b))
	})

	for i, tenant := range smallestFirst {
		own := byTenant[tenant]
		part := (limit - len(flows)) / (len(smallestFirst) - i)
		if len(own) > part {
			own = own[:part]
			truncated = append(truncated, tenant)
		}
		flows = append(flows, own...)
	}
	return flows, truncated
}

// DisplacedFlowsChanged implements dataplane.FlowSharer.
func (f *Forwarder) DisplacedFlowsChanged() <-chan struct{} { return f.peers.changed }

// LearnFlows implements dataplane.FlowSharer. It replaces a peer's displaced flows and writes them to the
// kernel, so that they keep their nodes if this proxy takes over the peer's traffic. A flow that does not
// match the configuration yet takes effect with the first scan after it does.
func (f *Forwarder) LearnFlows(peer string, flows []dataplane.Flow) error {
	next := flowsBySocket{}
	for _, flow := range flows {
		next[flow.Frontend] = append(next[flow.Frontend], flow)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	return f.peers.learn(peer, next)
}

// learn replaces a peer's displaced flows, and updates the caches that had or now have some of them.
func (s *flowSharer) learn(peer string, next flowsBySocket) (err error) {
	affected := map[*cache]struct{}{}
	for _, bySocket := range []flowsBySocket{s.peerFlows[peer], next} {
		for socket := range bySocket {
			if front := s.model.frontends[socket]; front != nil {
				affected[front.profile.cache] = struct{}{}
			}
		}
	}
	s.peerFlows[peer] = next
	if len(next) == 0 {
		delete(s.peerFlows, peer)
	}
	if s.model.dirty.table {
		return nil
	}

	now := time.Now()
	for c := range affected {
		err = errors.Join(err, s.writeLearned(c, now))
		c.scanBy(now.Add(idleScanInterval))
	}
	return err
}

// PeerLost implements dataplane.FlowSharer.
func (f *Forwarder) PeerLost() {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	f.model.distrustCaches(now)
	f.publish(now)
}

// recordDisplaced stores the displaced flows that a scan has found. It keeps those of the previous scan too,
// because a scan can skip entries.
func (s *flowSharer) recordDisplaced(c *cache, flows []dataplane.Flow) {
	c.displaced = [2][]dataplane.Flow{flows, c.displaced[0]}
	s.publishDisplaced(c.tenant)
}

// publishDisplaced recomputes one tenant's part of DisplacedFlows from its caches, and signals
// DisplacedFlowsChanged if that part has changed.
func (s *flowSharer) publishDisplaced(tenant lb.TenantID) {
	flows := map[dataplane.Flow]struct{}{}
	for _, c := range s.model.cachesOf(tenant) {
		for _, flow := range slices.Concat(c.displaced[:]...) {
			flows[flow] = struct{}{}
		}
	}

	previous := s.displaced[tenant]
	isGone := func(flow dataplane.Flow) bool {
		_, exists := flows[flow]
		return !exists
	}
	if len(previous) == len(flows) && !slices.ContainsFunc(previous, isGone) {
		return
	}

	if len(flows) == 0 {
		delete(s.displaced, tenant)
	} else {
		s.displaced[tenant] = slices.Collect(maps.Keys(flows))
	}
	wake.Signal(s.changed)
}

// writeLearned writes the displaced flows of other proxies to the cache's set of learned flows, so that they
// keep their nodes if their packets start to arrive at this host. It omits the flows that learnableNode
// rejects or that do not fit, and writes nothing if the result is unchanged.
func (s *flowSharer) writeLearned(c *cache, now time.Time) error {
	entries := map[flowKey]mark{}
	for _, flow := range s.peerFlowsOf(c) {
		if n := s.learnableNode(c, flow, now); n != nil && len(entries) < int(c.learned.Size) {
			entries[flowKey{flow.Frontend, flow.Client}] = n.mark
		}
	}
	if maps.Equal(entries, c.learnedEntries) {
		return nil
	}

	// The rules delete entries too, so only a flush is sure to succeed.
	t := newTransaction()
	s.layout.FlushSet(&t.Batch, c.learned)
	for key, node := range entries {
		t.add(c.learned, nft.Element{Key: key.bytes(), Value: node.bytes()})
	}
	t.writeElements(s.layout.Table)
	if err := s.conn.Commit(&t.Batch); err != nil {
		return err
	}
	c.learnedEntries = entries
	return nil
}

// peerFlowsOf returns the flows that peers have shared for the cache's frontends.
func (s *flowSharer) peerFlowsOf(c *cache) (flows []dataplane.Flow) {
	for _, bySocket := range s.peerFlows {
		for _, p := range c.profiles {
			for front := range p.frontends {
				flows = append(flows, bySocket[front.ID.Socket()]...)
			}
		}
	}
	return flows
}

// learnableNode returns the node of a peer's flow. It returns nil unless the flow belongs to the cache, and its
// target is or recently was one of the frontend's.
func (s *flowSharer) learnableNode(c *cache, flow dataplane.Flow, now time.Time) *node {
	front := s.model.frontends[flow.Frontend]
	if front == nil || front.profile.cache != c || flow.Client.Addr().Is4() != c.family.Is4() {
		return nil
	}
	if g := front.profile.group; g == nil || !g.serving[flow.Target] && g.drains[flow.Target] == nil {
		return nil
	}

	n := s.model.nodes.byAddress[flow.Target]
	if _, keep := s.model.checkFlow(c, front, n, now); !keep || !front.AllowsClient(flow.Client.Addr()) {
		return nil
	}
	return n
}
