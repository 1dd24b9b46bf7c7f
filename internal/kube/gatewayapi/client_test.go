package gatewayapi_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/skew"
	"k8s.io/client-go/rest"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// group has a prefix, as the URL of an API server behind a proxy can.
const group = "/clusters/prod/apis/gateway.networking.k8s.io/"

// get requests path from a server that has only servedPath.
func get(t *testing.T, path, servedPath string, handle http.HandlerFunc) *http.Response {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle(group+servedPath, handle)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	c, err := rest.HTTPClientFor(gatewayapi.WithConversion(&rest.Config{Host: server.URL}))
	if err != nil {
		t.Fatal(err)
	}
	response, err := c.Get(server.URL + group + path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = response.Body.Close() })
	return response
}

func TestOpenWatchDeliversConvertedEvents(t *testing.T) {
	response := get(t, "v1/tlsroutes", "v1alpha3/tlsroutes", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, `{"type": "ADDED", "object": {"apiVersion": "gateway.networking.k8s.io/v1alpha3", "kind": "TLSRoute"}}`)
		fmt.Fprintln(w, `{"type": "ERROR", "object": {"apiVersion": "v1", "kind": "Status"}}`)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})

	events := json.NewDecoder(response.Body)
	for _, want := range []string{"gateway.networking.k8s.io/v1", "v1"} {
		var event struct{ Object struct{ APIVersion string } }
		if err := events.Decode(&event); err != nil || event.Object.APIVersion != want {
			t.Fatalf("got %+v and error %v, want version %s", event, err, want)
		}
	}
}

func TestFailureDoesNotLookLikeMissingKind(t *testing.T) {
	for _, version := range []string{"v1", "v1alpha3"} {
		response := get(t, "v1/backendtlspolicies", version+"/backendtlspolicies", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
		})
		if response.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("got status %d while %s fails, want 503", response.StatusCode, version)
		}
	}
}

func TestReplacedGatewayFieldsAreNotLost(t *testing.T) {
	const path = "v1/namespaces/shop/gateways"
	response := get(t, path, path, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"apiVersion": "gateway.networking.k8s.io/v1", "kind": "GatewayList", "items": [
			{"apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "spec": {
				"backendTLS": {"clientCertificateRef": {"name": "client"}},
				"listeners": [{"name": "http"}, {"name": "https", "tls": {"frontendValidation": {}}}]}}]}`)
	})

	var list gwv1.GatewayList
	if err := json.NewDecoder(response.Body).Decode(&list); err != nil {
		t.Fatal(err)
	}
	spec := list.Items[0].Spec
	if spec.TLS == nil || spec.TLS.Backend.ClientCertificateRef.Name != "client" {
		t.Errorf("got spec.tls %+v, want the client certificate", spec.TLS)
	}
	if got := skew.UnknownFields(&list.Items[0]); !slices.Equal(got, []string{"spec.listeners[1].tls.frontendValidation"}) {
		t.Errorf("got the unknown fields %q, want only tls.frontendValidation", got)
	}
}
