package envoy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	procv3 "github.com/envoyproxy/go-control-plane/envoy/service/ext_proc/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/structpb"

	"fairlead.dev/fairlead/internal/dataplane/layer7/access"
	"fairlead.dev/fairlead/internal/model/lb"
)

// accessService answers the filters of rule_access.go.
type accessService struct {
	checker      *access.Checker
	reservations *reservations
	compressors  *compressors
	// server ends the streams that last as long as their requests.
	server *grpcServer
}

func (s accessService) register() {
	authv3.RegisterAuthorizationServer(s.server, s)
	procv3.RegisterExternalProcessorServer(s.server, s)
}

// Check implements Envoy's ext_authz service. Envoy calls it for each request to a rule with a password or an
// authenticator, and it converts the decision of access.Checker to Envoy's format. Envoy denies the request after an
// error.
func (s accessService) Check(ctx context.Context, in *authv3.CheckRequest) (*authv3.CheckResponse, error) {
	if response := answerRematch(in.GetAttributes()); response != nil {
		return response, nil
	}

	policy, err := s.checker.ParsePolicy(in.GetAttributes().GetContextExtensions()[policyKey])
	if err != nil {
		return nil, err
	}

	decision := s.checker.Authenticate(ctx, policy, withSentAddresses(ctx, accessRequest(in.GetAttributes())))
	if !decision.Allowed() {
		return &authv3.CheckResponse{
			Status:          status.New(codes.PermissionDenied, "").Proto(),
			DynamicMetadata: reasonFields(decision.Reason),
			HttpResponse: &authv3.CheckResponse_DeniedResponse{DeniedResponse: &authv3.DeniedHttpResponse{
				Status:  &typev3.HttpStatus{Code: typev3.StatusCode(decision.Status)},
				Headers: headerOptions(decision.ResponseHeader),
				Body:    validText(decision.Body),
			}},
		}, nil
	}

	allowed := &authv3.OkHttpResponse{
		HeadersToRemove:         decision.RemoveHeaders,
		ResponseHeadersToAdd:    headerOptions(decision.ResponseHeader),
		QueryParametersToRemove: decision.RemoveParams,
	}
	for name, value := range decision.SetParams {
		allowed.QueryParametersToSet = append(allowed.QueryParametersToSet, &corev3.QueryParameter{Key: name, Value: value})
	}
	for name, values := range decision.SetHeaders {
		allowed.Headers = append(allowed.Headers, setHeader(strings.ToLower(name), validText(strings.Join(values, ", "))))
	}
	response := &authv3.CheckResponse{
		Status:       status.New(codes.OK, "").Proto(),
		HttpResponse: &authv3.CheckResponse_OkResponse{OkResponse: allowed},
	}
	if decision.User != "" {
		response.DynamicMetadata = &structpb.Struct{Fields: map[string]*structpb.Value{
			userKey: structpb.NewStringValue(validText(decision.User)),
		}}
	}
	return response, nil
}

// accessRequest converts Envoy's description of a request in an ext_authz call to the input of access.Checker. Size
// counts what Envoy has sent, so that the checker can bound the memory of waiting requests.
func accessRequest(in *authv3.AttributeContext) access.Request {
	r := requestWithHeaders(in.GetRequest().GetHttp().GetHeaderMap())
	r.Client = peerAddress(in.GetSource()).Addr()
	r.Local = peerAddress(in.GetDestination())
	r.Body = in.GetRequest().GetHttp().GetRawBody()
	// Envoy sends the host and the path once more, and does so even if it omits their headers.
	r.Size += len(in.GetRequest().GetHttp().GetHost()) + len(in.GetRequest().GetHttp().GetPath())
	r.Size += len(r.Body) + len(in.GetContextExtensions()[policyKey])
	return r
}

// requestWithHeaders converts the headers that Envoy sends to the proxy to an access.Request. Pseudo-headers become
// fields, the client's Upgrade header is restored from its copy, and Fairlead's internal headers are dropped.
func requestWithHeaders(headers *corev3.HeaderMap) access.Request {
	r := access.Request{Header: make(http.Header, len(headers.GetHeaders()))}
	for _, h := range headers.GetHeaders() {
		value := string(h.RawValue)
		r.Size += len(h.Key) + len(value)
		switch {
		case h.Key == ":method":
			r.Method = value
		case h.Key == ":authority":
			r.Host = value
		case h.Key == ":path":
			r.URI = value
		case h.Key == "x-forwarded-proto": // Unlike :scheme, a client cannot choose it.
			r.Scheme = value
		case h.Key == upgradeCopyHeader:
			r.Header.Set("Upgrade", value)
		case h.Key == "upgrade": // See disguiseUpgrades.
		case !strings.HasPrefix(h.Key, ":") && !strings.HasPrefix(h.Key, lb.InternalHeaderPrefix):
			r.Header.Add(h.Key, value)
		}
	}
	return r
}

// peerAddress returns an invalid address, which is in no range, if the peer has none.
func peerAddress(peer *authv3.AttributeContext_Peer) netip.AddrPort {
	socket := peer.GetAddress().GetSocketAddress()
	address, _ := netip.ParseAddr(socket.GetAddress())
	return netip.AddrPortFrom(address.Unmap(), uint16(socket.GetPortValue()))
}

func headerOptions(header http.Header) (options []*corev3.HeaderValueOption) {
	for name, values := range header {
		for _, value := range values {
			options = append(options, &corev3.HeaderValueOption{Header: &corev3.HeaderValue{Key: strings.ToLower(name), Value: validText(value)}})
		}
	}
	return options
}

// validText returns text that a protobuf string can hold.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

// Process answers the filters for client limits, reservations, compressors and response rewrites.
func (s accessService) Process(stream procv3.ExternalProcessor_ProcessServer) error {
	if len(metadata.ValueFromIncomingContext(stream.Context(), limitsKey)) > 0 {
		return s.limit(stream)
	}
	return s.server.untilStopping(func() error {
		if settings := metadata.ValueFromIncomingContext(stream.Context(), reservationKey); len(settings) > 0 {
			return s.reservations.serve(stream, settings[0])
		}
		if settings := metadata.ValueFromIncomingContext(stream.Context(), compressorKey); len(settings) > 0 {
			return s.compressors.serve(stream, settings[0])
		}
		return rewriteResponse(stream)
	})
}

// limit answers Envoy's question whether one request is within the client limits: the request rate and the
// concurrent requests that a rule allows each client address. The request counts as in progress until the
// stream ends.
func (s accessService) limit(stream procv3.ExternalProcessor_ProcessServer) error {
	value := func(key string) string {
		return strings.Join(metadata.ValueFromIncomingContext(stream.Context(), key), "")
	}
	limits, limitsErr := s.checker.ParseLimits(value(limitsKey))
	client, clientErr := netip.ParseAddr(value(clientKey))
	if err := errors.Join(clientErr, limitsErr); err != nil {
		return err
	}
	message, err := stream.Recv()
	if err != nil {
		return err
	}
	request := requestWithHeaders(message.GetRequestHeaders().GetHeaders())
	request.Client = client.Unmap()
	request.Local, _ = netip.ParseAddrPort(value(listenerKey)) // Without it, the rule's own limits still apply.

	done, ok := s.checker.Admit(stream.Context(), limits, request, time.Now())
	if !ok {
		return refuseRequest(stream, clientLimitDetails)
	}
	defer done()

	if err := continueRequest(stream); err != nil {
		return err
	}
	if limits.ConcurrentRequests == 0 {
		return nil
	}
	return s.server.untilStopping(func() error { return awaitResponseEnd(stream) })
}

func refuseRequest(stream procv3.ExternalProcessor_ProcessServer, details string) error {
	refusal := &procv3.ImmediateResponse{Status: &typev3.HttpStatus{Code: typev3.StatusCode_ServiceUnavailable}, Details: details}
	return stream.Send(&procv3.ProcessingResponse{Response: &procv3.ProcessingResponse_ImmediateResponse{ImmediateResponse: refusal}})
}

func continueRequest(stream procv3.ExternalProcessor_ProcessServer) error {
	proceed := &procv3.ProcessingResponse_RequestHeaders{RequestHeaders: &procv3.HeadersResponse{}}
	return stream.Send(&procv3.ProcessingResponse{Response: proceed})
}

func awaitResponseEnd(stream procv3.ExternalProcessor_ProcessServer) error {
	// The only further message has the response's trailers. Envoy sends them on when the stream ends.
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}
