package builtin

import (
	"context"
	"maps"
	"net"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// tenantLoads counts the requests of each tenant, and its connections on shared TLS listeners.
type tenantLoads struct {
	mu       sync.Mutex
	loads    map[lb.TenantID]layer7.TenantLoad
	refusals map[lb.TenantID]layer7.Refusal
}

var _ layer7.TenantLimiter = (*Server)(nil)

// Load implements layer7.TenantLimiter.
func (s *Server) Load(context.Context) (layer7.Load, error) {
	s.tenants.mu.Lock()
	defer s.tenants.mu.Unlock()
	return layer7.Load{Tenants: maps.Clone(s.tenants.loads)}, nil
}

// Refuse implements layer7.TenantLimiter. It applies to TLS connections. Requests have an exact limit.
func (s *Server) Refuse(_ context.Context, refusals map[lb.TenantID]layer7.Refusal) error {
	s.tenants.mu.Lock()
	defer s.tenants.mu.Unlock()
	s.tenants.refusals = refusals
	return nil
}

func (t *tenantLoads) update(id lb.TenantID, change func(*layer7.TenantLoad)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	load := t.loads[id]
	change(&load)
	t.loads[id] = load
}

// startRequest counts a request, unless the tenant already has limit of them. Zero means no limit.
func (t *tenantLoads) startRequest(id lb.TenantID, limit int) (admitted bool) {
	t.update(id, func(load *layer7.TenantLoad) {
		admitted = limit == 0 || load.Requests < limit
		if admitted {
			load.Requests++
		} else {
			load.Refused++
		}
	})
	return admitted
}

func (t *tenantLoads) endRequest(id lb.TenantID) {
	t.update(id, func(load *layer7.TenantLoad) { load.Requests-- })
}

// admitsConnection reports whether the tenant may have another connection, and counts a refusal.
func (t *tenantLoads) admitsConnection(id lb.TenantID) (admitted bool) {
	t.update(id, func(load *layer7.TenantLoad) {
		admitted = !t.refusals[id].Connections
		if !admitted {
			load.Refused++
		}
	})
	return admitted
}

// forgetIdle removes the tenants that use nothing, except those in keep.
func (t *tenantLoads) forgetIdle(keep map[lb.TenantID]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.loads, func(id lb.TenantID, load layer7.TenantLoad) bool {
		return !keep[id] && load.Requests+load.SharedConnections == 0
	})
}

// chargeableListener accepts chargeableConns.
type chargeableListener struct{ net.Listener }

func (l chargeableListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	open, markClosed := context.WithCancel(context.Background())
	return &chargeableConn{Conn: c, open: open, markClosed: markClosed}, nil
}

// chargeableConn is a connection whose tenant becomes known later. http.Server's ConnState does not
// report the end of a WebSocket.
type chargeableConn struct {
	net.Conn
	open       context.Context
	markClosed context.CancelFunc
}

// chargeTo counts the connection for a tenant until it is closed.
func (c *chargeableConn) chargeTo(t *tenantLoads, id lb.TenantID) {
	t.update(id, func(load *layer7.TenantLoad) { load.SharedConnections++ })
	context.AfterFunc(c.open, func() {
		t.update(id, func(load *layer7.TenantLoad) { load.SharedConnections-- })
	})
}

func (c *chargeableConn) Close() error {
	c.markClosed()
	return c.Conn.Close()
}
