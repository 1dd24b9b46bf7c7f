package connector

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/tunnel/ping"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

const (
	// limitHold is how long the proxies are told about a Service after it last lost a connection or flow.
	limitHold = time.Minute
	// maxSocketBytes exceeds the kernel memory of any socket with the options of setSocketOptions.
	maxSocketBytes = 1 << 20
)

// resource names a limit that all Services of the cluster share. It is a metric label.
type resource string

const (
	tcpConnections resource = "connections"
	tcpHandshakes  resource = "handshakes"
	udpFlows       resource = "flows"
	socketMemory   resource = "socket_memory"
)

// shortages tells the owners of Services that they have lost work to a limit.
type shortages struct {
	logger  *slog.Logger
	metrics *metrics

	mu     sync.Mutex
	recent map[holder]shortage
}

type shortage struct {
	example      ping.AliasPort
	last, logged time.Time
}

func newShortages(logger *slog.Logger, metrics *metrics) *shortages {
	return &shortages{logger: logger, metrics: metrics, recent: map[holder]shortage{}}
}

// record notes that a connection or UDP flow to d was refused or closed because the connector was full. It updates
// the metric, warns at most once per limitHold for each Service, and remembers the Service for examples.
func (s *shortages) record(exhausted resource, d destination) {
	s.metrics.limited.WithLabelValues(string(exhausted), d.holder.namespace).Inc()

	s.mu.Lock()
	defer s.mu.Unlock()
	next := shortage{example: d.alias, last: time.Now(), logged: s.recent[d.holder].logged}
	if next.last.Sub(next.logged) > limitHold {
		next.logged = next.last
		s.logger.Warn("the connector is full, so the Service that holds the most loses connections; "+
			"close idle ones, or raise the connectors' memory limit",
			"resource", exhausted, "namespace", d.holder.namespace, "targets", d.holder.set, "example", d.address.String())
	}
	s.recent[d.holder] = next
}

// examples returns one target of each Service that has recently lost connections because the connector was full, in
// a stable order. Ping replies carry the list to the proxies, so that the Services' conditions can show it.
func (s *shortages) examples(now time.Time) []ping.AliasPort {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.recent, func(_ holder, v shortage) bool { return now.Sub(v.last) > limitHold })

	var examples []ping.AliasPort
	for _, v := range s.recent {
		examples = append(examples, v.example)
	}
	slices.SortFunc(examples, func(a, b ping.AliasPort) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Port, b.Port))
	})
	return examples
}

// connectionTable limits the established TCP connections, and the kernel memory of their sockets.
type connectionTable struct {
	limit     int
	shortages *shortages

	mu      sync.Mutex
	tracker fairshare.Tracker[string, *relay]
	entries map[*relay]*fairshare.Entry[string, *relay]
}

func newConnectionTable(limit int, shortages *shortages) *connectionTable {
	return &connectionTable{limit: limit, shortages: shortages, entries: map[*relay]*fairshare.Entry[string, *relay]{}}
}

// admit counts a new TCP connection toward the connector's limit. If the table is full, it returns the relay that
// the caller must abort: the newest of a Service that holds more connections, so that those from before a flood
// survive, or else r itself.
func (t *connectionTable) admit(r *relay) (loser *relay) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path := r.destination.holder.path()
	if len(t.entries) >= t.limit {
		victim := t.tracker.Victim(0, path...).Newest()
		if victim == nil {
			t.shortages.record(tcpConnections, r.destination)
			return r
		}
		loser = victim.Item
		t.shortages.record(tcpConnections, loser.destination)
		t.removeLocked(loser)
	}

	t.entries[r] = t.tracker.Add(r, 1, path...)
	return loser
}

func (t *connectionTable) remove(r *relay) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(r)
}

func (t *connectionTable) removeLocked(r *relay) {
	if e := t.entries[r]; e != nil {
		e.Remove()
		delete(t.entries, r)
	}
}

// overBudget returns the relays to abort, so that the sockets of the others fit into budget bytes. It takes
// the largest ones of the Services that hold the most.
func (t *connectionTable) overBudget(budget int, measure func(*relay) int) (losers []*relay) {
	t.mu.Lock()
	var relays []*relay
	if len(t.entries) > budget/maxSocketBytes {
		relays = slices.Collect(maps.Keys(t.entries))
	}
	t.mu.Unlock()

	type socket struct {
		relay *relay
		bytes int
	}
	sockets := make([]socket, len(relays))
	var total int
	for i, r := range relays {
		sockets[i] = socket{relay: r, bytes: measure(r)}
		total += sockets[i].bytes
	}
	if total <= budget {
		return nil
	}

	slices.SortFunc(sockets, func(a, b socket) int { return cmp.Compare(a.bytes, b.bytes) })
	var memory fairshare.Tracker[string, *relay]
	for _, s := range sockets {
		memory.Add(s.relay, s.bytes, s.relay.destination.holder.path()...)
	}

	losers = memory.Shed(budget)
	for _, r := range losers {
		t.shortages.record(socketMemory, r.destination)
	}
	return losers
}

// all returns the established connections.
func (t *connectionTable) all() []*relay {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.entries))
}
