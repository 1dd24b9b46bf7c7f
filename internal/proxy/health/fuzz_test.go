package health

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// fakeTarget records the request and returns a fixed response.
type fakeTarget struct {
	request  bytes.Buffer
	response io.Reader
}

func (m *fakeTarget) Write(b []byte) (int, error) { return m.request.Write(b) }
func (m *fakeTarget) Read(b []byte) (int, error)  { return m.response.Read(b) }

// FuzzAnswer checks that an HTTP health check passes only if net/http also parses the response and
// finds a successful status code.
func FuzzAnswer(f *testing.F) {
	for _, response := range []string{
		"", "HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.0 302\n", "HTTP/1.1 404 Not Found\r\n\r\n", "HTTP/1.1 +200 OK\r\n\r\n", "HTTP/1.1  200 OK\r\n",
		"HTTP/1.1 2000\r\n", "HTTP/ 200\n", "HTTP/2 200\n", "\x16\x03\x01\x02\x00", "HTTP/1.1 99999999999999999999 x\n", "HTTP/1.1 -1\n",
		"HTTP/1.1 200 " + strings.Repeat("x", 500) + "\r\n\r\n", strings.Repeat("x", 300) + " 200\n", "HTTP/1.1 200",
	} {
		f.Add([]byte(response), "401,404")
	}
	f.Fuzz(func(t *testing.T, response []byte, additionalCodes string) {
		if probeHTTP(&fakeTarget{response: bytes.NewReader(response)}, "192.0.2.1:80", lb.Check{AdditionalStatusCodes: additionalCodes}) != nil {
			return
		}
		line, _, _ := bytes.Cut(response, []byte("\n"))
		// The reason phrase is ignored and may be truncated.
		words := strings.Fields(string(line))
		if len(words) < 2 {
			t.Fatalf("check passed with malformed response %q", response)
		}
		r, err := http.ReadResponse(bufio.NewReader(strings.NewReader("HTTP/1.1 "+words[1]+" \r\n\r\n")), nil)
		if err != nil {
			t.Fatalf("check passed with malformed response %q: %v", response, err)
		}
		if (r.StatusCode < 200 || r.StatusCode > 399) && !slices.Contains(strings.Split(additionalCodes, ","), words[1]) {
			t.Fatalf("check passed with status %d, want 200-399 or one of %q", r.StatusCode, additionalCodes)
		}
	})
}

// FuzzPath checks that any path produces either exactly one request for that path or none.
func FuzzPath(f *testing.F) {
	for _, path := range []string{"", "/", "/healthz?x=y#z", "healthz", "/a b", "/a\r\nX: y", "/ä", "/\x7f", "//x", "/%zz", "/\u2028", "*"} {
		f.Add(path)
	}
	f.Fuzz(func(t *testing.T, path string) {
		m := &fakeTarget{response: strings.NewReader("HTTP/1.1 200 OK\r\n\r\n")}
		err := probeHTTP(m, "192.0.2.1:80", lb.Check{Path: path})
		request := m.request.String()
		if err != nil {
			if request != "" {
				t.Fatalf("got error %v, but request %q was sent", err, request)
			}
			return
		}
		line, rest, _ := strings.Cut(request, "\r\n")
		want := path
		if want == "" {
			want = "/"
		}
		if line != "GET "+want+" HTTP/1.1" || strings.Count(rest, "\r\n\r\n") != 1 || !strings.HasSuffix(rest, "\r\n\r\n") || strings.ContainsAny(line, "\r\n") {
			t.Fatalf("path %q produced malformed request %q", path, request)
		}
	})
}
