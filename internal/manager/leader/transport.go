package leader

import "net/http"

// Transport wraps next so that g learns of each list and watch response before the caller reads it.
func Transport(g *Guard, next http.RoundTripper) http.RoundTripper { return &telling{g, next} }

type telling struct {
	guard *Guard
	next  http.RoundTripper
}

// WrappedRoundTripper exposes the underlying transport to client-go.
func (t *telling) WrappedRoundTripper() http.RoundTripper { return t.next }

// RoundTrip treats every GET request with query parameters as a list or watch.
func (t *telling) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.next.RoundTrip(r)
	if err == nil && r.Method == http.MethodGet && r.URL.RawQuery != "" {
		t.guard.Opened()
	}
	return res, err
}
