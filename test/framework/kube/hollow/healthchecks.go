package hollow

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubernetes/pkg/proxy/healthcheck"
)

// healthChecks serves a node's /healthz and the healthCheckNodePorts of Services. Only the
// goroutine of nodeProxy.run may use it.
//
// It returns the same responses as kube-proxy but cannot reuse its servers. ServiceHealthServer
// listens only on addresses assigned to an interface, which excludes most loopback addresses, and
// ProxyHealthServer.Run cannot be stopped.
type healthChecks struct {
	address     netip.Addr
	healthzPort uint16
	proxy       *healthcheck.ProxyHealthServer
	log         *slog.Logger

	desired map[types.NamespacedName]uint16 // healthCheckNodePort by Service
	local   map[types.NamespacedName]*atomic.Int64
	changed map[types.NamespacedName]bool
	open    map[types.NamespacedName]*healthPort
	healthz *healthPort
}

type healthPort struct {
	number uint16
	server *http.Server
}

func newHealthChecks(address netip.Addr, healthzPort uint16, proxy *healthcheck.ProxyHealthServer, log *slog.Logger) *healthChecks {
	return &healthChecks{
		address:     address,
		healthzPort: healthzPort,
		proxy:       proxy,
		log:         log,
		desired:     map[types.NamespacedName]uint16{},
		local:       map[types.NamespacedName]*atomic.Int64{},
		changed:     map[types.NamespacedName]bool{},
		open:        map[types.NamespacedName]*healthPort{},
	}
}

// setPort records a Service's healthCheckNodePort. Zero removes it.
func (h *healthChecks) setPort(service types.NamespacedName, port uint16) {
	if port == h.desired[service] {
		return
	}
	h.changed[service] = true
	if port == 0 {
		delete(h.desired, service)
	} else {
		h.desired[service] = port
	}
}

// setLocalEndpoints records how many ready endpoints a Service has on this node.
func (h *healthChecks) setLocalEndpoints(service types.NamespacedName, n int) {
	if h.local[service] == nil {
		if n == 0 {
			return
		}
		h.local[service] = &atomic.Int64{}
	}
	h.local[service].Store(int64(n))
	if n == 0 && h.desired[service] == 0 {
		delete(h.local, service)
	}
}

// sync opens and closes listeners to match the desired ports. It returns false if it failed to open
// one.
func (h *healthChecks) sync(alive bool) bool {
	if alive == (h.healthz == nil) {
		for service := range h.desired {
			h.changed[service] = true
		}
	}
	allOpened := true
	var opens []types.NamespacedName
	for service := range h.changed {
		want := h.desired[service]
		if p := h.open[service]; p != nil && (!alive || p.number != want) {
			p.close()
			delete(h.open, service)
		}
		if alive && want != 0 && h.open[service] == nil {
			opens = append(opens, service)
		}
	}
	clear(h.changed)
	for _, service := range opens {
		if h.local[service] == nil {
			h.local[service] = &atomic.Int64{}
		}
		p, err := h.listen(h.desired[service], h.serviceHandler(service, h.local[service]))
		if err != nil {
			h.log.Error("failed to open health check node port", "service", service.String(), "port", h.desired[service], "err", err)
			h.changed[service] = true
			allOpened = false
			continue
		}
		h.open[service] = p
	}
	switch {
	case alive && h.healthz == nil:
		mux := http.NewServeMux()
		mux.HandleFunc("/healthz", h.serveHealthz)
		p, err := h.listen(h.healthzPort, mux)
		if err != nil {
			h.log.Error("failed to open healthz port", "err", err)
			return false
		}
		h.healthz = p
	case !alive && h.healthz != nil:
		h.healthz.close()
		h.healthz = nil
	}
	return allOpened
}

func (h *healthChecks) listen(port uint16, handler http.Handler) (*healthPort, error) {
	l, err := net.ListenTCP(network("tcp", h.address), net.TCPAddrFromAddrPort(netip.AddrPortFrom(h.address, port)))
	if err != nil {
		return nil, err
	}
	s := &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)}
	go func() {
		// Serve returns only when the server is closed.
		_ = s.Serve(l)
	}()
	return &healthPort{number: port, server: s}, nil
}

// close closes the listener and its connections, so that health checks on keep-alive connections
// fail too.
func (p *healthPort) close() { _ = p.server.Close() }

func (h *healthChecks) serveHealthz(w http.ResponseWriter, _ *http.Request) {
	health := h.proxy.Health()
	eligible := h.proxy.NodeEligible()
	health.NodeEligible = &eligible
	healthHeaders(w)
	if health.Healthy && eligible {
		health.LastUpdated = health.CurrentTime // A healthy kube-proxy reports the current time.
	} else {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	body, err := json.Marshal(health) // json.Encoder would append a newline.
	if err != nil {
		h.log.Error("failed to encode healthz response", "err", err)
		return
	}
	// The write fails only if the client has disconnected.
	_, _ = w.Write(body)
}

func (h *healthChecks) serviceHandler(service types.NamespacedName, local *atomic.Int64) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n, healthy := local.Load(), h.proxy.Health().Healthy
		healthHeaders(w)
		w.Header().Set("X-Load-Balancing-Endpoint-Weight", strconv.FormatInt(n, 10))
		if n == 0 || !healthy {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintf(w, "{\n\t\"service\": {\n\t\t\"namespace\": %q,\n\t\t\"name\": %q\n\t},\n\t\"localEndpoints\": %d,\n\t\"serviceProxyHealthy\": %v\n}",
			service.Namespace, service.Name, n, healthy)
	})
}

func healthHeaders(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
}

func (h *healthChecks) closeAll() {
	for _, p := range h.open {
		p.close()
	}
	if h.healthz != nil {
		h.healthz.close()
	}
}
