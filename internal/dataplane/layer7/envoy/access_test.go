package envoy

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	procv3 "github.com/envoyproxy/go-control-plane/envoy/service/ext_proc/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/structpb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/access"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestAccessRequestHasTheClientsUpgradeAndNoInternalHeaders(t *testing.T) {
	headers := &corev3.HeaderMap{Headers: []*corev3.HeaderValue{
		{Key: upgradeCopyHeader, RawValue: []byte("SPDY/3.1")},
		{Key: "upgrade", RawValue: []byte("websocket")},
		{Key: pathCopyHeader, RawValue: []byte("/")},
		{Key: lb.InternalHeaderPrefix + "other", RawValue: []byte("1")},
	}}
	in := &authv3.AttributeContext{Request: &authv3.AttributeContext_Request{Http: &authv3.AttributeContext_HttpRequest{HeaderMap: headers}}}

	if got, want := fmt.Sprint(accessRequest(in).Header), "map[Upgrade:[SPDY/3.1]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// peerRange contains the peer of checkQuestion.
var peerRange = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}

// accessServiceWith returns a service that knows the password "secret" of the user ann.
func accessServiceWith(backends map[lb.BackendID]*layer7.Backend) accessService {
	checker := access.NewChecker(slog.New(slog.DiscardHandler))
	checker.Update(&layer7.Config{
		Backends:  backends,
		Passwords: map[lb.CertificateID]*lb.Passwords{{Tenant: "blue", Name: "users"}: lb.ParsePasswords("ann:{PLAIN}secret")},
	})
	return accessService{checker: checker, server: &grpcServer{}}
}

func passwordRule() *lb.Rule {
	return &lb.Rule{Tenant: "blue", BasicAuth: &lb.BasicAuth{Realm: "shop", Credentials: "users"}}
}

// checkSettingsOf returns the settings that Envoy includes in its questions about a rule.
func checkSettingsOf(rule *lb.Rule) map[string]string {
	route := &routev3.Route{}
	applyPassword(route, rule)
	applyAuthentication(route, rule)
	return findAll[*extauthzv3.CheckSettings](route)[0].GetContextExtensions()
}

// rawHeaders takes pairs of names and values.
func rawHeaders(pairs ...string) *corev3.HeaderMap {
	headers := &corev3.HeaderMap{}
	for pair := range slices.Chunk(pairs, 2) {
		headers.Headers = append(headers.Headers, &corev3.HeaderValue{Key: pair[0], RawValue: []byte(pair[1])})
	}
	return headers
}

func checkQuestion(settings map[string]string, headers ...string) *authv3.CheckRequest {
	return &authv3.CheckRequest{Attributes: &authv3.AttributeContext{
		Source:            &authv3.AttributeContext_Peer{Address: socketAddress(netip.MustParseAddrPort("[::ffff:192.0.2.1]:50000"))},
		Request:           &authv3.AttributeContext_Request{Http: &authv3.AttributeContext_HttpRequest{HeaderMap: rawHeaders(headers...)}},
		ContextExtensions: settings,
	}}
}

func headerLines(options []*corev3.HeaderValueOption) (lines []string) {
	for _, option := range options {
		h := option.GetHeader()
		lines = append(lines, h.GetKey()+": "+h.GetValue()+string(h.GetRawValue()))
	}
	return lines
}

func TestCheckAllowsOnlyTheCorrectPassword(t *testing.T) {
	login := func(credentials string) *authv3.CheckResponse {
		authorization := "Basic " + base64.StdEncoding.EncodeToString([]byte(credentials))
		question := checkQuestion(checkSettingsOf(passwordRule()), "authorization", authorization)
		answer, err := accessServiceWith(nil).Check(t.Context(), question)
		must(t, err)
		return answer
	}

	allowed := login("ann:secret")
	expectEqual(t, "correct password allowed", allowed.GetStatus().GetCode() == 0, true)
	expectEqual(t, "user", allowed.GetDynamicMetadata().AsMap()[userKey], "ann")

	denied := login("ann:wrong")
	expectEqual(t, "wrong password allowed", denied.GetStatus().GetCode() == 0, false)
	expectEqual(t, "status", int(denied.GetDeniedResponse().GetStatus().GetCode()), http.StatusUnauthorized)
	expectEqual(t, "challenge", headerLines(denied.GetDeniedResponse().GetHeaders()), `[www-authenticate: Basic realm="shop"]`)
	expectEqual(t, "reason", denied.GetDynamicMetadata().AsMap()[reasonKey], layer7.ReasonWrongPassword)
}

func TestCheckFailsWithUnreadableSettings(t *testing.T) {
	for _, settings := range []map[string]string{{policyKey: "{"}, {policyKey: ""}, {"unknown": "1"}} {
		if answer, err := accessServiceWith(nil).Check(t.Context(), checkQuestion(settings)); err == nil {
			t.Errorf("%v: got %v, want an error", settings, answer)
		}
	}
}

func TestCheckConnectsTheRequestAndTheAuthenticator(t *testing.T) {
	authenticator := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		expectEqual(t, "method", r.Header.Get("X-Original-Method"), "PUT")
		expectEqual(t, "URL", r.Header.Get("X-Original-URL"), "http://a.test/cart?id=1")
		w.Header()["X-Groups"] = []string{"staff", "caf\xe9"}
		w.Header().Set("Set-Cookie", "a=1")
	}))
	defer authenticator.Close()

	id := lb.BackendID{Tenant: "blue", Pool: "auth"}
	endpoint := netip.MustParseAddrPort(authenticator.Listener.Addr().String())
	s := accessServiceWith(map[lb.BackendID]*layer7.Backend{id: {Endpoints: []netip.AddrPort{endpoint}}})
	rule := &lb.Rule{Tenant: "blue", ExternalAuth: &lb.ExternalAuth{Backend: id, ResponseHeaders: []string{"x-groups", "x-role"}}}

	answer, err := s.Check(t.Context(), checkQuestion(checkSettingsOf(rule),
		":method", "PUT", ":authority", "a.test", ":path", "/cart?id=1", "x-forwarded-proto", "http",
		":scheme", "https", "x-role", "admin")) // The client has forged these two.
	must(t, err)

	changes := answer.GetOkResponse()
	expectEqual(t, "set", headerLines(changes.GetHeaders()), "[x-groups: staff, caf\uFFFD]")
	expectEqual(t, "removed", changes.GetHeadersToRemove(), "[X-Role]")
	expectEqual(t, "for the client", headerLines(changes.GetResponseHeadersToAdd()), "[set-cookie: a=1]")
}

func TestCheckExemptsTheClientAndNotItsTrustedProxy(t *testing.T) {
	rule := passwordRule()
	rule.SatisfyAny = true
	rule.Sources = peerRange

	for name, c := range map[string]struct {
		sent    metadata.MD
		allowed bool
	}{
		"no proxy":       {metadata.MD{}, true},
		"exempt client":  {metadata.Pairs(listenerKey, plainName, clientKey, "::ffff:192.0.2.9"), true},
		"other client":   {metadata.Pairs(listenerKey, plainName, clientKey, "198.51.100.1"), false},
		"unknown client": {metadata.Pairs(listenerKey, plainName), false},
	} {
		ctx := metadata.NewIncomingContext(t.Context(), c.sent)
		answer, err := accessServiceWith(nil).Check(ctx, checkQuestion(checkSettingsOf(rule)))
		must(t, err)
		expectEqual(t, name, answer.GetStatus().GetCode() == 0, c.allowed)
	}
}

// processorStream is Envoy's side of a call to Process. Closing requests ends it.
type processorStream struct {
	grpc.ServerStream
	ctx      context.Context
	requests chan *procv3.ProcessingRequest
	answers  chan *procv3.ProcessingResponse
}

// newProcessorStream takes the first message, and the metadata as pairs of keys and values.
func newProcessorStream(t *testing.T, first *procv3.ProcessingRequest, pairs ...string) *processorStream {
	s := &processorStream{
		ctx:      metadata.NewIncomingContext(t.Context(), metadata.Pairs(pairs...)),
		requests: make(chan *procv3.ProcessingRequest, 1),
		answers:  make(chan *procv3.ProcessingResponse, 1),
	}
	s.requests <- first
	return s
}

func (s *processorStream) Context() context.Context { return s.ctx }

func (s *processorStream) Send(answer *procv3.ProcessingResponse) error {
	s.answers <- answer
	return nil
}

func (s *processorStream) Recv() (*procv3.ProcessingRequest, error) {
	select {
	case request, open := <-s.requests:
		if !open {
			return nil, io.EOF
		}
		return request, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

func limitedStream(t *testing.T, limits lb.ClientLimits, client string) *processorStream {
	settings := toJSON(access.Limits{Tenant: "blue", ClientLimits: limits})
	return newProcessorStream(t, &procv3.ProcessingRequest{}, limitsKey, settings, clientKey, client)
}

func TestProcessLimitsTheRateOfEachClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := accessServiceWith(nil)
		for _, step := range []struct {
			client string
			status int
		}{{"192.0.2.1", 0}, {"192.0.2.1", 503}, {"::ffff:192.0.2.1", 503}, {"192.0.2.2", 0}} {
			stream := limitedStream(t, lb.ClientLimits{RequestsPerSecond: 1, BurstMultiplier: 1}, step.client)
			must(t, s.Process(stream))
			answer := <-stream.answers
			expectEqual(t, step.client, int(answer.GetImmediateResponse().GetStatus().GetCode()), step.status)
		}
	})
}

func TestProcessCountsARequestUntilItEnds(t *testing.T) {
	for name, end := range map[string]func(*processorStream){
		"end of the stream": func(s *processorStream) { close(s.requests) },
		"trailers":          func(s *processorStream) { s.requests <- &procv3.ProcessingRequest{} },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := accessServiceWith(nil)
			start := func(which string, admitted bool) *processorStream {
				stream := limitedStream(t, lb.ClientLimits{ConcurrentRequests: 1}, "192.0.2.1")
				go func() { expectEqual(t, name+": error", s.Process(stream), nil) }()
				synctest.Wait()
				answer := <-stream.answers
				expectEqual(t, name+": admitted "+which, answer.GetRequestHeaders() != nil, admitted)
				return stream
			}

			first := start("the first request", true)
			start("one during it", false)
			end(first)
			synctest.Wait()
			end(start("one after it", true))
			synctest.Wait()
		})
	}
}

func TestProcessFailsWithUnreadableSettings(t *testing.T) {
	for name, pairs := range map[string][]string{
		"client":   {limitsKey, "{}", clientKey, "unknown"},
		"limits":   {limitsKey, "{", clientKey, "192.0.2.1"},
		"rewrites": {rewritesKey, "["},
	} {
		if accessServiceWith(nil).Process(newProcessorStream(t, &procv3.ProcessingRequest{}, pairs...)) == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}

func TestProcessRewritesOnlyTheResponsesOfBackends(t *testing.T) {
	rewrites := toJSON([]lb.ResponseRewrite{
		{Target: lb.RewriteLocation, From: "http://app/", To: "${scheme}://${host}/shop/"},
		{Target: lb.RewriteCookiePath, From: "/", To: "/shop/"},
	})
	headers := &procv3.HttpHeaders{Headers: rawHeaders("location", "http://app/cart", "set-cookie", "a=1; Path=/", "set-cookie", "b=2")}
	response := &procv3.ProcessingRequest{Request: &procv3.ProcessingRequest_ResponseHeaders{ResponseHeaders: headers}}

	for name, c := range map[string]struct {
		host string
		want []string
	}{
		"forwarded":     {"a.test", []string{"location: https://a.test/shop/cart", "set-cookie: a=1; Path=/shop/", "set-cookie: b=2"}},
		"not forwarded": {"", nil},
		"overlong host": {strings.Repeat("a", lb.MaxShortValueBytes+1), nil},
	} {
		attributes, err := structpb.NewStruct(map[string]any{schemeAttribute: "https", hostAttribute: c.host})
		must(t, err)
		response.Attributes = map[string]*structpb.Struct{attributeNamespace: attributes}
		stream := newProcessorStream(t, response, rewritesKey, rewrites)
		must(t, accessServiceWith(nil).Process(stream))

		answer := <-stream.answers
		mutation := answer.GetResponseHeaders().GetResponse().GetHeaderMutation()
		expectEqual(t, name, headerLines(mutation.GetSetHeaders()), c.want)
		expectEqual(t, name+": removes the originals", len(mutation.GetRemoveHeaders()) > 0, c.want != nil)
	}
}
