//go:build e2e

package layer7test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net/http"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
)

// newCompressingEnv serves blue.test and green.test with an eighth of the default memory.
func newCompressingEnv(t *testing.T) *env {
	e := newEnvoyEnv(t, 234, "--config-yaml", envoy.MemoryLimitOption(fmt.Sprint(256<<20)))
	blue, green := e.tenantHost(tenant, serveText), e.tenantHost("green", serveText)
	withCompression(blue.Rules[0])
	withCompression(green.Rules[0])
	e.apply(blue, green)

	// This is the only count, so a burst outruns the next one on a machine of any speed.
	_, err := e.Server.(layer7.TenantLimiter).Load(t.Context())
	check(t, err)
	return e
}

func (e *env) awaitCompression(url string) {
	e.Helper()
	e.eventually(url+" to be compressed", func() bool {
		return e.expect("text", url, "Accept-Encoding", "gzip").Header.Get("Content-Encoding") == "gzip"
	})
}

func TestOpenCompressedResponsesSpareOtherTenants(t *testing.T) {
	e := newCompressingEnv(t)
	var closers []func() error
	for i := range 300 {
		c := e.begin("blue.test", "/watch?content-length=9000000", "Accept-Encoding: zstd")
		closers = append(closers, c.Close)
		if status := readHeaders(c).status(); status != http.StatusOK {
			t.Fatalf("request %d gets status %d, with a heap of %d MiB", i, status, e.envoyHeap()>>20)
		}
	}

	e.expectHeapBelow(96)
	e.awaitCompression("http://green.test/")
	for _, closeConnection := range closers {
		check(t, closeConnection())
	}
	e.awaitCompression("http://blue.test/")
}

// Envoy keeps a compressor until the client has the whole response, although the backend's request has ended.
func TestUnreadCompressedResponsesSpareOtherTenants(t *testing.T) {
	e := newCompressingEnv(t)
	for range 3 {
		e.leaveResponsesUnread("blue.test", 100)
	}

	e.expectHeapBelow(150)
	e.expect("text", "http://green.test/")
}

func (e *env) expectHeapBelow(mebibytes int64) {
	e.Helper()
	heap := e.envoyHeap() >> 20
	e.Logf("the heap has %d MiB", heap)
	if heap >= mebibytes {
		e.Errorf("want less than %d MiB", mebibytes)
	}
}

// leaveResponsesUnread sends requests on an HTTP/2 connection whose streams have no window for a body.
func (e *env) leaveResponsesUnread(host string, count uint32) {
	c := tls.Client(e.connect(e.secure.Bind), &tls.Config{ServerName: host, NextProtos: []string{"h2"}, InsecureSkipVerify: true})
	fmt.Fprint(c, http2.ClientPreface)
	frames := http2.NewFramer(c, c)
	check(e.T, frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}))

	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, h := range [][2]string{{":method", "GET"}, {":scheme", "https"}, {":authority", host}, {":path", "/"}, {"accept-encoding", "zstd"}} {
		check(e.T, encoder.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]}))
	}

	for i := range count {
		request := http2.HeadersFrameParam{StreamID: 2*i + 1, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: true}
		check(e.T, frames.WriteHeaders(request))
		for answered := false; !answered; {
			frame, err := frames.ReadFrame()
			check(e.T, err)
			answered = frame.Header().StreamID == request.StreamID
		}
	}
}

func TestResponsesWithoutCompressorReserveNothing(t *testing.T) {
	e := newCompressingEnv(t)
	e.applyCompressedHost()
	for range 50 {
		e.webSocket("http://a.test/socket")()
		events := e.begin("a.test", "/watch?content-type=text/event-stream", "Accept-Encoding: br")
		e.equal("events", readHeaders(events).status(), http.StatusOK)
	}
	e.awaitCompression("http://a.test/")
}

func TestResponsesAreNotCompressedWithoutProxy(t *testing.T) {
	e := newCompressingEnv(t)
	e.restart() // The new proxy listens only after Apply.
	for _, encoding := range []string{"gzip", "br", "zstd"} {
		e.equal(encoding, e.expect("text", "http://blue.test/", "Accept-Encoding", encoding).body, filler(1000))
	}
}
