package access

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// grpcAuthenticator fails the call if it has no response.
type grpcAuthenticator struct {
	response *authv3.CheckResponse
	seen     chan *authv3.AttributeContext
}

func (a grpcAuthenticator) Check(_ context.Context, in *authv3.CheckRequest) (*authv3.CheckResponse, error) {
	a.seen <- in.GetAttributes()
	if a.response == nil {
		return nil, errors.New("failure")
	}
	return a.response, nil
}

// askGRPC returns the decision after a response, and what the authenticator has seen.
func (f *fixture) askGRPC(auth lb.ExternalAuth, r Request, response *authv3.CheckResponse) (Decision, *authv3.AttributeContext) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	server := grpc.NewServer()
	authenticator := grpcAuthenticator{response: response, seen: make(chan *authv3.AttributeContext, 1)}
	authv3.RegisterAuthorizationServer(server, authenticator)
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()

	f.config.Backends[authBackend] = &layer7.Backend{Endpoints: []netip.AddrPort{netip.MustParseAddrPort(listener.Addr().String())}}
	auth.GRPC, auth.Backend = true, authBackend
	decision := f.ask(auth, r)
	if len(authenticator.seen) == 0 {
		f.Fatalf("got %+v without a call to the authenticator", decision)
	}
	return decision, <-authenticator.seen
}

func headerOption(name, value string) *corev3.HeaderValueOption {
	return &corev3.HeaderValueOption{Header: &corev3.HeaderValue{Key: name, Value: value}}
}

func TestGRPCAnswerDecides(t *testing.T) {
	ok, denied := status.New(codes.OK, "").Proto(), status.New(codes.PermissionDenied, "").Proto()
	challenge := &authv3.CheckResponse_DeniedResponse{DeniedResponse: &authv3.DeniedHttpResponse{
		Status: &typev3.HttpStatus{Code: typev3.StatusCode_Unauthorized},
	}}
	failure := &authv3.CheckResponse_ErrorResponse{ErrorResponse: &authv3.DeniedHttpResponse{}}
	for _, c := range []struct {
		name     string
		response *authv3.CheckResponse
		want     int
	}{
		{"allowed", &authv3.CheckResponse{Status: ok}, 0},
		{"denied", &authv3.CheckResponse{Status: denied}, 403},
		{"denied with a status", &authv3.CheckResponse{Status: denied, HttpResponse: challenge}, 401},
		{"contradiction", &authv3.CheckResponse{Status: ok, HttpResponse: challenge}, 401},
		{"reported error", &authv3.CheckResponse{Status: ok, HttpResponse: failure}, 500},
		{"empty", &authv3.CheckResponse{}, 500},
		{"failed call", nil, 500},
	} {
		f := newFixture(t)
		decision, _ := f.askGRPC(lb.ExternalAuth{}, newRequest(), c.response)
		f.equal(c.name, decision.Status, c.want)
	}
}

func TestGRPCAuthenticatorChangesTheRequest(t *testing.T) {
	f := newFixture(t)
	changes := &authv3.OkHttpResponse{
		Headers: []*corev3.HeaderValueOption{
			headerOption("x-user", "ann"), headerOption(":path", "/"), headerOption("host", "a"), headerOption("x-envoy-retry-on", "5xx"),
		},
		HeadersToRemove:      []string{"authorization", "content-length"},
		ResponseHeadersToAdd: []*corev3.HeaderValueOption{headerOption("set-cookie", "a=1")},
	}
	response := &authv3.CheckResponse{HttpResponse: &authv3.CheckResponse_OkResponse{OkResponse: changes}}

	decision, _ := f.askGRPC(lb.ExternalAuth{}, newRequest("Authorization", "token", "Content-Length", "1"), response)
	f.equal("set", decision.SetHeaders, "map[X-User:[ann]]")
	f.equal("removed", decision.RemoveHeaders, "[Authorization]")
	f.equal("for the client", decision.ResponseHeader, "map[Set-Cookie:[a=1]]")
}

func TestGRPCAuthenticatorSeesTheRequest(t *testing.T) {
	f := newFixture(t)
	r := newRequest("Cookie", "a=1", "Other", "1", "X-Real-IP", "forged")
	r.Body = []byte("text")

	_, seen := f.askGRPC(lb.ExternalAuth{MaxBodyBytes: 4}, r, nil)
	got := seen.GetRequest().GetHttp()
	f.equal("request", []string{got.GetMethod(), got.GetHost(), got.GetPath(), got.GetBody()}, "[DELETE shop.test /cart?id=1 text]")
	f.equal("headers", []string{got.GetHeaders()["other"], got.GetHeaders()["x-real-ip"]}, "[1 192.0.2.1]")
	f.equal("client", seen.GetSource().GetAddress().GetSocketAddress().GetAddress(), clientAddress)

	_, seen = f.askGRPC(lb.ExternalAuth{MaxBodyBytes: 4, AllowedHeaders: []string{"cookie"}}, r, nil)
	f.equal("allowed headers", seen.GetRequest().GetHttp().GetHeaders(), "map[cookie:a=1]")
}

func TestGRPCQuestionOmitsEmptyHeadersAndInvalidText(t *testing.T) {
	f := newFixture(t)
	r := newRequest("Empty", "", "Binary", "a\xff")
	r.Body = []byte{0xff}

	_, seen := f.askGRPC(lb.ExternalAuth{MaxBodyBytes: 1}, r, nil)
	got := seen.GetRequest().GetHttp()
	_, hasEmpty := got.GetHeaders()["empty"]
	f.equal("has the empty header", hasEmpty, false)
	f.equal("binary header", got.GetHeaders()["binary"], "a\uFFFD")
	f.equal("body as text", got.GetBody(), "")
	f.equal("body as bytes", got.GetRawBody(), r.Body)
}

// approvalFrame holds a CheckResponse with the status OK.
const approvalFrame = "\x00\x00\x00\x00\x02" + "\x0a\x00"

// serveFrame starts an authenticator that can violate the gRPC protocol.
func (f *fixture) serveFrame(httpStatus int, grpcStatus, frame string) {
	f.serve(lb.Backend{HTTP2: true}, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Grpc-Status", grpcStatus)
		w.WriteHeader(httpStatus)
		_, _ = io.WriteString(w, frame)
	})
}

func TestMalformedGRPCApprovalDenies(t *testing.T) {
	for _, c := range []struct {
		name              string
		httpStatus        int
		grpcStatus, frame string
		want              int
	}{
		{"well-formed", 200, "0", approvalFrame, 0},
		{"HTTP error", 502, "0", approvalFrame, 500},
		{"gRPC error", 200, "13", approvalFrame, 500},
		{"no gRPC status", 200, "", approvalFrame, 500},
		{"no message", 200, "0", "", 500},
		{"compressed", 200, "0", "\x01\x00\x00\x00\x02" + "\x0a\x00", 500},
		{"truncated", 200, "0", "\x00\x00\x00\x00\x03" + "\x0a\x00", 500},
		{"invalid field after the status", 200, "0", "\x00\x00\x00\x00\x03" + "\x0a\x00\xff", 500},
	} {
		f := newFixture(t)
		f.serveFrame(c.httpStatus, c.grpcStatus, c.frame)
		f.equal(c.name, f.ask(lb.ExternalAuth{Backend: authBackend, GRPC: true}, newRequest()).Status, c.want)
	}
}

func TestInvalidTemplateDeniesWithGRPC(t *testing.T) {
	f := newFixture(t)
	f.serveFrame(200, "0", approvalFrame)
	for name, auth := range map[string]lb.ExternalAuth{
		"host":   {Host: "${unknown}"},
		"header": {SetHeaders: []lb.Header{{Name: "a", Value: "${unknown}", Template: true}}},
	} {
		auth.GRPC, auth.Backend = true, authBackend
		f.equal(name, f.ask(auth, newRequest()).Status, http.StatusInternalServerError)
	}
}

func TestGRPCDenialHasAFinalStatus(t *testing.T) {
	for code, want := range map[typev3.StatusCode]int{199: 403, 200: 200, 599: 599, 600: 403} {
		if got := grpcDenial(&authv3.DeniedHttpResponse{Status: &typev3.HttpStatus{Code: code}}).Status; got != want {
			t.Errorf("%d: got %d, want %d", code, got, want)
		}
	}
}
