package autojoin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"

	"fairlead.dev/fairlead/internal/install"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
)

const (
	maxResponseBytes = 8 << 20
	// maxResponseValues is needed too, because an empty list item of three bytes decodes into a whole Node.
	maxResponseValues = 100_000
)

var (
	errResponseTooLarge = errors.New("the API server's response is too large for an automatic join; use kubectl fairlead join")
	errResponseNotJSON  = errors.New("the API server's response is not JSON")
)

// connectUntrusted connects to an API server whose responses must not exhaust the manager's memory.
func connectUntrusted(ctx context.Context, cfg *rest.Config) (*install.Cluster, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.ContentType = runtime.ContentTypeJSON
	cfg.QPS, cfg.Burst = 50, 50 // A large cluster's lists have hundreds of pages.
	cfg.Wrap(func(next http.RoundTripper) http.RoundTripper { return responseLimiter{next} })
	return install.Connect(ctx, cfg)
}

// responseLimiter checks each response after decompression and before decoding. It does not support watches.
type responseLimiter struct{ next http.RoundTripper }

func (l responseLimiter) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := l.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	// client-go would decode Protobuf and YAML although it did not ask for them. Errors can be text.
	mediaType, _, _ := mime.ParseMediaType(response.Header.Get("Content-Type"))
	if mediaType != "" && mediaType != runtime.ContentTypeJSON && !strings.HasPrefix(mediaType, "text/") {
		return nil, errResponseNotJSON
	}

	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	if err != nil {
		return nil, err
	}
	if len(body) > maxResponseBytes || countValues(body) > maxResponseValues {
		return nil, errResponseTooLarge
	}

	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}

// WrappedRoundTripper lets client-go cancel requests.
func (l responseLimiter) WrappedRoundTripper() http.RoundTripper { return l.next }

// countValues returns an upper bound for the number of fields and list items in a JSON document.
func countValues(document []byte) int {
	count := 0
	for _, b := range document {
		if b == ',' || b == '{' || b == '[' {
			count++
		}
	}
	return count
}
