//go:build e2e

package layer7test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// TestRequestSizeIsBounded uses the limits of ingress-nginx: 8 KiB for the path with its query, and
// 32 KiB for all headers.
func TestRequestSizeIsBounded(t *testing.T) {
	for i, start := range []func(testing.TB) *dataplane{startBuiltin, startEnvoy, startNginx} {
		d := start(t)
		t.Run(d.name, func(t *testing.T) {
			e := newEnv(t, d, uint32(240+i))
			e.apply(e.host("a.test", e.all("a")), e.host("*.w.test", e.all("a")))
			headers := func(count int) (pairs []string) {
				for i := range count {
					pairs = append(pairs, fmt.Sprint("X-", i), strings.Repeat("x", 7000))
				}
				return pairs
			}

			for _, url := range []string{"http://a.test", "https://a.test", "http://x.w.test"} {
				e.equal("long path", e.get(url+"/"+strings.Repeat("x", 7000)), "a")
				e.equal("too long path", e.get(url+"/"+strings.Repeat("x", 8192)), "414")
				e.equal("too long query", e.get(url+"/?"+strings.Repeat("x", 8191)), "414")

				response, err := e.client(false).RoundTrip(e.request(http.MethodGet, url+"/", nil, headers(6)...))
				if err == nil {
					_, _ = io.Copy(io.Discard, response.Body)
					if code := response.StatusCode; code != http.StatusRequestHeaderFieldsTooLarge && code != http.StatusBadRequest {
						t.Errorf("%s with 42 kB of headers: got status %d, want a refusal", url, code)
					}
				}
				e.equal("large header", e.get(url+"/", headers(1)...), "a")
			}
		})
	}
}
