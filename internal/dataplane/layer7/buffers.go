package layer7

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

// A transfer whose receiver is slower than its sender fills the buffers between them. The kernel enlarges
// those of a fast connection to several MiB, and charges them to the Server's memory limit. Small fixed
// buffers would make distant peers slow, so the proxy lets them grow, and resets the connections of the
// heaviest user when memory runs short.
//
// The socket table shows how much each socket holds, but not which client connection a backend connection
// belongs to, nor which tenant a client of a shared listener talks to. Both matter: Envoy does not notice
// the reset of a socket from which it has stopped reading, and frees nothing until the other side of the
// request closes. So while memory is short, the Server reports its long requests with both of their sockets.

// These are percentages of the Server's memory limit.
const (
	// The Server reports its long requests if its sockets hold more than reportSocketPercent, or if it uses
	// more than reportPercent in total.
	reportSocketPercent, reportPercent = 5, 50
	// A heap that grows by growthPercent within one round shows a burst. It also starts the reports, because the
	// first ones take a second.
	growthPercent = 2
	// bufferPercent is the total use up to which buffers may grow. The rest absorbs the growth between two rounds.
	bufferPercent = 60
	// burstBufferPercent replaces bufferPercent during a burst. Requests that Envoy has already accepted can then
	// add 150 MiB before a reset takes effect, and from 75% of its limit, Envoy ends the streams of all tenants.
	burstBufferPercent = 45
	// minBufferPercent is available for buffers even if the configuration and the connections use more than that.
	minBufferPercent = 8
	// burstMinBufferPercent replaces minBufferPercent during a burst, for the tenants whose transfers were just reset.
	// Much of the heap is then theirs, but no report shows it: compressors, young requests and those that are ending.
	burstMinBufferPercent = 2
	// refusePercent is the total use above which the backends and tenants whose connections are reset get no new requests.
	refusePercent = 65
	// hiddenPercent is how much of the Server's socket memory may be missing from the socket table.
	hiddenPercent = 5
)

const (
	// BufferBytes is how much a Server buffers for a connection before it stops reading from the other side.
	BufferBytes = 64 << 10
	// minTransferBytes is more than an ordinary request holds, whose data only passes through the buffers.
	minTransferBytes = 16 << 10

	// LongRequestInterval is the age at which a Server first reports a request, and the time between its reports.
	LongRequestInterval = 500 * time.Millisecond
	// reportDelay is the time within which a request, or its end, is normally reported.
	reportDelay = 3 * LongRequestInterval
	// reportTime is how long the reports continue after memory was last short, and how long a burst lasts.
	reportTime = 10 * time.Second
)

// RequestReporter is a TenantLimiter that can list its long requests.
type RequestReporter interface {
	// ReportLongRequests switches the reports on or off with the next call of Refuse.
	ReportLongRequests(on bool)
	// LongRequests returns the running requests, WebSockets and passthrough connections that are older
	// than LongRequestInterval. It does not wait for the Server.
	LongRequests() []LongRequest
}

// LongRequest is a Server's last report about a request.
type LongRequest struct {
	// Route is empty if the request matches none.
	Route lb.ObjectRef
	// Client differs from the peer of the socket behind a trusted proxy.
	Client netip.Addr
	// These are the addresses of the two sockets. Those of the backend are zero while the request has none.
	ClientLocal, ClientRemote, BackendLocal, BackendRemote netip.AddrPort
	// Unsent counts the bytes of the bodies that wait for an HTTP/2 window.
	Unsent int64
	// Buffered counts the bytes that the Server holds for lb.Rule.BufferBody.
	Buffered int64
	// HeaderBytes is the size of the request's headers, without compression.
	HeaderBytes int64
	Reported    time.Time
}

func (r *LongRequest) clientSide() connection  { return connection{r.ClientLocal, r.ClientRemote} }
func (r *LongRequest) backendSide() connection { return connection{r.BackendLocal, r.BackendRemote} }

// heapBytes returns the least that the request holds beyond an ordinary one, for which the Server's capacity allows.
// HTTP/2 lets a client send large headers in a few bytes. A buffered body can take more; see bodyLimiter.
func (r *LongRequest) heapBytes() int64 {
	const ordinaryHeaderBytes, copiesOfHeaders = 8 << 10, 4
	return r.Unsent + r.Buffered + copiesOfHeaders*max(r.HeaderBytes-ordinaryHeaderBytes, 0)
}

// serverSocket is a socket of the Server.
type serverSocket struct {
	socket
	// tenant owns the listener or the backend. It is sharedListener if it is not known.
	tenant lb.TenantID
	// isClient is false for a connection to a backend.
	isClient bool
}

// transfer is memory that one reset frees: the requests for one Route on a client connection, with their backend
// connections, or a single socket whose Route is not known.
type transfer struct {
	tenant lb.TenantID
	// route and client are zero if they are not known.
	route  string
	client netip.Prefix
	// backend is the backend connection that holds the most memory. It is zero if none is known.
	backend socket
	// bytes is the memory of the sockets, plus heap, which estimates that of the Server's own buffers.
	bytes, heap int64
	// resets holds the sockets that must be reset to free the memory. Several transfers can have the same first one.
	resets []connection
	// lingering is the part of bytes that stays in use after those resets, until a report names the other side.
	lingering int64
}

// resetSocket is a socket that the proxy has reset.
type resetSocket struct {
	at        time.Time
	lingering int64
	// isAttributed is true if the Route that caused the reset is known.
	isAttributed bool
}

// endedTransfer is a transfer that the proxy has reset.
type endedTransfer struct {
	at      time.Time
	tenant  lb.TenantID
	backend socket
}

// bufferLimiter decides which transfers hold too much memory. It does no I/O.
type bufferLimiter struct {
	// hostLimit is the bytes that all TCP sockets of the host may hold. On a small host, it is the lower limit.
	hostLimit int64
	// heapPercent is from the last round, or 0 before the first one.
	heapPercent int
	// burstUntil is when the last burst ends.
	burstUntil time.Time
	// reportUntil is when the Server can stop reporting its long requests.
	reportUntil time.Time
	// reset holds the sockets that the proxy has recently reset, and ended their transfers.
	reset map[connection]resetSocket
	ended []endedTransfer
	// missingSince holds the sockets of reported requests that are not in the socket table.
	missingSince map[connection]time.Time
	// usage is from the last round.
	usage  map[lb.TenantID]dataplane.BufferUsage
	bodies bodyLimiter
}

func newBufferLimiter(hostLimit int64) *bufferLimiter {
	return &bufferLimiter{hostLimit: hostLimit, reset: map[connection]resetSocket{}}
}

// bufferDecision is the result of one round.
type bufferDecision struct {
	resets map[connection]bool
	// ended holds the transfers that are reset because their tenant is above its share.
	ended []*transfer
	// broken holds the Routes of the requests that are reset because they have lost their other socket.
	broken []lb.ObjectRef
	// memoryPercent is the part of its memory limit that the Server uses, with its sockets. It omits the one
	// socket that refuseNewTransfers excuses.
	memoryPercent int
	// refused holds the tenants that get no new requests or connections.
	refused map[lb.TenantID]bool
	// refusedEndpoints holds each tenant's Refusal.Endpoints.
	refusedEndpoints map[lb.TenantID]map[netip.AddrPort]bool
	report           bool
}

// decide runs one round of the memory limit, which keeps slow downloads and uploads from exhausting the Server's
// memory. From the Server's sockets and its reports about long requests, it returns the connections to reset, the
// tenants that get no new requests, and whether the Server must keep reporting.
func (b *bufferLimiter) decide(load Load, sockets map[connection]serverSocket, requests []LongRequest, now time.Time) bufferDecision {
	percentOfLimit := func(percent int) int64 { return load.MemoryLimit * int64(percent) / 100 }
	v := bufferDecision{resets: map[connection]bool{}}

	var visible int64
	for _, s := range sockets {
		visible += s.memory
	}
	heap := load.heapBytes()
	socketBytes := max(visible+b.lingeringBytes(now), load.SocketBytes)

	if b.needsReports(load, socketBytes) {
		b.reportUntil = now.Add(reportTime)
	}
	b.observeHeap(load, now)
	v.report = now.Before(b.reportUntil)

	hasHiddenMemory := load.SocketBytes-visible > percentOfLimit(hiddenPercent)
	requests = b.endBrokenRequests(&v, sockets, requests, hasHiddenMemory, now)
	transfers := transfersOf(sockets, requests, v.resets)

	var transferHeap, bodyBytes int64
	for _, t := range transfers {
		transferHeap += t.heap
	}
	for _, r := range requests {
		bodyBytes += r.Buffered
	}

	// The rest of the heap holds the configuration and the connections, which have their own limits. Its
	// freed parts count too, because sockets cannot use them, and they return to the system only after minutes.
	otherHeap := max(heap, load.ResidentHeap) - transferHeap
	isBurst := now.Before(b.burstUntil)
	ceiling := percentOfLimit(bufferPercent)
	if isBurst {
		ceiling = percentOfLimit(burstBufferPercent)
	}
	budget := func(minPercent int) int64 {
		return min(max(ceiling-max(otherHeap, 0), percentOfLimit(minPercent)), b.hostBudget())
	}

	b.ended = slices.DeleteFunc(b.ended, func(t endedTransfer) bool { return now.Sub(t.at) > reportDelay })
	v.ended = heaviestTransfers(transfers, budget(minBufferPercent))
	if isBurst {
		v.ended = append(v.ended, heaviestTransfers(b.ofRecentlyResetTenants(transfers, v.ended), budget(burstMinBufferPercent))...)
	}
	for _, t := range v.ended {
		b.ended = append(b.ended, endedTransfer{at: now, tenant: t.tenant, backend: t.backend})
		b.recordReset(&v, t, now)
	}

	// These resets do not get a tenant refused, because the heap may have grown for another reason.
	for _, t := range b.bodies.decide(load, heap-transferHeap+bodyBytes, requests, v.report, now) {
		if !v.resets[t.resets[0]] {
			v.ended = append(v.ended, t)
			b.recordReset(&v, t, now)
		}
	}

	b.updateUsage(transfers, v.ended)

	b.refuseNewTransfers(&v, heap+socketBytes, load.MemoryLimit)
	return v
}

// ofRecentlyResetTenants returns the transfers of the tenants that have lost others in the last rounds. It omits those
// that this round has already ended.
func (b *bufferLimiter) ofRecentlyResetTenants(transfers, ended []*transfer) []*transfer {
	wasReset := map[lb.TenantID]bool{}
	for _, t := range b.ended {
		wasReset[t.tenant] = t.tenant != sharedListener
	}
	isEnded := map[connection]bool{}
	for _, t := range ended {
		isEnded[t.resets[0]] = true
	}
	return slices.DeleteFunc(slices.Clone(transfers), func(t *transfer) bool { return !wasReset[t.tenant] || isEnded[t.resets[0]] })
}

// refuseNewTransfers keeps new transfers from filling the memory faster than resets free it. used and limit are in
// bytes. Above refusePercent, it refuses the backends and the tenants whose transfers were just reset.
//
// One socket can grow to 32 MiB between two rounds, which is a large part of a small limit. Refusing its backend
// stops further ones, so the largest socket does not count against the tenant's other Routes.
func (b *bufferLimiter) refuseNewTransfers(v *bufferDecision, used, limit int64) {
	v.refusedEndpoints = map[lb.TenantID]map[netip.AddrPort]bool{}
	var largestSocket int64
	for _, t := range b.ended {
		if 100*used/limit <= refusePercent || t.tenant == sharedListener || !t.backend.remote.IsValid() {
			continue
		}
		if v.refusedEndpoints[t.tenant] == nil {
			v.refusedEndpoints[t.tenant] = map[netip.AddrPort]bool{}
		}
		v.refusedEndpoints[t.tenant][t.backend.remote] = true
		largestSocket = max(largestSocket, t.backend.memory)
	}

	v.memoryPercent = int(100 * (used - largestSocket) / limit)
	v.refused = map[lb.TenantID]bool{}
	for _, t := range b.ended {
		if v.memoryPercent > refusePercent && t.tenant != sharedListener {
			v.refused[t.tenant] = true
		}
	}
}

func (b *bufferLimiter) recordReset(v *bufferDecision, t *transfer, now time.Time) {
	for _, c := range t.resets {
		v.resets[c] = true
		b.reset[c] = resetSocket{at: now, lingering: t.lingering, isAttributed: t.route != ""}
	}
}

// skipRound replaces decide in a round that does not list the sockets.
func (b *bufferLimiter) skipRound(load Load, now time.Time) {
	b.observeHeap(load, now)
	b.bodies.observe(load.heapBytes(), now)
}

// observeHeap records the heap's size for the next round, and whether its growth shows a burst.
func (b *bufferLimiter) observeHeap(load Load, now time.Time) {
	// A proxy that has just started must not take the whole heap of a running Server for growth.
	if b.heapPercent > 0 && b.isHeapGrowing(load) {
		b.burstUntil = now.Add(reportTime)
	}
	b.heapPercent = load.MemoryPercent
}

func (b *bufferLimiter) isHeapGrowing(load Load) bool {
	return load.MemoryPercent >= b.heapPercent+growthPercent
}

// hostBudget returns the bytes that sockets may hold. The kernel starts to restrict all sockets of the host at two thirds
// of its limit.
func (b *bufferLimiter) hostBudget() int64 { return b.hostLimit * bufferPercent / 100 }

// needsReports reports whether memory may soon be short, given the bytes that the Server's sockets hold.
func (b *bufferLimiter) needsReports(load Load, socketBytes int64) bool {
	hasFullSockets := socketBytes > min(load.MemoryLimit*reportSocketPercent/100, b.hostBudget()/2)
	totalPercent := load.MemoryPercent + int(100*socketBytes/load.MemoryLimit)
	return b.isHeapGrowing(load) || hasFullSockets || totalPercent > reportPercent || b.bodies.needsReports(load)
}

// lingeringBytes returns the memory of the reset sockets that the Server probably has not closed yet.
func (b *bufferLimiter) lingeringBytes(now time.Time) (bytes int64) {
	for _, s := range b.reset {
		if now.Sub(s.at) < reportDelay {
			bytes += s.lingering
		}
	}
	return bytes
}

// endBrokenRequests finds the requests that have lost either their client socket or their backend socket, and adds
// the remaining socket to v.resets. Envoy may not notice the loss, and would then keep the request's buffers. If a
// peer rather than the proxy has closed the socket, the request may be finishing normally. It is then reset only if
// hasHiddenMemory, which means that the Server holds much more socket memory than the kernel's socket table shows.
// The result holds the intact requests.
func (b *bufferLimiter) endBrokenRequests(
	v *bufferDecision, sockets map[connection]serverSocket, requests []LongRequest, hasHiddenMemory bool, now time.Time,
) (intact []LongRequest) {
	maps.DeleteFunc(b.reset, func(c connection, s resetSocket) bool {
		_, isReused := sockets[c]
		return isReused || now.Sub(s.at) > reportTime
	})

	missingSince := map[connection]time.Time{}
	isLost := func(r *LongRequest, c connection) bool {
		if _, exists := sockets[c]; exists || c == (connection{}) {
			return false
		}
		if s, wasReset := b.reset[c]; wasReset {
			s.lingering = 0
			b.reset[c] = s
			return true
		}
		missingSince[c] = cmp.Or(b.missingSince[c], now)
		return hasHiddenMemory && r.Reported.Sub(missingSince[c]) > LongRequestInterval
	}

	for _, r := range requests {
		_, hasClient := sockets[r.clientSide()]
		switch {
		case isLost(&r, r.backendSide()):
			v.resets[r.clientSide()] = true
			v.broken = append(v.broken, r.Route)
		case isLost(&r, r.clientSide()):
			// A report from well after the reset shows that the Server has not noticed it.
			if r.Reported.Sub(b.reset[r.clientSide()].at) > LongRequestInterval/2 {
				v.resets[r.backendSide()] = true
				// The other Routes of a client's connection are not at fault.
				if !b.reset[r.clientSide()].isAttributed {
					v.broken = append(v.broken, r.Route)
				}
			}
		case hasClient:
			intact = append(intact, r)
		}
	}
	b.missingSince = missingSince
	return intact
}

// transfersOf groups the sockets into transfers, so that the limiter knows how much memory each reset would free, and
// whose it is. A client can mix the requests for several tenants on one connection, so each request is charged to its
// own Route. Sockets that are already in resets are omitted.
func transfersOf(sockets map[connection]serverSocket, requests []LongRequest, resets map[connection]bool) (transfers []*transfer) {
	type routeOnConnection struct {
		client connection
		route  lb.ObjectRef
	}
	byRoute := map[routeOnConnection]*transfer{}
	byClient := map[connection][]*transfer{}
	grouped := maps.Clone(resets)
	for _, r := range requests {
		client := sockets[r.clientSide()]
		if resets[client.connection] {
			grouped[r.backendSide()] = true
			continue
		}

		key := routeOnConnection{client.connection, r.Route}
		t := byRoute[key]
		if t == nil {
			t = &transfer{
				tenant: cmp.Or(lb.TenantID(r.Route.Namespace), client.tenant),
				route:  r.Route.Name,
				client: fairshare.Client(r.Client),
				resets: []connection{client.connection},
			}
			byRoute[key] = t
			byClient[client.connection] = append(byClient[client.connection], t)
			transfers = append(transfers, t)
		}
		t.bytes += r.heapBytes()
		t.heap += r.heapBytes()

		backend, exists := sockets[r.backendSide()]
		if exists && !grouped[backend.connection] {
			t.add(backend)
			grouped[backend.connection] = true
		}
		// The Server notices the reset of a client unless it has stopped reading from it. Otherwise the
		// backend connection is spared, because with HTTP/2 it also carries the requests of other clients.
		if exists && client.unread >= minTransferBytes {
			t.resets = append(t.resets, backend.connection)
		}
	}

	// Nothing shows whose data a client's socket holds. If several tenants use it, it stays with its listener.
	for c, users := range byClient {
		heaviest := slices.MaxFunc(users, func(a, b *transfer) int { return cmp.Compare(a.bytes, b.bytes) })
		if !slices.ContainsFunc(users, func(t *transfer) bool { return t.tenant != heaviest.tenant }) {
			heaviest.add(sockets[c])
			grouped[c] = true
		}
	}

	for c, s := range sockets {
		if grouped[c] || s.memory == 0 {
			continue
		}
		t := &transfer{tenant: s.tenant, resets: []connection{c}, lingering: s.unread}
		if s.isClient {
			t.client = fairshare.Client(c.remote.Addr())
		}
		t.add(s)
		transfers = append(transfers, t)
	}
	return transfers
}

func (t *transfer) add(s serverSocket) {
	if !s.isClient && s.memory >= t.backend.memory {
		t.backend = s.socket
	}

	t.bytes += s.memory
	// The Server stops reading when its own buffer is full. The last read can add as much again.
	if s.unread >= minTransferBytes {
		t.bytes += 2 * BufferBytes
		t.heap += 2 * BufferBytes
	}
}

// heaviestTransfers chooses the connections to reset when slow downloads and uploads hold too much of the
// Server's memory. budget is in bytes. It returns the transfers that must end so that each tenant is within its
// share. The tenant that holds the most loses first, because that can make enough room for the others.
func heaviestTransfers(transfers []*transfer, budget int64) (ended []*transfer) {
	var total int64
	byTenant := map[lb.TenantID][]*transfer{}
	for _, t := range transfers {
		total += t.bytes
		byTenant[t.tenant] = append(byTenant[t.tenant], t)
	}
	if int(total) <= dataplane.TenantShare(int(budget), 0) {
		return nil
	}

	// A tenant's oldest entry is the next one to end.
	var held fairshare.Tracker[lb.TenantID, *transfer]
	freedWith := map[connection][]*fairshare.Entry[lb.TenantID, *transfer]{}
	for id, own := range byTenant {
		sortHeaviestFirst(own)
		for _, t := range own {
			freedWith[t.resets[0]] = append(freedWith[t.resets[0]], held.Add(t, int(t.bytes), id))
		}
	}

	for {
		next := held.Heaviest().Oldest()
		if next == nil || !held.IsAboveShare(int(budget), next.Item.tenant) {
			return ended
		}

		ended = append(ended, next.Item)
		for _, entry := range freedWith[next.Item.resets[0]] {
			entry.Remove()
		}
	}
}

// sortHeaviestFirst puts a tenant's transfers (client connections with their buffers) in the order in which
// they are reset when memory is short. It ranks each by what its Route and its client hold together. That finds
// one client that uses many Routes, and also one Route that has many clients. Ordinary requests come last.
func sortHeaviestFirst(transfers []*transfer) {
	byRoute := map[string]int64{}
	byClient := map[netip.Prefix]int64{}
	for _, t := range transfers {
		byRoute[t.route] += t.bytes
		byClient[t.client] += t.bytes
	}

	weight := func(t *transfer) int64 {
		// Transfers whose Route or client is not known yet have nothing in common.
		route, client := t.bytes, t.bytes
		if t.route != "" {
			route = byRoute[t.route]
		}
		if t.client.IsValid() {
			client = byClient[t.client]
		}
		if client < minTransferBytes || t.bytes == 0 {
			return 0
		}
		return route + client
	}
	slices.SortFunc(transfers, func(a, b *transfer) int {
		return cmp.Or(cmp.Compare(weight(b), weight(a)), cmp.Compare(b.bytes, a.bytes))
	})
}

// updateUsage computes the buffered bytes and the total resets of each tenant, for Dataplane.BufferUsage. It builds a
// new map, because other goroutines may be reading the previous one.
func (b *bufferLimiter) updateUsage(transfers, ended []*transfer) {
	usage := make(map[lb.TenantID]dataplane.BufferUsage, len(b.usage))
	for id, previous := range b.usage {
		usage[id] = dataplane.BufferUsage{Resets: previous.Resets}
	}

	for _, t := range transfers {
		u := usage[t.tenant]
		u.Bytes += t.bytes
		usage[t.tenant] = u
	}
	for _, t := range ended {
		u := usage[t.tenant]
		u.Resets++
		usage[t.tenant] = u
	}
	b.usage = usage
}
