package ipam

import (
	"container/heap"
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
)

// rangeAllocator finds the lowest free address in a pool's ranges without rescanning them. Every
// address before the cursor (rangeIndex, next) is either in use or in the freed heap. The cursor
// and the heap only speed up the search and never affect its result.
type rangeAllocator struct {
	ranges   []Range      // the pool's ranges in spec order, without parts that overlap each other or an older pool
	overlaps []ownedRange // overlapping ranges that belong to older pools
	size     int64
	held     int64   // number of addresses in ranges that are in use, except skipped ones
	subnets  []Range // see Pool.Subnets
	skipped  int64   // number of addresses for which skips is true

	rangeIndex int        // index of the range that is being scanned
	next       netip.Addr // address at which the scan resumes
	freed      freedHeap
}

type ownedRange struct {
	Range
	pool string
}

// position orders addresses by range, then address.
type position struct {
	rangeIndex int
	address    netip.Addr
}

func (p position) less(o position) bool {
	return p.rangeIndex < o.rangeIndex || p.rangeIndex == o.rangeIndex && p.address.Less(o.address)
}

// newRangeAllocator returns the search for free addresses in one IP family of an address pool. cuts are the
// parts of the pool's ranges that belong to older pools. The size stops at MaxInt64, which an IPv6 range can
// exceed.
func newRangeAllocator(ranges []Range, cuts []ownedRange) *rangeAllocator {
	a := &rangeAllocator{ranges: ranges, overlaps: cuts}
	for _, r := range ranges {
		if n := r.Size(); a.size > math.MaxInt64-n {
			a.size = math.MaxInt64
		} else {
			a.size += n
		}
	}
	a.rewind()
	return a
}

// rewind restarts the search at the first address.
func (a *rangeAllocator) rewind() {
	a.rangeIndex, a.freed = 0, nil
	if len(a.ranges) > 0 {
		a.next = a.ranges[0].First
	}
}

// index returns the index of the range that contains addr, or -1.
func (a *rangeAllocator) index(addr netip.Addr) int {
	return slices.IndexFunc(a.ranges, func(r Range) bool { return r.Contains(addr) })
}

func (a *rangeAllocator) free() int64 { return a.size - a.skipped - a.held }

// setSubnets records the pool's subnets, and counts the addresses in them that are allocated only on request, such
// as IPv4 addresses that end in .0 or .255. The count keeps the number of free addresses correct without a scan.
func (a *rangeAllocator) setSubnets(subnets []Range) {
	a.subnets = subnets
	for _, r := range a.ranges {
		_, inside := r.subtract(subnets)
		for _, part := range inside {
			if part.First.Is6() {
				if a.skips(part.First) {
					a.skipped++
				}
				continue
			}
			first, end := int64(binary.BigEndian.Uint32(part.First.AsSlice())), int64(binary.BigEndian.Uint32(part.Last.AsSlice()))+1
			a.skipped += (end+255)/256 - (first+255)/256 // .0
			a.skipped += end/256 - first/256             // .255
		}
	}
}

// skips reports whether addr is allocated only on request.
func (a *rangeAllocator) skips(addr netip.Addr) bool {
	if b := addr.As16(); addr.Is6() {
		return [8]byte(b[8:]) == [8]byte{} && slices.ContainsFunc(a.subnets, func(r Range) bool { return r.First == addr })
	}
	last := addr.As16()[15]
	return (last == 0 || last == 255) && slices.ContainsFunc(a.subnets, func(r Range) bool { return r.Contains(addr) })
}

// find scans the ranges for the first address that is usable and not skipped.
func (a *rangeAllocator) find(usable func(netip.Addr) bool) (netip.Addr, bool) {
	for _, r := range a.ranges {
		for at := r.First; at.IsValid() && r.Contains(at); at = at.Next() {
			if !a.skips(at) && usable(at) {
				return at, true
			}
		}
	}
	return netip.Addr{}, false
}

// lowestFree returns the lowest address that is not in use according to held. The boolean result is
// false if all addresses are in use.
func (a *rangeAllocator) lowestFree(held func(netip.Addr) bool) (netip.Addr, bool) {
	for len(a.freed) > 0 {
		if addr := a.freed[0].address; !held(addr) {
			return addr, true
		}
		heap.Pop(&a.freed)
	}
	for a.rangeIndex < len(a.ranges) {
		for r := a.ranges[a.rangeIndex]; a.next.IsValid() && r.Contains(a.next); a.next = a.next.Next() {
			if !held(a.next) && !a.skips(a.next) {
				return a.next, true
			}
		}
		a.rangeIndex++
		if a.rangeIndex < len(a.ranges) {
			a.next = a.ranges[a.rangeIndex].First
		}
	}
	return netip.Addr{}, false
}

func (a *rangeAllocator) markUsed(addr netip.Addr) {
	if !a.skips(addr) {
		a.held++
	}
}

func (a *rangeAllocator) markFree(addr netip.Addr) {
	if !a.skips(addr) {
		a.held--
	}
}

// revisit makes lowestFree consider addr, which is in range i, again.
func (a *rangeAllocator) revisit(i int, addr netip.Addr) {
	if p := (position{i, addr}); !a.skips(addr) && p.less(position{a.rangeIndex, a.next}) {
		heap.Push(&a.freed, p)
	}
}

type freedHeap []position

func (h freedHeap) Len() int           { return len(h) }
func (h freedHeap) Less(i, j int) bool { return h[i].less(h[j]) }
func (h freedHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *freedHeap) Push(x any)        { *h = append(*h, x.(position)) }
func (h *freedHeap) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	*h = (*h)[:last]
	return x
}
