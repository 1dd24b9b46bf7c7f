package ipam

import (
	"fmt"
	"math/rand"
	"net/netip"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// queue mimics the manager's allocator: it retries all pending requests, oldest first, whenever an
// address may have been freed.
type queue struct {
	*Allocations
	requests map[Ref]Request
	waiting  map[Ref]bool
	had      map[Ref][]netip.Addr // most recent addresses of each LoadBalancer
}

func (q *queue) serve(t *rapid.T) {
	var refs []Ref
	for r := range q.waiting {
		refs = append(refs, r)
	}
	slices.SortFunc(refs, func(a, b Ref) int { return CompareRequests(q.requests[a], q.requests[b]) })
	for i, r := range refs {
		n := q.requests[r]
		if d := allocateAll(q.Allocations, n); !d.IsPending() {
			delete(q.waiting, r)
			for _, older := range refs[:i] {
				o := q.requests[older]
				if q.waiting[older] && o.Namespace == n.Namespace && slices.Equal(o.Ports, n.Ports) && slices.Equal(o.Addresses, n.Addresses) {
					t.Fatalf("%s was served before the older identical request %s", r, older)
				}
			}
		}
	}
}

func allocatedAddresses(l *Allocations, r Ref) (out []netip.Addr) {
	for _, e := range l.HeldBy(r) {
		if e.Phase == Allocated && !slices.Contains(out, e.Address) {
			out = append(out, e.Address)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return out
}

func (q *queue) portsOf(r Ref) []Port {
	return portsOf(r, slices.DeleteFunc(q.HeldBy(r), func(e Entry) bool { return e.Phase != Allocated }))
}

// This test runs random operations against each type of pool. No port belongs to two LoadBalancers,
// an unchanged request keeps its address, and waiting requests succeed, oldest first, as addresses
// are freed.
func TestInvariantsForAllPoolTypes(t *testing.T) {
	pools := map[string]func() Pool{
		"whole": func() Pool {
			return Pool{Name: "public", Created: time.Unix(1, 0), SharingPolicy: SharingNone, MaxPerTenant: Unlimited, Requestable: true, Ranges: []Range{mustRangeRapid("192.0.2.0/30")}}
		},
		"shared": func() Pool {
			return Pool{Name: "public", Created: time.Unix(1, 0), SharingPolicy: SharingAny, MaxPerTenant: Unlimited, Requestable: true, Ranges: []Range{mustRangeRapid("192.0.2.0/31")}}
		},
		"by port": func() Pool {
			return Pool{Name: "public", Created: time.Unix(1, 0), ByPort: true, SharingPolicy: SharingAny, MaxPerTenant: Unlimited, Requestable: true, Ranges: []Range{mustRangeRapid("192.0.2.0/31")}}
		},
		"hosts": func() Pool { return hostsPool("80-90") },
	}
	for name, make := range pools {
		t.Run(name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) { checkPoolInvariants(t, make()) })
		})
	}
}

func checkPoolInvariants(t *rapid.T, p Pool) {
	q := &queue{Allocations: New(), requests: map[Ref]Request{}, waiting: map[Ref]bool{}, had: map[Ref][]netip.Addr{}}
	q.SetPools([]Pool{p})
	q.SetHosts(map[string][]netip.Addr{"edge": {netip.MustParseAddr("192.0.2.200")}}, nil)
	clock := int64(0)
	some := func(of map[Ref]Request) (Ref, bool) {
		var refs []Ref
		for r := range of {
			refs = append(refs, r)
		}
		if len(refs) == 0 {
			return Ref{}, false
		}
		slices.SortFunc(refs, compareRefs)
		return rapid.SampledFrom(refs).Draw(t, "who"), true
	}
	ports := func() (out []Port) {
		for _, n := range rapid.SliceOfNDistinct(rapid.Int32Range(80, 83), 1, 2, rapid.ID).Draw(t, "ports") {
			out = append(out, Port{"TCP", n})
		}
		return SortPorts(out)
	}
	settle := func() {
		q.serve(t)
		q.check(t, p)
	}
	t.Repeat(map[string]func(*rapid.T){
		"request": func(t *rapid.T) {
			clock++
			n := newRequest(rapid.SampledFrom([]string{"a", "b"}).Draw(t, "namespace"), fmt.Sprintf("lb-%d", clock))
			n.Created, n.Ports = time.Unix(clock/2, 0), ports() // Pairs share a timestamp to exercise ordering by name.
			q.requests[n.Ref], q.waiting[n.Ref] = n, true
			settle()
		},
		"other ports": func(t *rapid.T) {
			if r, ok := some(q.requests); ok {
				n := q.requests[r]
				before := allocatedAddresses(q.Allocations, r)
				had := q.portsOf(r)
				n.Ports = ports()
				q.requests[r] = n
				if !q.waiting[r] {
					d := allocateAll(q.Allocations, n)
					if d.IsPending() {
						t.Fatalf("%s lost its address: %s", r, d.Message)
					}
					if after := allocatedAddresses(q.Allocations, r); len(intersect(had, n.Ports)) > 0 && !slices.Equal(before, after) {
						t.Fatalf("%s moved from %v to %v although it kept a port", r, before, after)
					}
				}
				settle()
			}
		},
		"again": func(*rapid.T) {
			if r, ok := some(q.requests); ok && !q.waiting[r] {
				before, had := allocatedAddresses(q.Allocations, r), intersect(q.portsOf(r), q.requests[r].Ports)
				// A LoadBalancer must not move away from an address on which it already has a requested
				// port.
				if d := allocateAll(q.Allocations, q.requests[r]); d.IsPending() || len(had) > 0 && !slices.Equal(before, allocatedAddresses(q.Allocations, r)) {
					t.Fatalf("%s moved although its request did not change: %+v", r, d)
				}
			}
		},
		"release": func(*rapid.T) {
			if r, ok := some(q.requests); ok {
				q.releaseAll(r)
				settle()
			}
		},
		"free": func(t *rapid.T) {
			for _, e := range q.All() {
				if e.Phase == Releasing && rapid.Bool().Draw(t, "gone") {
					q.Delete(e.Name)
				}
			}
			settle()
		},
		"restart manager": func(*rapid.T) {
			entries := q.All()
			rand.New(rand.NewSource(clock)).Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })
			hosts := q.hosts
			q.Allocations = New()
			q.SetPools([]Pool{p})
			q.SetHosts(hosts, nil)
			for _, e := range entries {
				e.Created = time.Unix(1, 0) // Persisted entries have a creation time.
				q.Set(e)
			}
			settle()
		},
	})
	// Keep releasing all addresses. Every pending request must eventually succeed.
	for len(q.waiting) > 0 {
		before := len(q.requests)
		for _, e := range q.All() {
			if e.Phase == Releasing {
				q.Delete(e.Name)
			}
		}
		q.serve(t)
		for r := range q.requests {
			if !q.waiting[r] {
				q.releaseAll(r)
			}
		}
		if len(q.requests) == before {
			t.Fatalf("requests were never served: %v", q.waiting)
		}
	}
}

func (q *queue) releaseAll(r Ref) {
	for _, e := range q.HeldBy(r) {
		if e.Phase == Allocated {
			removeHolders(q.Allocations, e, Entry{Holders: []Holder{{Ref: r}}})
		}
	}
	delete(q.requests, r)
	delete(q.waiting, r)
}

func (q *queue) check(t *rapid.T, p Pool) {
	type socket struct {
		a netip.Addr
		p Port
	}
	holder := map[socket]Ref{}
	var allocated, releasing int64
	for _, e := range q.All() {
		if e.Name != e.Key().Name() {
			t.Fatalf("entry name %s does not match key %s", e.Name, e.Key())
		}
		if e.Phase == Allocated {
			allocated++
		} else {
			releasing++
		}
		for _, h := range e.Holders {
			for _, port := range h.Ports {
				s := socket{e.Address, port}
				if other, two := holder[s]; two && other != h.Ref {
					t.Fatalf("%v is held by %s and %s", s, other, h.Ref)
				}
				holder[s] = h.Ref
				if e.ByPort() && port != e.Port {
					t.Fatalf("entry %s lists unrelated port %s", e.Name, port)
				}
			}
		}
	}
	if c := q.CountsOf("public"); c.Allocated != allocated || c.Releasing != releasing {
		t.Fatalf("counts = %+v, want %d allocated and %d releasing", c, allocated, releasing)
	}
	for r := range q.requests {
		if at := allocatedAddresses(q.Allocations, r); len(at) > 1 || len(at) == 0 && !q.waiting[r] {
			t.Fatalf("%s has addresses %v, want exactly one", r, at)
		}
	}
}
