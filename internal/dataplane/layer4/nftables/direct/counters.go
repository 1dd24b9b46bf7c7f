package direct

import (
	"errors"
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/telemetry"
	"golang.org/x/sys/unix"
)

// countAs counts the packet for its frontend. The rule ends if the frontend has just been removed.
func (f *family) countAs(kind portcount.Kind) nft.Rule {
	return f.ownFlow().socket().In(f.counters[kind])
}

// countFlowChain counts a new flow whose node has been chosen.
func (l *layout) countFlowChain(f *family) nft.Chain {
	return f.newChain(f.chain("count_flow"),
		nft.Join(nft.PacketMark().Is(markRefuse.bytes()...), f.countAs(portcount.Rejected), nft.Return()),
		nft.Join(nft.PacketMark().Is(markUnreachable.bytes()...), f.countAs(portcount.Rejected), nft.Return()),
		f.countAs(portcount.Accepted),
	)
}

// denyChain drops a packet, and counts it as a rejection if it would have started a flow.
func (l *layout) denyChain(f *family) nft.Chain {
	return f.newChain(f.chain("deny"),
		nft.Join(isSYN(), f.countAs(portcount.Rejected)),
		nft.Join(nft.IsUDP(), f.countAs(portcount.Rejected)),
		nft.Drop(),
	)
}

// writeCounters creates or deletes the traffic counters of a frontend. During a rebuild, they continue from
// the values of the old table. They restart from zero if another load balancer has taken over the socket.
func (l *layout) writeCounters(t *transaction, front *frontend) {
	var owner string
	if front.profile != nil {
		owner = portcount.Owner(front.ID)
	}
	if owner == front.countedFor {
		return
	}

	key := nft.SocketKey(front.ID.Socket())
	port := t.savedCounters[string(key)]
	if port == nil || port.Owner() != owner {
		port = portcount.NewPort(owner)
	}

	for kind, set := range l.familyOf(front.ID.Address).counters {
		if front.countedFor != "" {
			t.delete(set, nft.Element{Key: key})
		}
		if owner != "" {
			c := port[kind]
			t.add(set, nft.Element{Key: key, Comment: c.Comment, Packets: c.Packets, Bytes: c.Bytes})
		}
	}
	front.countedFor = owner
}

// saveCounters reads the traffic counters before a rebuild replaces the table, so that the new table
// continues from the same values. The table may have none.
func (k *kernelTable) saveCounters() map[string]*portcount.Port {
	saved := map[string]*portcount.Port{}
	for _, family := range k.layout.families() {
		ports, err := family.counters.Read(k.layout.Table, k.conn)
		if err != nil && !errors.Is(err, unix.ENOENT) {
			k.log.Warn("failed to read the traffic counters for direct forwarding; they restart from zero", "err", err)
		}
		maps.Copy(saved, ports)
	}
	return saved
}

// Serves reports whether the packets that reach a socket from the network are forwarded and counted here.
func (f *Forwarder) Serves(s lb.Socket) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.table.err == nil && f.model.frontends[s] != nil
}

// Samples returns the traffic counters of the directly forwarded frontends that have had traffic, for the
// tenants' traffic metrics. It reads through the netlink socket c, and fails if the table is replaced
// meanwhile.
func (f *Forwarder) Samples(c *nl.Conn) ([]telemetry.Sample, error) {
	before := f.tableState()
	if !before.exists {
		return nil, nil
	}

	var samples []telemetry.Sample
	for _, family := range f.layout.families() {
		ports, err := family.counters.Read(f.layout.Table, c)
		if before.failed && errors.Is(err, unix.ENOENT) {
			return nil, nil // See failClosed.
		}
		if err != nil {
			return nil, err
		}
		samples = slices.Grow(samples, len(ports))
		for key, p := range ports {
			if p.HasTraffic() {
				samples = append(samples, p.Sample(family.decodeSocket([]byte(key))))
			}
		}
	}

	// The old table keeps counting after saveCounters, so its values can exceed those of the new one.
	if f.tableState() != before {
		return nil, errors.New("the table for direct forwarding was replaced while its counters were read")
	}
	return samples, nil
}

// tableState changes whenever the table is replaced or deleted.
type tableState struct {
	exists, failed bool
	rebuilds       int
}

func (f *Forwarder) tableState() tableState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return tableState{exists: f.table.handle != 0, failed: f.table.err != nil, rebuilds: f.table.rebuilds}
}
