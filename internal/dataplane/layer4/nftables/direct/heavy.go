package direct

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

// clientsOverShare finds the heavy clients of a set of flows: those that hold more than 80% of the entries
// that the other clients leave free. held is the number of entries of each client, and size is the set's
// capacity. The result maps each heavy client to the number of entries that it must give up.
//
// A client that was heavy stays so until it is 10% below its share, because it could otherwise fill the set
// again before the next scan.
func clientsOverShare(held map[netip.Prefix]int, size int, wasHeavy map[netip.Prefix]bool) map[netip.Prefix]int {
	var total int
	for _, n := range held {
		total += n
	}

	excesses := map[netip.Prefix]int{}
	for client, n := range held {
		share := dataplane.TenantShare(size, total-n)
		if fairshare.StandsOut(n, size) && (n > share || wasHeavy[client] && n >= share-share/10) {
			excesses[client] = max(n-share, 0)
		}
	}
	return excesses
}

// shareCache keeps a few clients from filling a tenant's cache. After the cache has overflowed, it stops the
// caching of the heavy clients' new flows, and returns their excess entries for deletion. It picks only
// entries whose slot leads to the same node, so deleting them breaks no connection.
func (s *scanner) shareCache(c *cache, entries []entry, now time.Time) (excess []entry, err error) {
	// Wait for an overflow before limiting clients. The overflow also tells the drains that the cache lacks
	// flows; see readCounters.
	if len(c.heavyClients) == 0 && now.Sub(c.overflowedAt) > idleScanInterval {
		return nil, nil
	}

	heavy := map[netip.Prefix]bool{}
	for _, set := range []*nft.Set{c.flows, c.closing} {
		inSet := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.set != set })
		held := map[netip.Prefix]int{}
		for _, e := range inSet {
			held[e.client()]++
		}

		toEvict := clientsOverShare(held, int(set.Size), c.heavyClients)
		for client := range toEvict {
			heavy[client] = true
		}
		for _, e := range inSet {
			if toEvict[e.client()] > 0 && s.followsSlot(e) {
				toEvict[e.client()]--
				excess = append(excess, e)
			}
		}
	}

	if len(heavy) > 0 {
		c.scanBy(now.Add(idleScanInterval))
	}
	return excess, s.writeHeavyClients(c, heavy)
}

func (e entry) client() netip.Prefix { return fairshare.Client(e.key.client.Addr()) }

// followsSlot reports whether a cached flow would reach the same node by its hash alone. Only such entries
// can be evicted from a full cache without breaking a connection.
func (s *scanner) followsSlot(e entry) bool {
	front := s.model.frontends[e.key.socket]
	if front == nil {
		return false
	}
	p := front.profile
	slot := slotOf(p.key.Hash, e.key.client)
	return p.slots[slot] == e.node && p.want[slot] == e.node
}

// writeHeavyClients updates the kernel's set of clients whose new flows are not cached, so that it equals
// heavy.
func (s *scanner) writeHeavyClients(c *cache, heavy map[netip.Prefix]bool) error {
	t := newTransaction()
	for client := range c.heavyClients {
		if !heavy[client] {
			t.delete(c.heavy, nft.Element{Key: client.Addr().AsSlice()})
		}
	}
	for client := range heavy {
		if !c.heavyClients[client] {
			t.add(c.heavy, nft.Element{Key: client.Addr().AsSlice()})
		}
	}
	if len(t.adds)+len(t.deletes) == 0 {
		return nil
	}

	t.writeElements(s.layout.Table)
	if err := s.table.conn.Commit(&t.Batch); err != nil {
		return fmt.Errorf("writing set %s: %w", c.heavy.Name, err)
	}
	c.heavyClients = heavy
	return nil
}
