//go:build e2e

package layer7test

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	grpcWebBinary = "application/grpc-web+proto"
	grpcWebText   = "application/grpc-web-text"
	// grpcWebSuccess is the frame that ends a successful response.
	grpcWebSuccess = "\x80\x00\x00\x00\x0fgrpc-status:0\r\n"
	// grpcPrefixBytes is the size of the flags and the length that precede a message.
	grpcPrefixBytes = 5
)

// makeGRPCWebCall turns an exchange into a gRPC-Web call. Its small pieces end within a group of base64 characters.
func (b *bodyTest) makeGRPCWebCall(x *bodyExchange) {
	x.grpcWeb = pick(b.random, grpcWebBinary, grpcWebText, grpcWebText)
	x.method = http.MethodPost
	x.status = http.StatusOK
	for range b.random.IntN(6) {
		x.request.pieces = slices.Insert(x.request.pieces, 0, pick(b.random, 1, 2, 7, 100))
	}
}

// respondWithGRPC sends the response's body as one gRPC message.
func (x *bodyExchange) respondWithGRPC(w http.ResponseWriter) {
	w.Header().Set(exchangeHeader, fmt.Sprint(x.number))
	w.Header().Set("Content-Type", "application/grpc")

	prefix := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(x.response.body)))
	if _, err := io.Copy(flushingWriter{w}, io.MultiReader(bytes.NewReader(prefix), x.response.reader())); err != nil {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
}

// decodeGRPCWeb returns the message in a response, or its start if reading has failed.
func (x *bodyExchange) decodeGRPCWeb(body []byte, readErr error) ([]byte, error) {
	if x.grpcWeb == grpcWebText {
		var decoded []byte
		for group := range slices.Chunk(body, 4) { // Each frame has its own padding.
			decoded, _ = base64.StdEncoding.AppendDecode(decoded, group) // An invalid group leaves a gap.
		}
		body = decoded
	}

	body = body[min(len(body), grpcPrefixBytes):]
	if readErr != nil {
		return body[:min(len(body), len(x.response.body))], readErr
	}
	body, succeeded := bytes.CutSuffix(body, []byte(grpcWebSuccess))
	if !succeeded {
		return body, errors.New("the response does not end with gRPC status 0")
	}
	return body, nil
}

func TestEnvoyRetriesAllGRPCCallsButThoseInText(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 249)
	var attempts atomic.Int64
	pods := e.startPods(1)
	pods[0].setFault(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		attempts.Add(1)
		w.WriteHeader(http.StatusBadGateway)
	})
	rule := e.usePods("grpc", lb.Backend{HTTP2: true, RuleRetries: true}, pods...)
	rule.GRPCWeb = true
	rule.Retry = &lb.Retry{Attempts: 1, Statuses: []int{http.StatusBadGateway}}
	e.apply(e.host("a.test", rule))

	for contentType, want := range map[string]int64{"": 2, "application/grpc": 2, grpcWebBinary: 2, grpcWebText: 1} {
		attempts.Store(0)
		request := e.request(http.MethodPost, "https://a.test/grpc", strings.NewReader("AAAAAAA="))
		if contentType != "" {
			request.Header.Set("Content-Type", contentType)
		}
		check(t, send(e.client(true), request).err)
		e.equal("attempts for the content type "+contentType, attempts.Load(), want)
	}
}
