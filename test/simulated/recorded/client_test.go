//go:build e2e

package recorded

import (
	"bufio"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// replay sends r, which belongs to the case with the given ID, to Envoy.
func (r request) replay(t *testing.T, caseID string, backends *backends) answer {
	got, response := r.send(t, caseID, backends)
	if !r.RepeatWithCookies || response == nil {
		return got
	}

	var cookies []string
	for _, header := range response.Header.Values("Set-Cookie") {
		cookie, _, _ := strings.Cut(header, ";")
		cookies = append(cookies, cookie)
	}
	if len(cookies) > 0 {
		slices.Sort(cookies)
		r.Headers = maps.Clone(r.Headers)
		r.Headers["Cookie"] = strings.Join(cookies, "; ")
	}
	got, _ = r.send(t, caseID, backends)
	return got
}

// send returns no response if the proxy closes the connection.
func (r request) send(t *testing.T, caseID string, backends *backends) (got answer, _ *http.Response) {
	address := proxyAddress(80)
	if r.Scheme == "https" {
		address = proxyAddress(443)
	}
	conn, err := net.Dial("tcp", address.String())
	check(t, err)
	defer conn.Close()
	check(t, conn.SetDeadline(time.Now().Add(timeout)))

	if r.Scheme == "https" {
		name, _, _ := strings.Cut(strings.ToLower(r.Host), ":")
		secure := tls.Client(conn, &tls.Config{ServerName: name, InsecureSkipVerify: true}) // They are self-signed.
		if secure.Handshake() != nil {
			return answer{}, nil
		}
		conn = secure

		got.Certificate = "other"
		if strings.Contains(secure.ConnectionState().PeerCertificates[0].Subject.CommonName, caseID) {
			got.Certificate = "own"
		}
	}

	id := rand.Text()
	go io.WriteString(conn, r.encode(id)) // The proxy may answer before the end of the body.
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: r.Method})
	if err != nil {
		return answer{}, nil
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	check(t, err)

	got.Status = status(response.StatusCode)
	got.Service = response.Header.Get("X-Test-Service")
	got.Headers = normalize(response.Header)
	got.Seen = backends.requestsFor(id)
	if got.Service == "" {
		delete(got.Headers, "content-type")
	}
	if got.Service != "" || got.Status == http.StatusOK {
		got.Body = string(body)
	}
	return got, response
}

// encode returns the bytes of r. An HTTP client would change its path.
func (r request) encode(id string) string {
	headers := map[string]string{"Host": r.Host, "X-Test-Id": id}
	maps.Copy(headers, r.Headers)

	body := strings.Repeat("x", r.Body)
	if r.Chunked {
		headers["Transfer-Encoding"] = "chunked"
		body = fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
	} else if body != "" {
		headers["Content-Length"] = fmt.Sprint(len(body))
	}

	text := fmt.Sprintf("%s %s HTTP/1.1\r\n", r.Method, r.URI)
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		text += name + ": " + headers[name] + "\r\n"
	}
	return text + "\r\n" + body
}

var (
	ignoredHeader  = regexp.MustCompile(`^(date|server|connection|keep-alive|content-length|transfer-encoding|x-test-.*)$`)
	affinityCookie = regexp.MustCompile(`\b(route|INGRESSCOOKIE)=[^;]*`)
	clientAddress  = regexp.MustCompile(`\b(127|10)(\.\d+){3}\b`)
	listSeparator  = regexp.MustCompile(`\s*,\s*`)
)

// normalize returns headers as the recording has them: with names in lower case, with repeated values joined by a
// newline, and without the values that differ between any two runs.
func normalize(headers http.Header) map[string]string {
	normalized := map[string]string{}
	for name, values := range headers {
		name = strings.ToLower(name)
		if ignoredHeader.MatchString(name) {
			continue
		}

		var masked []string
		for _, value := range values {
			masked = append(masked, mask(name, value))
		}
		if name == "set-cookie" {
			slices.Sort(masked)
		}
		normalized[name] = strings.Join(masked, "\n")
	}
	return normalized
}

func mask(name, value string) string {
	switch {
	case name == "x-request-id" && value != "given":
		return "ID"
	case name == "cookie":
		return affinityCookie.ReplaceAllString(value, "$1=VALUE")
	case name == "set-cookie":
		parts := strings.Split(affinityCookie.ReplaceAllString(value, "$1=VALUE"), ";")
		for i := 1; i < len(parts); i++ {
			attribute := strings.TrimSpace(parts[i])
			key, _, _ := strings.Cut(attribute, "=")
			parts[i] = strings.ToLower(key) + attribute[len(key):]
		}
		slices.Sort(parts[1:])
		return strings.Join(parts, "; ")
	case strings.HasPrefix(name, "access-control-"):
		return listSeparator.ReplaceAllString(value, ",")
	}
	return clientAddress.ReplaceAllString(value, clientPlaceholder)
}

// clientPlaceholder stands for the address of the client in recorded headers.
const clientPlaceholder = "CLIENT"
