package nftables

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

// splitSeed differs from hashSeed, so that the choice of a target is independent of the choice of
// its backend.
const splitSeed = 0x5b117

// bucket is the slot table and target port for one hash value of a frontend with weighted backends.
// A bucket that refuses its clients has port 0 and a mark without a slot table ID.
type bucket struct {
	mark mark
	port uint16
}

// backend is a target group and target port that a route forwards to.
type backend struct {
	bucket
	tag tag
}

// backend returns the backend of r with the given group and target port. r may be nil.
func (r *route) backend(t tag, port uint16) (backend, bool) {
	if r != nil {
		for _, b := range r.backends {
			if b.tag == t && b.port == port {
				return b, true
			}
		}
	}
	return backend{}, false
}

// split divides the clients of r among its backends, which are in the order of f.f.Split.
func (r *route) split(f *frontend) {
	shares := lb.FailOver(f.f.Split, func(i int) bool { return len(f.pools[i].slotTable.want) > 0 })
	r.mark, r.port, r.hasPort = markBase|f.pools[0].slotTable.key.bits(), 0, false
	r.buckets = slices.Repeat([]bucket{{mark: r.mark}}, slots)
	for i := range r.buckets {
		if at := lb.PickShare(shares, uint32(i), slots); at >= 0 {
			r.buckets[i] = r.backends[at].bucket
		}
	}
}

// appendBucketDiff adds to c the changes to a port with weighted backends. Each bucket maps one hash value of the
// client to a backend's slot table and target port. Only the buckets that differ are rewritten.
func (s *socket) appendBucketDiff(c *change, f *family, want, have []bucket) {
	o := owner{socket: s}
	for i := range max(len(want), len(have)) {
		want, have, key := slotAt(want, i), slotAt(have, i), append(nft.SocketKey(s.key), nft.Host32(uint32(i))...)
		if want == have {
			continue
		}
		if have != (bucket{}) {
			c.delete(f.splitMarks, o, key)
			c.delete(f.splitPorts, o, key)
		}
		if want != (bucket{}) {
			c.add(f.splitMarks, o, key, markKey(want.mark), "")
			c.add(f.splitPorts, o, key, nft.Network16(want.port), "")
		}
	}
}

// bucketKey is the key of the client's bucket in splitMarks and splitPorts.
func (f *family) bucketKey(socket nft.Field, by mark) nft.Field {
	return nft.Key(socket, f.hashClient(nft.Hash{Modulus: slots, Seed: splitSeed, Scratch: 32}, by))
}

// selectBackend returns a rule that replaces a mark without a slot table ID by that of a backend.
func (f *family) selectBackend(by mark) nft.Rule {
	ofBackend := f.splitMarks.Lookup(f.bucketKey(f.Socket(), by))
	return nft.Join(markBitsAre(markHashClientIP|(markIDs-1), by), f.Match(), nft.SetConntrackMark(ofBackend))
}
