package access

// A unary gRPC call is one HTTP/2 request. Sending it like any other keeps gRPC authenticators within the
// same limits and the same choice of endpoints.

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	checkMethod = "/envoy.service.auth.v3.Authorization/Check"
	// A message follows a byte that is 0 without compression, and four bytes with its length.
	framePrefixBytes = 5
)

// askGRPC asks an authenticator that implements Envoy's ext_authz gRPC API. An error or an answer without a decision
// denies the request with status 500.
func (c *check) askGRPC(ctx context.Context) Decision {
	answer, err := c.callCheck(ctx)
	switch {
	case err != nil:
		return c.fail(http.StatusInternalServerError, err)
	case answer.GetStatus().GetCode() != 0, answer.GetDeniedResponse() != nil:
		return grpcDenial(answer.GetDeniedResponse())
	case answer.GetStatus() == nil && answer.GetOkResponse() == nil:
		return c.fail(http.StatusInternalServerError, errors.New("the authenticator's answer has no decision"))
	case answer.GetHttpResponse() != nil && answer.GetOkResponse() == nil:
		return c.fail(http.StatusInternalServerError, errors.New("the authenticator reported an error"))
	}
	return grpcApproval(answer.GetOkResponse())
}

// callCheck makes the ext_authz Check call. It frames the gRPC messages itself, so that the call has the same
// connection limits and choice of endpoints as a request to an HTTP authenticator.
func (c *check) callCheck(ctx context.Context) (*authv3.CheckResponse, error) {
	question, err := c.checkRequest()
	if err != nil {
		return nil, err
	}
	frame, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, framePrefixBytes), question)
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-framePrefixBytes))

	host, err := c.expand(c.policy.External.Host)
	if err != nil {
		return nil, err
	}
	request := &http.Request{
		Method: http.MethodPost,
		Host:   host,
		URL:    &url.URL{Path: checkMethod},
		Header: http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}},
	}
	response, body, err := c.exchange(request.WithContext(ctx), frame)
	if err != nil {
		return nil, err
	}

	status := cmp.Or(response.Trailer.Get("Grpc-Status"), response.Header.Get("Grpc-Status"))
	if response.StatusCode != http.StatusOK || status != "0" {
		return nil, fmt.Errorf("the authenticator answered with status %d and gRPC status %.8q", response.StatusCode, status)
	}
	if len(body) < framePrefixBytes || body[0] != 0 || binary.BigEndian.Uint32(body[1:]) != uint32(len(body)-framePrefixBytes) {
		return nil, errors.New("the authenticator's answer is not one uncompressed message")
	}
	answer := &authv3.CheckResponse{}
	err = proto.Unmarshal(body[framePrefixBytes:], answer)
	return answer, err
}

// checkRequest describes the client's request in the ext_authz message that a gRPC authenticator expects.
func (c *check) checkRequest() (*authv3.CheckRequest, error) {
	header, err := c.authenticatorHeader()
	if err != nil {
		return nil, err
	}
	if allowed := c.policy.External.AllowedHeaders; len(allowed) > 0 {
		header = selectHeaders(header, allowed...)
	} else {
		// Authenticators that were written for Envoy also look for these among the headers.
		maps.Copy(header, http.Header{":authority": {c.Host}, ":method": {c.Method}, ":path": {c.URI}, ":scheme": {c.Scheme}})
	}

	request := &authv3.AttributeContext_HttpRequest{
		Id:      validText(c.Header.Get("X-Request-Id")),
		Method:  validText(c.Method),
		Scheme:  validText(c.Scheme),
		Host:    validText(c.Host),
		Path:    validText(c.URI),
		Headers: map[string]string{},
		Size:    int64(len(c.Body)),
		RawBody: c.Body,
	}
	if utf8.Valid(c.Body) {
		request.Body = string(c.Body)
	}
	for name, values := range header {
		if value := strings.Join(values, ","); value != "" {
			request.Headers[strings.ToLower(name)] = validText(value)
		}
	}

	client := &corev3.Address_SocketAddress{SocketAddress: &corev3.SocketAddress{Address: c.Client.String()}}
	return &authv3.CheckRequest{Attributes: &authv3.AttributeContext{
		Source:  &authv3.AttributeContext_Peer{Address: &corev3.Address{Address: client}},
		Request: &authv3.AttributeContext_Request{Time: timestamppb.Now(), Http: request},
	}}, nil
}

// grpcDenial converts a gRPC authenticator's denial, which can be nil, to a Decision. The default status is 403.
func grpcDenial(denied *authv3.DeniedHttpResponse) Decision {
	status := int(denied.GetStatus().GetCode())
	if status < http.StatusOK || status >= 600 {
		status = http.StatusForbidden
	}
	return Decision{Status: status, ResponseHeader: headerOf(denied.GetHeaders()), Body: denied.GetBody()}
}

// grpcApproval converts a gRPC authenticator's approval, which can be nil, to a Decision with its changes to headers
// and query parameters. The authenticator's headers always replace the client's, so that a backend never has to tell
// them apart.
func grpcApproval(ok *authv3.OkHttpResponse) Decision {
	set := headerOf(ok.GetHeaders())
	removeReservedHeaders(set)
	removed := http.Header{}
	for _, name := range ok.GetHeadersToRemove() {
		removed.Set(foldName(name), "")
	}
	removeReservedHeaders(removed)

	decision := Decision{
		ResponseHeader: headerOf(ok.GetResponseHeadersToAdd()),
		SetHeaders:     set,
		RemoveHeaders:  slices.Collect(maps.Keys(removed)),
		SetParams:      map[string]string{},
		RemoveParams:   ok.GetQueryParametersToRemove(),
	}
	for _, param := range ok.GetQueryParametersToSet() {
		decision.SetParams[param.GetKey()] = param.GetValue()
	}
	return decision
}

func headerOf(options []*corev3.HeaderValueOption) http.Header {
	header := http.Header{}
	for _, option := range options {
		h := option.GetHeader()
		header.Add(h.GetKey(), cmp.Or(h.GetValue(), string(h.GetRawValue())))
	}
	removeConnectionHeaders(header)
	return header
}

// validText returns text that a protobuf string can hold.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }
