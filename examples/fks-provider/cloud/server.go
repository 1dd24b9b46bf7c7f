package cloud

import (
	"crypto/subtle"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/version"
	"k8s.io/apimachinery/pkg/watch"
)

// server imitates the API server of a cluster without Nodes. It implements just enough for Cluster
// API and health probes.
type server struct {
	http  *http.Server
	token string
	id    string
	done  chan struct{}
	mu    sync.Mutex
	// version is the Kubernetes version, guarded by mu.
	version string
}

// serve starts the API server of a control plane.
func serve(r *record) (*server, error) {
	config, err := r.Identity.tls()
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", r.Endpoint.String())
	if err != nil {
		return nil, fmt.Errorf("listening: %w", err)
	}
	s := &server{token: r.Identity.Token, id: r.ID, version: r.Version, done: make(chan struct{})}
	s.http = &http.Server{Handler: s.handler(), ReadHeaderTimeout: 10 * time.Second, ErrorLog: log.New(io.Discard, "", 0)} // Do not log failed TLS handshakes.
	go func() {
		defer close(s.done)
		if err := s.http.Serve(tls.NewListener(l, config)); !errors.Is(err, http.ErrServerClosed) {
			l.Close()
		}
	}()
	return s, nil
}

func (s *server) close() {
	s.http.Close() // Close errors are not actionable.
	<-s.done
}

func (s *server) setVersion(v string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version = v
}

func (s *server) handler() http.Handler {
	public, authenticated := http.NewServeMux(), http.NewServeMux()
	for _, path := range []string{"/livez", "/readyz", "/healthz"} {
		public.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok") })
	}
	public.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		writeJSON(w, http.StatusOK, version.Info{GitVersion: s.version})
	})
	public.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+s.token)) != 1 {
			writeJSON(w, http.StatusUnauthorized, failure(http.StatusUnauthorized, metav1.StatusReasonUnauthorized))
			return
		}
		authenticated.ServeHTTP(w, r)
	})
	typeMeta := func(k string) metav1.TypeMeta { return metav1.TypeMeta{APIVersion: "v1", Kind: k} }
	authenticated.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusNotFound, failure(http.StatusNotFound, metav1.StatusReasonNotFound))
	})
	authenticated.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { // Cluster API probes this path.
		writeJSON(w, http.StatusOK, metav1.RootPaths{Paths: []string{"/api", "/api/v1", "/apis", "/livez", "/readyz", "/healthz", "/version"}})
	})
	authenticated.HandleFunc("GET /api", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, metav1.APIVersions{TypeMeta: typeMeta("APIVersions"), Versions: []string{"v1"}})
	})
	authenticated.HandleFunc("GET /apis", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, metav1.APIGroupList{TypeMeta: typeMeta("APIGroupList")})
	})
	authenticated.HandleFunc("GET /api/v1", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, metav1.APIResourceList{TypeMeta: typeMeta("APIResourceList"), GroupVersion: "v1", APIResources: []metav1.APIResource{
			{Name: "namespaces", SingularName: "namespace", Kind: "Namespace", Verbs: metav1.Verbs{"get"}},
			{Name: "nodes", SingularName: "node", Kind: "Node", Verbs: metav1.Verbs{"list", "watch"}},
		}})
	})
	authenticated.HandleFunc("GET /api/v1/namespaces/kube-system", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, corev1.Namespace{TypeMeta: typeMeta("Namespace"), ObjectMeta: metav1.ObjectMeta{Name: "kube-system", UID: types.UID(s.id)}})
	})
	authenticated.HandleFunc("GET /api/v1/nodes", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("watch") == "" {
			writeJSON(w, http.StatusOK, corev1.NodeList{TypeMeta: typeMeta("NodeList"), ListMeta: metav1.ListMeta{ResourceVersion: "1"}})
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusOK)
		if r.URL.Query().Get("sendInitialEvents") == "true" { // A streaming list ends with a bookmark.
			end := corev1.Node{TypeMeta: typeMeta("Node"), ObjectMeta: metav1.ObjectMeta{ResourceVersion: "1", Annotations: map[string]string{metav1.InitialEventsAnnotationKey: "true"}}}
			if err := json.NewEncoder(w).Encode(map[string]any{"type": watch.Bookmark, "object": end}); err != nil {
				return // The client disconnected.
			}
		}
		if err := http.NewResponseController(w).Flush(); err != nil {
			return // The client disconnected.
		}
		<-r.Context().Done() // There are never any Node events.
	})
	return public
}

func failure(code int32, reason metav1.StatusReason) metav1.Status {
	return metav1.Status{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusFailure, Code: code, Reason: reason, Message: string(reason)}
}

func writeJSON(w http.ResponseWriter, code int, body any) {
	b, err := json.Marshal(body)
	if err != nil {
		http.Error(w, "encoding the response: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(b) // A write fails only if the client disconnected.
}
