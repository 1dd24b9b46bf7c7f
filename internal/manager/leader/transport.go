package leader

import "net/http"

// Transport wraps next to notify g of every list or watch request. Such a request can mean a
// reconnect to a hub that was restored from a backup, so g checks for a restore before it allows
// the next write.
func Transport(g *WriteFence, next http.RoundTripper) http.RoundTripper {
	return &notifyingTransport{g, next}
}

type notifyingTransport struct {
	fence *WriteFence
	next  http.RoundTripper
}

// WrappedRoundTripper exposes the underlying transport to client-go.
func (t *notifyingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

// RoundTrip sends the request and notifies the WriteFence if it was a list or watch. Every GET
// request with query parameters counts as one.
func (t *notifyingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.next.RoundTrip(r)
	if err == nil && r.Method == http.MethodGet && r.URL.RawQuery != "" {
		t.fence.RecordListOrWatch()
	}
	return res, err
}
