//go:build e2e

package recorded

import (
	"cmp"
	"compress/gzip"
	"encoding/json"
	"io"
	"os"
	"strings"
	"testing"
)

// recordedCase is one line of a recording. It shares no names or hosts with the others.
type recordedCase struct {
	// ID starts the names of its objects and hosts.
	ID string `json:"id"`

	// Objects are in the namespace corpus, with the oldest Ingress first. The address of each endpoint is "BACKEND".
	Objects []json.RawMessage `json:"objects"`

	// Certificates holds the DNS names of the TLS Secrets to create.
	Certificates map[string][]string `json:"certificates"`

	Requests []request `json:"requests"`
}

// request is sent with HTTP/1.1 on a new connection.
type request struct {
	Scheme  string            `json:"scheme"`
	Method  string            `json:"method"`
	Host    string            `json:"host"`
	URI     string            `json:"uri"`
	Headers map[string]string `json:"headers"`

	// Body is the number of bytes to send.
	Body    int  `json:"body"`
	Chunked bool `json:"chunked"`

	// RepeatWithCookies sends the request again with the cookies of the response. Answer is the second one then.
	RepeatWithCookies bool `json:"repeatWithCookies"`

	Answer answer `json:"answer"`
}

// answer is what the client and the backends saw. Its headers are the result of normalize.
type answer struct {
	Status  status            `json:"status"`
	Headers map[string]string `json:"headers"`

	// Service is the role of the backend that answered, or "" for the proxy.
	Service string `json:"service"`

	// Body is empty for the proxy's own answers, unless their status is 200.
	Body string `json:"body"`

	// Certificate is "own" for one of the case, "other", or "" without TLS.
	Certificate string `json:"certificate"`

	Seen []seenRequest `json:"seen"`
}

// status is an HTTP status, or 0 if the proxy closed the connection.
type status int

func (s *status) UnmarshalJSON(data []byte) error {
	if string(data) == `"closed"` {
		return nil
	}
	return json.Unmarshal(data, (*int)(s))
}

// seenRequest is a request that a backend got.
type seenRequest struct {
	Service string            `json:"service"`
	Method  string            `json:"method"`
	URI     string            `json:"uri"`
	Headers map[string]string `json:"headers"`
	Length  int64             `json:"length"`

	// Framing is "none", "length" or "chunked".
	Framing string `json:"framing"`

	// isPartial is true until the whole body has arrived.
	isPartial bool
}

func readRecording(t *testing.T) (cases []recordedCase) {
	path := cmp.Or(os.Getenv("FAIRLEAD_RECORDING"), "testdata/ingress-nginx-1.15.1.jsonl.gz")
	file, err := os.Open(path)
	check(t, err)
	defer file.Close()

	var lines io.Reader = file
	if strings.HasSuffix(path, ".gz") {
		lines, err = gzip.NewReader(file)
		check(t, err)
	}

	for decoder := json.NewDecoder(lines); decoder.More(); {
		var c recordedCase
		check(t, decoder.Decode(&c))
		cases = append(cases, c)
	}
	return cases
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
