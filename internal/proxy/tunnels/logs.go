package tunnels

import (
	"cmp"
	"maps"
	"net/netip"
	"sync"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// Logs is a telemetry.LogSource that replaces the alias in each access log entry of Source with the target's
// real address, which is the one that users know.
type Logs struct {
	Source telemetry.LogSource

	mu     sync.Mutex
	config *lb.Config
	// tenants has an entry for each tenant whose requests were logged.
	tenants map[lb.TenantID]aliasIndex
}

// aliasIndex keeps the previous aliases too, because a request can end after its target was removed.
type aliasIndex struct {
	snapshot          *lb.Snapshot
	current, previous map[netip.Addr]netip.Addr
}

// SetConfig sets the configuration that defines the aliases.
func (l *Logs) SetConfig(config *lb.Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.config = config
	maps.DeleteFunc(l.tenants, func(id lb.TenantID, _ aliasIndex) bool { return config.Tenants[id] == nil })
}

// SetLogged implements telemetry.LogSource.
func (l *Logs) SetLogged(routes []lb.ObjectRef, sink telemetry.LogSink) error {
	l.mu.Lock()
	l.tenants = map[lb.TenantID]aliasIndex{}
	l.mu.Unlock()
	return l.Source.SetLogged(routes, logSink{LogSink: sink, logs: l})
}

// resolve returns the address that an alias stands for, or the alias itself if it is unknown.
func (l *Logs) resolve(id lb.TenantID, alias netip.Addr) netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.config == nil || l.config.Tenants[id] == nil {
		return alias
	}

	index := l.tenants[id]
	if snapshot := l.config.Tenants[id]; snapshot != index.snapshot {
		index = aliasIndex{snapshot: snapshot, current: maps.Collect(snapshot.Aliases()), previous: index.current}
		l.tenants[id] = index
	}
	return cmp.Or(index.current[alias], index.previous[alias], alias)
}

type logSink struct {
	telemetry.LogSink
	logs *Logs
}

func (s logSink) Log(route lb.ObjectRef, entry telemetry.LogEntry) {
	if target, err := netip.ParseAddrPort(entry.Target); err == nil {
		address := s.logs.resolve(lb.TenantID(route.Namespace), target.Addr())
		entry.Target = netip.AddrPortFrom(address, target.Port()).String()
	}
	s.LogSink.Log(route, entry)
}
