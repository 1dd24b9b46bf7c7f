package autojoin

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

		if _, err := connectUntrusted(t.Context(), &rest.Config{Host: server.URL}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
