package layer7

import (
	"maps"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

// The concurrent requests of a tenant, and those to one backend, are limited. The Server refuses any further
// request, whoever sends it, and one HTTP/2 client can reach such a limit with 80 connections. So when a tenant's
// requests are refused, the proxy has the Server report its long requests, and resets the heaviest clients.

const (
	// inspectionTime is how long the reports continue if they show no heavy client.
	inspectionTime = 2 * reportDelay
	// inspectionInterval spaces out such inspections, because thousands of reports cost processor time.
	inspectionInterval = 30 * time.Second
)

// inspection is a period in which a tenant's heavy clients lose their connections.
type inspection struct {
	// budget is the number of long requests that all clients together may keep.
	budget int
	// next is the earliest start of the next inspection.
	until, next time.Time
}

// requestLimiter decides which clients have too many concurrent requests. It does no I/O.
type requestLimiter struct {
	inspections map[lb.TenantID]inspection
	// previous is from the last round.
	previous Load
}

func newRequestLimiter() *requestLimiter {
	return &requestLimiter{inspections: map[lb.TenantID]inspection{}}
}

// update starts an inspection for each tenant whose requests are being refused at a limit. An inspection is a period
// in which the proxy looks for the clients that hold most of the tenant's requests. update returns true while any is
// running, because the Server must then report its long requests.
func (l *requestLimiter) update(load Load, usage map[lb.TenantID]dataplane.Usage, now time.Time) (report bool) {
	maps.DeleteFunc(l.inspections, func(_ lb.TenantID, i inspection) bool { return now.After(i.next) })

	for id, u := range usage {
		current := load.Tenants[id]
		_, isRecent := l.inspections[id]
		// The count of refusals includes connections, and the dropped copies of a mirror.
		isNearLimit := current.Requests >= dataplane.TenantShare(min(u.Limit, defaultMaxRequests), 0)
		if !isRecent && isNearLimit && current.Refused > l.previous.Tenants[id].Refused {
			l.inspections[id] = inspection{
				budget: dataplane.TenantShare(current.Requests, 0),
				until:  now.Add(inspectionTime),
				next:   now.Add(inspectionInterval),
			}
		}
	}
	l.previous = load

	for _, i := range l.inspections {
		report = report || now.Before(i.until)
	}
	return report
}

// decide returns the requests whose client connections must be reset, so that one client cannot use up a tenant's
// request limit. It considers only the tenants for which update has started an inspection, and extends that if it
// finds such a client. Pass only requests whose connections are open and whose clients are known.
func (l *requestLimiter) decide(requests []LongRequest, now time.Time) (ended []LongRequest) {
	byTenant := map[lb.TenantID][]LongRequest{}
	for _, r := range requests {
		id := lb.TenantID(r.Route.Namespace)
		if now.Before(l.inspections[id].until) {
			byTenant[id] = append(byTenant[id], r)
		}
	}

	for id, own := range byTenant {
		i := l.inspections[id]
		excess := excessRequests(own, i.budget)
		if len(excess) > 0 {
			// The client is likely to reconnect.
			i.until = now.Add(dataplane.ShortageHold)
			i.next = i.until
			l.inspections[id] = i
		}
		ended = append(ended, excess...)
	}
	return ended
}

// excessRequests chooses the client connections to reset when a few clients hold most of a tenant's concurrent
// requests, and returns all their requests. budget is the number that may remain. The heaviest client loses a
// connection first. A client with no more requests than one HTTP/2 connection can have loses none.
func excessRequests(requests []LongRequest, budget int) (excess []LongRequest) {
	byConnection := map[connection][]LongRequest{}
	for _, r := range requests {
		byConnection[r.clientSide()] = append(byConnection[r.clientSide()], r)
	}
	var held fairshare.Tracker[netip.Prefix, []LongRequest]
	for _, own := range byConnection {
		held.Add(own, len(own), fairshare.Client(own[0].Client))
	}

	for held.Held() > budget {
		next := held.Heaviest().Newest()
		if held.Held(fairshare.Client(next.Item[0].Client)) <= MaxStreams {
			break
		}
		excess = append(excess, next.Item...)
		next.Remove()
	}
	return excess
}
