package leader

import "net/http"

// Transport wraps next so that every list or watch makes g check for a hub restore before the next
// write.
func Transport(g *WriteFence, next http.RoundTripper) http.RoundTripper {
	return &notifyingTransport{g, next}
}

type notifyingTransport struct {
	fence *WriteFence
	next  http.RoundTripper
}

// WrappedRoundTripper exposes the underlying transport to client-go.
func (t *notifyingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

// RoundTrip treats every GET request with query parameters as a list or watch.
func (t *notifyingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.next.RoundTrip(r)
	if err == nil && r.Method == http.MethodGet && r.URL.RawQuery != "" {
		t.fence.RecordListOrWatch()
	}
	return res, err
}
