package hollow

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// Response is the JSON body that a Pod returns. It identifies the Pod and the client. The headers
// X-Cluster, X-Namespace, X-Pod and X-Node repeat the Pod's identity.
//
//	GET /hold                status 101 and one Response line, then echoes until either side closes
//	GET /stream?every=100ms  one Response line per interval until the client disconnects
//	any other request        one Response
//
// The reply to a UDP datagram is one Response without a trailing newline, with Method set to "UDP"
// and Path set to the payload.
type Response struct {
	Cluster   string `json:"cluster"`
	Namespace string `json:"namespace"`
	Pod       string `json:"pod"`
	PodIP     string `json:"podIP"`
	Node      string `json:"node"`
	Port      int    `json:"port"` // the container port
	// Client is the address and port that the Pod saw.
	Client string `json:"client"`
	Host   string `json:"host"` // the request's Host header
	Method string `json:"method"`
	Path   string `json:"path"`
}

type echo struct {
	identity Response
	hijacked *hijackedConns
}

func newEcho(identity Response, hijacked *hijackedConns) http.Handler {
	e := &echo{identity: identity, hijacked: hijacked}
	mux := http.NewServeMux()
	mux.HandleFunc("/", e.once)
	mux.HandleFunc("/hold", e.hold)
	mux.HandleFunc("/stream", e.stream)
	return mux
}

func (e *echo) prepareResponse(w http.ResponseWriter, r *http.Request) Response {
	a := e.identity
	a.Client, a.Host, a.Method, a.Path = r.RemoteAddr, r.Host, r.Method, r.URL.Path
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		a.Port = local.Port
	}
	h := w.Header()
	h.Set("X-Cluster", a.Cluster)
	h.Set("X-Namespace", a.Namespace)
	h.Set("X-Pod", a.Pod)
	h.Set("X-Node", a.Node)
	return a
}

func (e *echo) once(w http.ResponseWriter, r *http.Request) {
	a := e.prepareResponse(w, r)
	w.Header().Set("Content-Type", "application/json")
	// The write fails only if the client has disconnected.
	_ = json.NewEncoder(w).Encode(a)
}

func (e *echo) stream(w http.ResponseWriter, r *http.Request) {
	a := e.prepareResponse(w, r)
	interval, err := time.ParseDuration(r.FormValue("every"))
	if err != nil || interval < time.Millisecond {
		interval = 100 * time.Millisecond
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	flush := http.NewResponseController(w)
	for {
		if json.NewEncoder(w).Encode(a) != nil || flush.Flush() != nil {
			return
		}
		select {
		case <-ticker.C:
		case <-r.Context().Done():
			return
		}
	}
}

func (e *echo) hold(w http.ResponseWriter, r *http.Request) {
	a := e.prepareResponse(w, r)
	h := w.Header()
	h.Set("Connection", "Upgrade")
	h.Set("Upgrade", "echo")
	w.WriteHeader(http.StatusSwitchingProtocols)
	conn, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	if !e.hijacked.add(conn) {
		return
	}
	defer e.hijacked.remove(conn)
	if json.NewEncoder(rw).Encode(a) == nil && rw.Flush() == nil {
		echoBytes(conn, rw.Reader)
	}
}

// echoBytes writes everything it receives back to conn, starting with the data already buffered.
func echoBytes(conn net.Conn, buffered *bufio.Reader) {
	if _, err := io.CopyN(conn, buffered, int64(buffered.Buffered())); err == nil {
		// Avoid io.Copy: it would use splice, which takes two more file descriptors per connection.
		buf := make([]byte, 4096)
		for {
			n, err := conn.Read(buf)
			if n > 0 {
				if _, err := conn.Write(buf[:n]); err != nil {
					return
				}
			}
			if err != nil {
				return
			}
		}
	}
}

// hijackedConns tracks hijacked connections, which http.Server neither waits for nor closes.
type hijackedConns struct {
	mu      sync.Mutex
	conns   map[net.Conn]bool
	closed  bool
	waiters []chan struct{}
}

func newHijackedConns() *hijackedConns { return &hijackedConns{conns: map[net.Conn]bool{}} }

// add tracks a connection. It returns false if closeAll has been called.
func (h *hijackedConns) add(c net.Conn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return false
	}
	h.conns[c] = true
	return true
}

func (h *hijackedConns) remove(c net.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.conns, c)
	h.notifyWaiters()
}

// drained returns a channel that is closed once no connections remain.
func (h *hijackedConns) drained() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := make(chan struct{})
	h.waiters = append(h.waiters, c)
	h.notifyWaiters()
	return c
}

func (h *hijackedConns) notifyWaiters() {
	if len(h.conns) > 0 {
		return
	}
	for _, c := range h.waiters {
		close(c)
	}
	h.waiters = nil
}

func (h *hijackedConns) closeAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for c := range h.conns {
		_ = c.Close()
	}
}
