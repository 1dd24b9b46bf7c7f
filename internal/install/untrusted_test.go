package install

import (
	"compress/gzip"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
)

func TestJoinRefusesResponsesThatCouldExhaustMemory(t *testing.T) {
	for name, c := range map[string]struct {
		contentType, body string
		want              error
	}{
		"long":       {"application/json", strings.Repeat(" ", maxResponseBytes) + "{}", errResponseTooLarge},
		"many items": {"application/json", `{"items": [` + strings.Repeat("null,", maxResponseValues) + "null]}", errResponseTooLarge},
		"YAML":       {"application/yaml", "items: []", errResponseNotJSON},
		"Protobuf":   {"application/vnd.kubernetes.protobuf", "k8s\x00", errResponseNotJSON},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", c.contentType)
			w.Header().Set("Content-Encoding", "gzip")
			compressed := gzip.NewWriter(w)
			defer compressed.Close()
			fmt.Fprint(compressed, c.body)
		}))
		t.Cleanup(server.Close)

		if _, err := ConnectUntrusted(t.Context(), &rest.Config{Host: server.URL}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestUntrustedClusterIsAskedOnlyForKindsInUse(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/api/v1":
			fmt.Fprint(w, `{"resources": [{"name": "namespaces/status", "kind": "Namespace"}, {"name": "namespaces", "kind": "Namespace"}]}`)
		case "/api/v1/namespaces/kube-system":
			fmt.Fprint(w, `{"metadata": {"uid": "1"}}`)
		case "/api", "/apis":
			t.Errorf("the client requested %s", r.URL.Path)
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()

	cluster, err := ConnectUntrusted(t.Context(), &rest.Config{Host: server.URL})
	if err != nil || cluster.UID != "1" {
		t.Fatalf("got %v and error %v, want the UID 1", cluster, err)
	}
	if err := cluster.CheckAgentFields(t.Context()); err != nil {
		t.Errorf("missing CRDs must pass: %v", err)
	}
}
