package layer7

import (
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

// A Server reports how many bytes of a buffered body it has received, but not how much memory they take. Envoy can
// keep each read of 512 bytes in a block of 16 KiB. Assuming that for every body would blame the wrong tenants, and
// ignoring it would let a few slow uploads fill the heap.
//
// Buffered bodies therefore have a limit of their own, which rests on two measurements. They can always hold as many
// bytes as fit into bodyHeapShare in the worst case. Beyond that, the heap must not grow by more than bodyHeapShare.
// Only buffered uploads are reset to enforce this, starting with the tenant that has the most bytes in them.

const (
	// bodyHeapShare is a part of the Server's memory limit.
	bodyHeapShare = 1.0 / 8
	// worstBodyOverhead is the most memory that one byte of a buffered body takes.
	worstBodyOverhead = (16 << 10) / 512
)

// heapSample is the size of the heap in bytes, without what transfers are known to hold. It is zero if there is none.
type heapSample struct {
	bytes int64
	at    time.Time
}

// bodyLimiter decides which buffered uploads must end. It does no I/O. The zero value is ready for use.
type bodyLimiter struct {
	// settled is the lowest sample since the bodies were last known to be within their guaranteed bytes.
	settled heapSample
	// pending can replace settled once the Server has had time to report the bodies that it held at that time.
	pending heapSample
}

func bodyAllowance(load Load) int64 { return int64(float64(load.MemoryLimit) * bodyHeapShare) }

// observe follows a heap that shrinks. Call it in every round.
func (b *bodyLimiter) observe(heap int64, now time.Time) {
	if b.settled.at.IsZero() || heap < b.settled.bytes {
		b.settled = heapSample{bytes: heap, at: now}
	}
}

// needsReports reports whether the heap has grown so much that decide must see the long requests.
func (b *bodyLimiter) needsReports(load Load) bool {
	return !b.settled.at.IsZero() && load.heapBytes()-b.settled.bytes > bodyAllowance(load)/2
}

// decide returns the uploads to reset. heap omits what transfers hold apart from their bodies. isReporting is false
// if the Server sends no reports, so that requests is incomplete.
func (b *bodyLimiter) decide(load Load, heap int64, requests []LongRequest, isReporting bool, now time.Time) []*transfer {
	b.observe(heap, now)
	uploads, total := bufferedUploads(requests)
	guaranteed := bodyAllowance(load) / worstBodyOverhead

	switch {
	case !isReporting || total > guaranteed:
		b.pending = heapSample{}
	case b.pending.at.IsZero():
		b.pending = heapSample{bytes: heap, at: now}
	case now.Sub(b.pending.at) >= reportDelay:
		b.settled = heapSample{bytes: min(b.pending.bytes, heap), at: now}
		b.pending = heapSample{bytes: heap, at: now}
	}

	growth := heap - b.settled.bytes
	if total <= guaranteed || growth <= bodyAllowance(load) {
		return nil
	}
	fitting := float64(total) * float64(bodyAllowance(load)) / float64(growth)
	return heaviestTransfers(uploads, max(int64(fitting), guaranteed))
}

// bufferedUploads returns a transfer for each request with a buffered body, and the sum of their bytes.
func bufferedUploads(requests []LongRequest) (uploads []*transfer, total int64) {
	for _, r := range requests {
		if r.Buffered == 0 {
			continue
		}
		total += r.Buffered
		uploads = append(uploads, &transfer{
			tenant: lb.TenantID(r.Route.Namespace),
			route:  r.Route.Name,
			client: fairshare.Client(r.Client),
			bytes:  r.Buffered,
			resets: []connection{r.clientSide()},
		})
	}
	return uploads, total
}
