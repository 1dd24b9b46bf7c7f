//go:build e2e

package layer7test

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

const firstChunk = "first chunk"

func withCompression(r *lb.Rule) {
	r.Compression = lb.Compression{Gzip: true, Brotli: true, Zstd: true}
}

// serveText copies the query to the response headers. /watch sends firstChunk and never ends.
func serveText(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Backend", "text")
	w.Header().Set("Content-Type", "text/plain")
	for name, values := range r.URL.Query() {
		w.Header().Set(name, values[0])
	}

	switch r.URL.Path {
	case "/watch":
		fmt.Fprint(w, firstChunk)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		return
	case "/range":
		w.WriteHeader(http.StatusPartialContent)
	}
	fmt.Fprint(w, filler(1000))
}

func (e *env) applyCompressedHost() {
	e.serveBackend(backendID("text"), serveText)
	e.apply(e.host("a.test",
		e.rule(lb.PathPrefix, "/off", "text"),
		e.rule(lb.PathPrefix, "/socket", "echo", withCompression),
		e.all("text", withCompression)))
}

func testCompression(e *env) {
	e.applyCompressedHost()
	for _, encoding := range []string{"gzip", "br", "zstd"} {
		r := e.expect("text", "http://a.test/?etag=%22a%22", "Accept-Encoding", encoding)
		e.equal("encoding", r.Header.Get("Content-Encoding"), encoding)
		e.equal("the body is smaller", len(r.body) < 100, true)
		e.equal("Vary", r.Header.Get("Vary"), "Accept-Encoding")
		e.equal("ETag", r.Header.Get("ETag"), `W/"a"`)

		for _, uri := range []string{
			"/off", "//off", "/range", "/?cache-control=no-transform", "/?content-encoding=other", "/?content-type=image/png",
		} {
			e.equal(encoding+" body of "+uri, e.get("http://a.test"+uri, "Accept-Encoding", encoding).body, filler(1000))
		}
		e.equal("HEAD", e.do(e.request(http.MethodHead, "http://a.test/", nil, "Accept-Encoding", encoding)), "text")
	}

	for accepted, want := range map[string]string{"gzip, deflate, br, zstd": "br", "identity": ""} {
		r := e.expect("text", "https://a.test/", "Accept-Encoding", accepted)
		e.equal("encoding for "+accepted, r.Header.Get("Content-Encoding"), want)
	}
}

func testCompressedStreams(e *env) {
	e.applyCompressedHost()
	for _, encoding := range []string{"gzip", "br", "zstd"} {
		for _, kind := range []string{"text/event-stream", "text/plain", "application/json", "application/x-ndjson", "application/grpc"} {
			e.expectFirstChunk("http://a.test/watch?content-type="+kind, encoding)
		}
	}
	e.webSocket("http://a.test/socket")()
}

func (e *env) expectFirstChunk(url, encoding string) {
	response, err := e.client(false).RoundTrip(e.request(http.MethodGet, url, nil, "Accept-Encoding", encoding))
	check(e.T, err)
	defer response.Body.Close()

	// Brotli stores such a short text literally, so it needs no decoder.
	var body io.Reader = response.Body
	if response.Header.Get("Content-Encoding") == "gzip" {
		body, err = gzip.NewReader(body)
		check(e.T, err)
	}

	var received strings.Builder
	for !strings.Contains(received.String(), firstChunk) {
		if _, err := io.CopyN(&received, body, 1); err != nil {
			e.Fatalf("GET %s with %s: got %q, then %v", url, encoding, received.String(), err)
		}
	}
}
