package builtin

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestOnlyUnknownHostClosesConnection(t *testing.T) {
	hosts := &table{Listener: &layer7.Listener{Hosts: []*lb.Host{{Name: "shop.test"}}}}

	for url, wantClose := range map[string]bool{"http://shop.test/missing": false, "http://moved.test/": true} {
		response := httptest.NewRecorder()
		new(Server).serve(hosts, response, httptest.NewRequest(http.MethodGet, url, nil))

		closes := response.Header().Get("Connection") == "close"
		if response.Code != http.StatusNotFound || closes != wantClose {
			t.Errorf("%s: got status %d and close %t, want 404 and %t", url, response.Code, closes, wantClose)
		}
	}
}
