package crd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"
)

// The stub stands for an API server with just enough CPU time to validate one CRD within its
// request timeout. test/integration/schema installs the CRDs in a real one.
func TestInstallDoesNotOverloadSlowAPIServer(t *testing.T) {
	var cpu sync.Mutex
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPatch {
			if !cpu.TryLock() {
				http.Error(w, "timeout", http.StatusGatewayTimeout)
				return
			}
			time.Sleep(20 * time.Millisecond)
			cpu.Unlock()
		}

		w.Header().Set("Content-Type", "application/json")
		if r.URL.Query().Has("limit") {
			fmt.Fprint(w, `{"apiVersion": "v1", "kind": "List", "items": []}`)
			return
		}
		fmt.Fprint(w, `{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
			"status": {"conditions": [{"type": "Established", "status": "True"}]}}`)
	}))
	defer server.Close()

	if err := Install(t.Context(), &rest.Config{Host: server.URL, QPS: -1}); err != nil {
		t.Fatal(err)
	}
}
