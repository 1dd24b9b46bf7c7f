package direct

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// settleDelay is how long the new node of a slot is pending. It covers a handshake with a retransmission.
const settleDelay = 3 * time.Second

// kernelTable keeps the nftables table for direct forwarding equal to the model.
type kernelTable struct {
	log    *slog.Logger
	layout *layout
	conn   *nl.Conn
	model  *model

	// handle is the kernel's ID for the table, or 0 if there is none.
	handle uint64
	// err is the error of the last attempt to rebuild or delete the table.
	err error
	// rebuilds counts the tables that this process has created.
	rebuilds int
	// denied is the last value of counterDenied.
	denied uint64
}

// transaction collects the changes of set elements, so that each set needs few messages.
type transaction struct {
	nl.Batch
	deletes, adds map[*nft.Set][]nft.Element
	// savedCounters holds the counters of the table that the transaction replaces.
	savedCounters map[string]*portcount.Port
}

func newTransaction() *transaction {
	return &transaction{deletes: map[*nft.Set][]nft.Element{}, adds: map[*nft.Set][]nft.Element{}}
}

func (t *transaction) add(s *nft.Set, e nft.Element) { t.adds[s] = append(t.adds[s], e) }

func (t *transaction) delete(s *nft.Set, e nft.Element) { t.deletes[s] = append(t.deletes[s], e) }

// replace changes a mark in a map. The mark 0 stands for a missing element.
func (t *transaction) replace(s *nft.Set, key []byte, from, to mark) {
	if from == to {
		return
	}
	if from != 0 {
		t.delete(s, nft.Element{Key: key})
	}
	if to != 0 {
		t.add(s, nft.Element{Key: key, Value: to.bytes()})
	}
}

// writeElements adds the collected changes to the batch.
func (t *transaction) writeElements(table nft.Table) {
	for s, elements := range t.deletes {
		table.DeleteElements(&t.Batch, s, elements)
	}
	for s, elements := range t.adds {
		table.AddElements(&t.Batch, s, elements)
	}
	clear(t.deletes)
	clear(t.adds)
}

// update writes the pending changes to the table. If an incremental update fails, it rebuilds the table. When
// rebuilds start or stop failing, it queues all sockets for TakeDelegationChanges, so that the main table is
// updated for them.
func (k *kernelTable) update(now time.Time) error {
	if !k.model.dirty.table && k.handle != 0 {
		t := newTransaction()
		k.writeChanges(t, now)
		err := k.conn.Commit(&t.Batch)
		if err == nil {
			return nil
		}
		k.log.Info("kernel rejected an update for direct forwarding; rebuilding the table", "err", err)
	}

	err := k.rebuild(now)
	if (err == nil) != (k.err == nil) {
		for socket := range k.model.frontends {
			k.model.delegationChanges = append(k.model.delegationChanges, socket)
		}
	}
	return k.recordResult(err)
}

// recordResult stores and returns the result of a rebuild or a deletion. After a failure, the next sync tries again.
func (k *kernelTable) recordResult(err error) error {
	k.err = err
	k.model.dirty.table = err != nil
	return err
}

// delete removes the nftables table for direct forwarding from the kernel, if it exists. retire calls it
// when no frontend needs the table, which a previous process may have left.
func (k *kernelTable) delete() error {
	handle, err := k.layout.Handle(k.conn)
	if err != nil {
		return fmt.Errorf("deleting nftables table netdev %s: %w", k.layout.Name, err)
	}
	if handle == 0 {
		return nil
	}
	return k.layout.Purge(k.conn)
}

// rebuild replaces the whole table with one that matches the model and the host's current interfaces. It uses
// one transaction and copies the cached flows and traffic counters, so open connections keep their nodes.
func (k *kernelTable) rebuild(now time.Time) error {
	l := k.layout
	host, err := k.model.nodes.host.read()
	if err != nil {
		return err
	}
	k.model.nodes.host.current = host

	handle, err := l.Handle(k.conn)
	if err != nil {
		return fmt.Errorf("reading nftables table netdev %s: %w", l.Name, err)
	}
	t := newTransaction()
	var flows []savedFlow
	if handle != 0 {
		flows, err = k.saveFlows()
		if err != nil {
			k.log.Warn("failed to read the cached flows; connections to changed targets may break", "err", err)
		}
		l.Delete(&t.Batch)
	}
	if k.handle != 0 && (handle == 0 || err != nil) {
		k.model.distrustCaches(now)
	}

	k.markAllDirty(now)
	l.addTo(&t.Batch, host.devices)
	k.restoreFlows(t, flows, now)
	t.savedCounters = k.saveCounters() // Packets between here and the commit are not counted.
	k.writeChanges(t, now)
	if err := k.conn.Commit(&t.Batch); err != nil {
		return fmt.Errorf("creating nftables table netdev %s: %w", l.Name, err)
	}

	k.rebuilds++
	k.handle, err = l.Handle(k.conn)
	return err
}

// addTo creates the table, with the sets and chains that all tenants share.
func (l *layout) addTo(b *nl.Batch, devices []device) {
	l.Add(b, "fairlead direct forwarding")
	l.AddObject(b, counterDenied, nft.ObjectCounter, nil)
	for _, s := range l.sets {
		l.AddSet(b, s)
	}

	chains := slices.Concat(l.sharedChains(l.v4), l.sharedChains(l.v6))
	for _, d := range devices {
		chains = append(chains, l.hookChain(d))
	}
	l.AddChains(b, chains...)
}

// markAllDirty prepares a rebuild. It forgets what was written to the old table, so that writeChanges writes
// everything again, and locates the nodes on the interfaces that the host has now.
func (k *kernelTable) markAllDirty(now time.Time) {
	d, nodes := k.model.dirty, k.model.nodes
	d.take()
	for _, n := range nodes.byAddress {
		if nodes.host.current.locate(n.address) != n.location {
			nodes.locate(n)
		}
		d.newNodes = append(d.newNodes, n)
	}
	clear(nodes.problems)

	for _, c := range k.model.caches {
		c.installed = false
		c.uncached, c.limited = 0, 0
		c.learnedEntries = nil
		c.heavyClients = nil
		c.scanBy(now)
		d.caches[c] = struct{}{}
		for _, g := range c.groups {
			k.model.locateGroup(g)
		}
		for _, p := range c.profiles {
			p.installed = false
			d.profiles[p] = struct{}{}
		}
	}

	for _, front := range k.model.frontends {
		front.installed = 0
		front.countedFor = ""
		d.frontends[front] = struct{}{}
	}
	clear(k.model.unsettled)
}

// writeChanges adds everything that has changed since the last write to an nftables transaction: the tenants'
// flow caches, the Nodes, the profiles (slot tables that frontends share) and the frontends. Caches are
// created first and deleted last, because map elements refer to their chains. It records the objects as
// written, so the table must be rebuilt if the commit fails.
func (k *kernelTable) writeChanges(t *transaction, now time.Time) {
	d := k.model.dirty.take()

	var unused []*cache
	for c := range d.caches {
		switch isUsed := len(c.profiles) > 0; {
		case isUsed && !c.installed:
			k.layout.addCache(t, c)
		case !isUsed && c.installed:
			k.layout.unlinkCache(t, c)
			unused = append(unused, c)
		}
	}

	k.layout.writeNodes(t, d.newNodes, d.oldNodes)
	for p := range d.profiles {
		k.writeProfile(t, p, now)
	}
	for front := range d.frontends {
		k.layout.writeFrontend(t, front)
		k.layout.writeCounters(t, front)
	}
	t.writeElements(k.layout.Table)

	for _, c := range unused {
		k.layout.deleteCache(t, c)
	}
}

// addCache creates the counters, sets and chains of a cache, and the map elements that lead packets to them.
func (l *layout) addCache(t *transaction, c *cache) {
	c.installed = true
	for _, counter := range []string{counterLimited, counterUncached} {
		l.AddObject(&t.Batch, c.name(counter), nft.ObjectCounter, nil)
	}
	for _, s := range c.allSets() {
		l.AddSet(&t.Batch, s)
	}
	l.AddChains(&t.Batch, l.cacheChains(c)...)

	t.add(c.family.caches, nft.Element{Key: c.mark.bytes(), Goto: c.name("packet"), Comment: string(c.tenant)})
	t.add(c.family.errorCaches, nft.Element{Key: c.mark.bytes(), Goto: c.name("error")})
}

// unlinkCache deletes the map elements that lead packets to a cache's chains.
func (l *layout) unlinkCache(t *transaction, c *cache) {
	t.delete(c.family.caches, nft.Element{Key: c.mark.bytes()})
	t.delete(c.family.errorCaches, nft.Element{Key: c.mark.bytes()})
}

// deleteCache deletes the chains, sets and counters of a cache. The deletions from unlinkCache must already
// be in the batch, because the kernel does not delete a chain that a map refers to.
func (l *layout) deleteCache(t *transaction, c *cache) {
	c.installed = false
	l.DeleteChains(&t.Batch, l.cacheChains(c)...)
	for _, s := range c.allSets() {
		l.DeleteSet(&t.Batch, s)
	}
	for _, counter := range []string{counterLimited, counterUncached} {
		l.DeleteObject(&t.Batch, c.name(counter), nft.ObjectCounter)
	}
}

// writeNodes updates the maps in which the rules look up a node's address and interface by its mark.
func (l *layout) writeNodes(t *transaction, added, removed []*node) {
	for _, n := range added {
		t.add(l.familyOf(n.address).nodes, nft.Element{Key: n.mark.bytes(), Value: n.address.AsSlice()})
		if n.device != 0 {
			t.add(l.devices, nft.Element{Key: n.mark.bytes(), Value: nft.Host32(uint32(n.device))})
		}
	}
	for _, n := range removed {
		t.delete(l.familyOf(n.address).nodes, nft.Element{Key: n.mark.bytes()})
		if n.device != 0 {
			t.delete(l.devices, nft.Element{Key: n.mark.bytes()})
		}
	}
}

// writeFrontend maps a frontend's socket to the mark of its profile, or removes the socket if it has no
// profile.
func (l *layout) writeFrontend(t *transaction, front *frontend) {
	var want mark
	if front.profile != nil {
		want = front.profile.mark
	}

	family, key := l.familyOf(front.ID.Address), nft.SocketKey(front.ID.Socket())
	t.replace(family.frontends, key, front.installed, want)
	front.installed = want
}

// writeProfile recomputes a profile's slots, and writes those that have changed. It also adds the source
// ranges of a new profile, and deletes the ranges and slots of an unused one. A profile with pending slots is
// recorded as unsettled, so that maintain writes it again.
func (k *kernelTable) writeProfile(t *transaction, p *profile, now time.Time) {
	isUsed := len(p.frontends) > 0
	switch {
	case isUsed && !p.installed:
		p.slots = [slotCount]mark{}
		p.pending = map[int]pendingSlot{}
		for _, e := range p.sourceElements() {
			t.add(p.cache.family.sources, e)
		}
	case !isUsed && p.installed:
		for _, e := range p.sourceElements() {
			t.delete(p.cache.family.sources, e)
		}
	case !isUsed:
		return
	}

	previous := p.want
	p.want = [slotCount]mark{}
	if isUsed {
		k.model.chooseNodes(p)
	}
	if p.installed && p.want != previous {
		p.cache.scanBy(now)
	}
	p.installed = isUsed

	for slot := range slotCount {
		k.layout.writeSlot(t, p, slot, now)
	}
	if len(p.pending) > 0 {
		k.model.unsettled[p] = struct{}{}
	} else {
		delete(k.model.unsettled, p)
	}
}

// writeSlot moves a slot toward its wanted node. Handshakes in progress are not cached, so an immediate
// switch would break them. The new node is therefore pending for settleDelay, during which it gets only new
// flows. The switch is immediate if the slot had no node, is being deleted, or its cache has just overflowed.
func (l *layout) writeSlot(t *transaction, p *profile, slot int, now time.Time) {
	want, current, pending := p.want[slot], p.slots[slot], p.pending[slot]
	if want == current && pending.node == 0 {
		return
	}
	key := slotKey(p.mark, slot)

	// A full cache would lose the handshakes of a pending node.
	cacheHasRoom := now.Sub(p.cache.overflowedAt) > 2*maintenanceInterval
	hasHandshakes := current != 0 && current != markRefuse && current != markUnreachable
	hasSettled := pending.node == want && now.Sub(pending.since) >= settleDelay

	if want != 0 && want != current && hasHandshakes && cacheHasRoom && !hasSettled {
		if pending.node != want {
			t.replace(l.pending, key, pending.node, want)
			p.pending[slot] = pendingSlot{want, now}
		}
		return
	}

	t.replace(l.pending, key, pending.node, 0)
	delete(p.pending, slot)
	t.replace(l.slots, key, current, want)
	p.slots[slot] = want
}

// sourceElements returns the client ranges that may use the profile's frontends, as set elements in which
// admitChain looks up a packet's mark and source address. The kernel compares ranges in network byte order.
func (p *profile) sourceElements() (elements []nft.Element) {
	id := binary.BigEndian.AppendUint32(nil, uint32(p.mark))
	for _, prefix := range p.sources {
		if prefix.Addr().Is4() != p.cache.family.Is4() {
			continue
		}
		last := prefix.Addr().AsSlice()
		for bit := prefix.Bits(); bit < prefix.Addr().BitLen(); bit++ {
			last[bit/8] |= 0x80 >> (bit % 8)
		}
		elements = append(elements, nft.Element{Key: slices.Concat(id, prefix.Addr().AsSlice()), Last: slices.Concat(id, last)})
	}
	return elements
}

// savedFlow is an entry of a table that is being replaced.
type savedFlow struct {
	key    flowKey
	tenant lb.TenantID
	// set is setFlows, setClosing or setLearned.
	set     string
	target  netip.Addr
	expires time.Duration
}

// saveFlows reads the cached flows before a rebuild replaces the table, so that restoreFlows can keep open
// connections on their nodes. It returns target addresses instead of marks, because another process may have
// written the table.
func (k *kernelTable) saveFlows() (flows []savedFlow, err error) {
	read := func(s *nft.Set, visit func(nft.Element)) {
		err = errors.Join(err, nl.IgnoreInterrupted(k.layout.Elements(k.conn, s, visit)))
	}

	for _, family := range k.layout.families() {
		addresses := map[mark]netip.Addr{}
		read(family.nodes, func(e nft.Element) { addresses[decodeMark(e.Key)], _ = netip.AddrFromSlice(e.Value) })

		tenants := map[mark]lb.TenantID{}
		read(family.caches, func(e nft.Element) { tenants[decodeMark(e.Key)] = lb.TenantID(e.Comment) })

		for c, tenant := range tenants {
			for _, set := range []string{setFlows, setClosing, setLearned} {
				read(&nft.Set{Name: cacheObjectName(c, set)}, func(e nft.Element) {
					if target := addresses[decodeMark(e.Value)]; target.IsValid() && len(e.Key) == int(family.flowLen()) {
						flows = append(flows, savedFlow{family.decodeFlowKey(e.Key), tenant, set, target, e.Expires})
					}
				})
			}
		}
	}
	return flows, err
}

// restoreFlows adds the flows from saveFlows to the new table. It skips a flow that has expired, that does
// not fit its set, or whose socket is no longer a frontend of the same tenant.
func (k *kernelTable) restoreFlows(t *transaction, flows []savedFlow, now time.Time) {
	type entry struct {
		set *nft.Set
		key flowKey
	}
	restored := map[entry]bool{}

	for _, flow := range flows {
		front := k.model.frontends[flow.key.socket]
		if front == nil || front.ID.Tenant != flow.tenant || flow.expires <= 0 {
			continue
		}

		c := front.profile.cache
		set := c.flows
		switch flow.set {
		case setClosing:
			set = c.closing
		case setLearned:
			set = c.learned
		}
		if restored[entry{set, flow.key}] || len(t.adds[set]) >= int(set.Size) {
			continue
		}

		restored[entry{set, flow.key}] = true
		n := k.model.nodes.ensure(flow.target, now)
		t.add(set, nft.Element{Key: flow.key.bytes(), Value: n.mark.bytes(), Expires: flow.expires})
	}
}
