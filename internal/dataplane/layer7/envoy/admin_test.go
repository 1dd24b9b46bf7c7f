package envoy

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// fixedStats is an admin interface that answers each request with the same statistics.
type fixedStats map[string]int

func (s fixedStats) RoundTrip(*http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	for name, value := range s {
		fmt.Fprintf(response, "%s: %d\n", name, value)
	}
	return response.Result(), nil
}

func TestEnvoyListensOnceWorkersRunAndNoListenerIsWarming(t *testing.T) {
	for name, c := range map[string]struct {
		workersStarted, warming int
		want                    bool
	}{
		"workers not started": {workersStarted: 0, warming: 0, want: false},
		"listener warming":    {workersStarted: 1, warming: 1, want: false},
		"ready":               {workersStarted: 1, warming: 0, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAdmin(adminSocket)
			a.client.Transport = fixedStats{
				"listener_manager.workers_started":         c.workersStarted,
				"listener_manager.total_listeners_warming": c.warming,
			}

			got, err := a.listening(t.Context())
			if got != c.want || err != nil {
				t.Errorf("got %t, %v; want %t, nil", got, err, c.want)
			}
		})
	}
}
