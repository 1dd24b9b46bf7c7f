// Package fairshare records who holds a finite resource, and decides who pays when it runs out.
//
// Holders form a tree, and a path names one of them, such as a namespace and its Service, or a load
// balancer and its client. At each level, the holder with the most pays first. Many light holders
// therefore cannot displace the neighbors of their parent.
package fairshare

import (
	"container/heap"
	"container/list"
	"net"
	"net/netip"

	"fairlead.dev/fairlead/internal/util/fairuse"
)

// LightClient is the number of connections or flows up to which a client is not singled out.
const LightClient = 16

// StandsOut reports whether a client that holds part of a total is more than one of a crowd.
func StandsOut(held, total int) bool {
	const crowdSize = 256
	return held > max(LightClient, total/crowdSize)
}

// ClientMask6 returns the mask of the addresses that count as one IPv6 client.
func ClientMask6() []byte { return net.CIDRMask(clientBits6, 8*net.IPv6len) }

const clientBits6 = 64

// Client returns the addresses that count as one client. An IPv6 host can use all of its /64.
func Client(address netip.Addr) netip.Prefix {
	address = address.Unmap()
	return netip.PrefixFrom(address, min(address.BitLen(), clientBits6)).Masked()
}

// Tracker holds items of type T. All its paths must have the same length, except where a method takes a
// prefix. The zero value is empty. It is not safe for concurrent use.
type Tracker[K comparable, T any] struct {
	root holder[K, T]
}

// Entry is one item of a Tracker.
type Entry[K comparable, T any] struct {
	Item   T
	amount int
	// holder is nil once the entry has been removed.
	holder  *holder[K, T]
	element *list.Element
}

type holder[K comparable, T any] struct {
	key    K
	parent *holder[K, T]
	// held includes the amounts of all descendants.
	held int
	// rank is the index in parent.ranking.
	rank int

	children map[K]*holder[K, T]
	ranking  ranking[K, T]
	// entries starts with the oldest. Only a holder without children has any.
	entries list.List
}

// Add records that the holder at path has an amount of the resource for item.
func (l *Tracker[K, T]) Add(item T, amount int, path ...K) *Entry[K, T] {
	h := &l.root
	for _, key := range path {
		h = h.child(key)
	}

	e := &Entry[K, T]{Item: item, holder: h}
	e.element = h.entries.PushBack(e)
	e.Resize(amount)
	return e
}

// Held returns the total amount of the holder at a prefix of a path.
func (l *Tracker[K, T]) Held(prefix ...K) int {
	if h := l.find(prefix); h != nil {
		return h.held
	}
	return 0
}

// Room returns how much more the holder at path may take of a resource that cannot be taken back. At each
// level, a holder gets fairuse.Share of what its siblings leave.
func (l *Tracker[K, T]) Room(capacity int, path ...K) int {
	room := capacity - l.Held()
	for depth := range path {
		held := l.Held(path[:depth+1]...)
		capacity = fairuse.Share(capacity, l.Held(path[:depth]...)-held)
		room = min(room, capacity-held)
	}
	return max(room, 0)
}

// IsAboveShare reports whether a top-level holder has more than fairuse.Share of what the others leave.
func (l *Tracker[K, T]) IsAboveShare(capacity int, key K) bool {
	held := l.Held(key)
	return held > fairuse.Share(capacity, l.Held()-held)
}

// Heaviest follows the heaviest holders down from a prefix of a path. It returns no entries if there is none.
func (l *Tracker[K, T]) Heaviest(prefix ...K) Entries[K, T] {
	return l.find(prefix).heaviest()
}

// Victim chooses who loses an entry when the resource is full and the holder at path needs one more unit. It returns
// the entries of a heavier holder, or none if taking one would only make the newcomer the heavier of the two. The
// first depth keys of path select the part of the tree that is full, such as one tenant.
func (l *Tracker[K, T]) Victim(depth int, path ...K) Entries[K, T] {
	h := l.find(path[:depth])
	for _, key := range path[depth:] {
		if h == nil || len(h.ranking) == 0 {
			break
		}

		heaviest, own := h.ranking[0], h.children[key]
		if own == nil || heaviest.held > own.held+1 {
			return heaviest.heaviest()
		}
		h = own
	}
	return Entries[K, T]{}
}

// Items returns all items, in no particular order.
func (l *Tracker[K, T]) Items() []T { return l.root.appendItems(nil) }

// Shed removes the newest entries of the heaviest holders until the rest fits into capacity, and returns
// their items.
func (l *Tracker[K, T]) Shed(capacity int) (items []T) {
	for l.Held() > max(capacity, 0) {
		e := l.Heaviest().Newest()
		e.Remove()
		items = append(items, e.Item)
	}
	return items
}

// find returns the holder that a path or a prefix of one names, such as a tenant or one of its clients. It
// returns nil if that holder has no entries. The empty path names the root, which holds the total.
func (l *Tracker[K, T]) find(path []K) *holder[K, T] {
	h := &l.root
	for _, key := range path {
		h = h.children[key]
		if h == nil {
			return nil
		}
	}
	return h
}

// Entries gives access to the entries of one holder.
type Entries[K comparable, T any] struct{ holder *holder[K, T] }

// Oldest returns the entry that was added or touched first, or nil.
func (e Entries[K, T]) Oldest() *Entry[K, T] {
	if e.holder == nil {
		return nil
	}
	return e.holder.entries.Front().Value.(*Entry[K, T])
}

// Newest returns the entry that was added or touched last, or nil.
func (e Entries[K, T]) Newest() *Entry[K, T] {
	if e.holder == nil {
		return nil
	}
	return e.holder.entries.Back().Value.(*Entry[K, T])
}

// Amount returns the amount that the entry holds.
func (e *Entry[K, T]) Amount() int { return e.amount }

// Resize changes the amount. Like Touch and Remove, it does nothing after Remove.
func (e *Entry[K, T]) Resize(amount int) {
	for h := e.holder; h != nil; h = h.parent {
		h.held += amount - e.amount
		if h.parent != nil {
			heap.Fix(&h.parent.ranking, h.rank)
		}
	}
	e.amount = amount
}

// Touch makes e the newest entry of its holder.
func (e *Entry[K, T]) Touch() {
	if e.holder != nil {
		e.holder.entries.MoveToBack(e.element)
	}
}

// Remove deletes the entry, and the holders that have no other.
func (e *Entry[K, T]) Remove() {
	h := e.holder
	if h == nil {
		return
	}
	e.Resize(0)
	h.entries.Remove(e.element)
	e.holder = nil

	for ; h.parent != nil && h.isEmpty(); h = h.parent {
		heap.Remove(&h.parent.ranking, h.rank)
		delete(h.parent.children, h.key)
	}
}

func (h *holder[K, T]) isEmpty() bool { return h.entries.Len() == 0 && len(h.children) == 0 }

func (h *holder[K, T]) appendItems(items []T) []T {
	for e := h.entries.Front(); e != nil; e = e.Next() {
		items = append(items, e.Value.(*Entry[K, T]).Item)
	}
	for _, child := range h.ranking {
		items = child.appendItems(items)
	}
	return items
}

// child creates the child if necessary.
func (h *holder[K, T]) child(key K) *holder[K, T] {
	if h.children == nil {
		h.children = map[K]*holder[K, T]{}
	}
	if h.children[key] == nil {
		h.children[key] = &holder[K, T]{key: key, parent: h}
		heap.Push(&h.ranking, h.children[key])
	}
	return h.children[key]
}

// heaviest accepts a nil receiver.
func (h *holder[K, T]) heaviest() Entries[K, T] {
	if h == nil || h.isEmpty() {
		return Entries[K, T]{}
	}
	for len(h.ranking) > 0 {
		h = h.ranking[0]
	}
	return Entries[K, T]{h}
}

// ranking is a heap that starts with the heaviest holder.
type ranking[K comparable, T any] []*holder[K, T]

func (r ranking[K, T]) Len() int           { return len(r) }
func (r ranking[K, T]) Less(i, j int) bool { return r[i].held > r[j].held }

func (r ranking[K, T]) Swap(i, j int) {
	r[i], r[j] = r[j], r[i]
	r[i].rank, r[j].rank = i, j
}

func (r *ranking[K, T]) Push(element any) {
	h := element.(*holder[K, T])
	h.rank = len(*r)
	*r = append(*r, h)
}

func (r *ranking[K, T]) Pop() any {
	last := len(*r) - 1
	h := (*r)[last]
	(*r)[last] = nil
	*r = (*r)[:last]
	return h
}
