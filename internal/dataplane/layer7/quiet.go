package layer7

import (
	"cmp"
	"math"
	"time"

	"fairlead.dev/fairlead/internal/util/deadpeer"
	"fairlead.dev/fairlead/internal/util/socketmem"
)

// To list the Server's sockets, the kernel walks those of all programs, even in other network namespaces. The Server's own
// counts are cheap. While they show that no limit is near, the list only updates metrics and finds dead peers, and the
// proxy reads it rarely.
const (
	// The pause after such a list is a multiple of the time that it took.
	quietPauseFactor = 500
	maxQuietPause    = time.Minute
	// fullSocketBytes is more than the buffers of a socket hold with the usual net.ipv4.tcp_rmem.
	fullSocketBytes = 8 << 20
)

// listingPacer holds the results of the last round that listed the sockets.
type listingPacer struct {
	// last is its time, and next is when the metrics need another list.
	last, next time.Time
	// wasQuiet is true if the round left the Server without refusals and reports.
	wasQuiet bool
}

// canSkipRound reports whether the Server's own counts in l.load are so far below all limits that limitOnce need not
// list the sockets, which is expensive.
func (l *limiters) canSkipRound(settings *limitSettings, now time.Time) bool {
	load := l.load
	if load.MemoryLimit == 0 || !l.listings.wasQuiet || now.After(l.listings.next) {
		return false
	}

	var backendSockets int
	for _, tenant := range load.Tenants {
		backendSockets += max(tenant.Requests, tenant.BackendConnections)
	}

	// Only a list finds the streams whose peers are dead, and every stream has a backend.
	if backendSockets > 0 && now.Sub(l.listings.last) > deadpeer.PollInterval {
		return false
	}

	sockets := load.Connections + backendSockets
	return sockets < l.lowestLimit(settings)/2 && l.buffers.isFarFromLimit(load, sockets)
}

// lowestLimit returns the fewest connections at which a tenant or a client is refused. canSkipRound skips the
// expensive listing of sockets while the Server is far below that. It returns 0 if a quota has changed, which
// forces a listing.
func (l *limiters) lowestLimit(settings *limitSettings) int {
	lowest := cmp.Or(l.connections.perClient, math.MaxInt)
	for id, quota := range settings.quotas {
		if !l.connections.knowsQuota(id, quota) {
			return 0
		}
		lowest = min(lowest, l.connections.usage[id].Limit)
	}
	return lowest
}

// isFarFromLimit reports whether decide would not even ask for reports, whatever a number of sockets hold.
func (b *bufferLimiter) isFarFromLimit(load Load, sockets int) bool {
	fits := func(bytes int64) bool { return !b.needsReports(load, max(bytes, load.SocketBytes)) }
	if fits(int64(sockets) * fullSocketBytes) {
		return true
	}
	// They cannot hold more than all sockets of the host.
	all, known := socketmem.HostUsage()
	return known && fits(int64(all))
}
