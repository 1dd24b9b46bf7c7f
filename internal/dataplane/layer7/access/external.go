package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxResponseBytes limits the body of an authenticator's response.
const maxResponseBytes = 64 << 10

// askAuthenticator asks the rule's external authenticator whether to serve the request. The client gets status 503 if
// too many of the tenant's requests are already waiting for authenticators.
func (c *check) askAuthenticator(ctx context.Context) Decision {
	ctx, leave, err := c.tenant.asking.enter(ctx, c.Size)
	if err != nil {
		return c.fail(http.StatusServiceUnavailable, err)
	}
	defer leave()

	decision := c.askWithinLimit(ctx)
	if decision.Reason == layer7.ReasonAuthenticatorFailed && errors.Is(context.Cause(ctx), errTooManyWaiting) {
		return c.fail(http.StatusServiceUnavailable, errTooManyWaiting)
	}
	return decision
}

// askWithinLimit calls the authenticator over HTTP or gRPC, once askAuthenticator has admitted the request. If the
// authenticator wants the body, a request whose body is incomplete or too large gets status 413.
func (c *check) askWithinLimit(ctx context.Context) Decision {
	if c.policy.External.MaxBodyBytes == 0 {
		c.Body = nil
	} else if !c.hasWholeBody() {
		return Decision{Status: http.StatusRequestEntityTooLarge, Reason: layer7.ReasonBodyTooLarge}
	}
	if c.policy.External.GRPC {
		return c.askGRPC(ctx)
	}

	request, err := c.authenticatorRequest()
	if err != nil {
		return c.fail(http.StatusInternalServerError, err)
	}
	response, body, err := c.exchange(request.WithContext(ctx), c.Body)
	if err != nil {
		return c.fail(http.StatusInternalServerError, err)
	}
	return c.interpret(response, string(body))
}

// hasWholeBody is false if the authenticator would approve a body that it has seen only a part of. A data
// plane does not wait for the body of an upgrade.
func (c *check) hasWholeBody() bool {
	declared, err := strconv.Atoi(cmp.Or(c.Header.Get("Content-Length"), "0"))
	return err == nil && declared <= len(c.Body) && len(c.Body) <= c.policy.External.MaxBodyBytes
}

// exchange sends a request with the given content to the authenticator. It returns the closed response, and at
// most maxResponseBytes of its body, because tenants run the authenticators and share the proxy's memory.
func (c *check) exchange(request *http.Request, content []byte) (*http.Response, []byte, error) {
	response, err := c.send(request, content)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()

	// Such a body is the connection itself, to which the request's timeout does not apply.
	if response.StatusCode == http.StatusSwitchingProtocols {
		return nil, nil, errors.New("the authenticator answered with status 101")
	}

	// Reading the body also keeps the connection usable.
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	return response, body, err
}

// interpret converts an HTTP authenticator's response to a Decision. Without ExternalAuth.Forward, it follows nginx:
// 2xx allows the request, 401 and 403 deny it, and any other status is an error. With Forward, only 200 allows it,
// and the client gets the authenticator's response as the denial. In both modes, 401 redirects to the sign-in URL if
// there is one.
func (c *check) interpret(response *http.Response, body string) Decision {
	auth, status := c.policy.External, response.StatusCode
	decision := Decision{ResponseHeader: selectHeaders(response.Header, "Set-Cookie")}
	switch {
	case status == http.StatusOK, !auth.Forward && status/100 == 2:
		decision.SetHeaders = copiedHeaders(auth, response.Header)

	case status == http.StatusUnauthorized && auth.SignInURL != "":
		return c.redirectToSignIn(decision.ResponseHeader)

	case auth.Forward && status > http.StatusOK && status < 600:
		removeConnectionHeaders(response.Header)
		return Decision{Status: status, ResponseHeader: response.Header, Body: body}

	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return Decision{Status: status, ResponseHeader: selectHeaders(response.Header, "Set-Cookie", "WWW-Authenticate")}

	default:
		return c.fail(http.StatusInternalServerError, fmt.Errorf("the authenticator answered with status %d", status))
	}
	return decision
}

// redirectToSignIn returns a redirect that also has the given headers, which it modifies.
func (c *check) redirectToSignIn(header http.Header) Decision {
	location, err := c.expand(c.policy.External.SignInURL)
	if err != nil {
		return c.fail(http.StatusInternalServerError, err)
	}
	header.Set("Location", location)
	return Decision{Status: http.StatusFound, ResponseHeader: header}
}

// copiedHeaders returns the headers of an authenticator's response that the backend gets.
func copiedHeaders(auth *lb.ExternalAuth, response http.Header) http.Header {
	if !auth.Forward || len(auth.ResponseHeaders) > 0 {
		return selectHeaders(response, auth.ResponseHeaders...)
	}

	all := response.Clone()
	removeReservedHeaders(all)
	// The backend would take these for a description of the request's body.
	all.Del("Content-Type")
	all.Del("Content-Encoding")
	return all
}

func selectHeaders(from http.Header, names ...string) http.Header {
	selected := http.Header{}
	for _, name := range names {
		if values := from.Values(name); len(values) > 0 {
			selected[http.CanonicalHeaderKey(name)] = values
		}
	}
	return selected
}

// authenticatorRequest builds the HTTP request that asks the authenticator about the client's request. Its URL has
// only a path and a query, because send chooses the endpoint.
func (c *check) authenticatorRequest() (*http.Request, error) {
	auth := c.policy.External
	host, hostErr := c.expand(auth.Host)
	uri, pathErr := c.expand(auth.Path)
	header, headerErr := c.authenticatorHeader()
	if err := errors.Join(hostErr, pathErr, headerErr); err != nil {
		return nil, err
	}

	method := cmp.Or(auth.Method, http.MethodGet)
	if auth.Forward {
		method = c.Method
		uri = strings.TrimSuffix(uri, "/") + c.URI
	}
	target, err := parseURI(cmp.Or(uri, "/"))
	if err != nil {
		return nil, err
	}
	if auth.Host == "" {
		host = c.Host
	}

	// Gateway API always requires the length. For these requests, net/http omits it unless it is spelled so.
	expectsBody := method == http.MethodPost || method == http.MethodPut || method == http.MethodPatch
	if auth.Forward && len(c.Body) == 0 && !expectsBody {
		header["content-length"] = []string{"0"}
	}
	return &http.Request{Method: method, Host: host, URL: target, Header: header}, nil
}

// parseURI parses the path and query of a request to an authenticator. Templates can put a client's values there, so
// it refuses "..", with which the client could select another handler. Its errors omit the text, which can contain
// credentials.
func parseURI(uri string) (*url.URL, error) {
	target, err := url.ParseRequestURI(strings.ReplaceAll(uri, " ", "%20"))
	if err != nil || !strings.HasPrefix(uri, "/") {
		return nil, errors.New("the path for the authenticator is invalid")
	}
	segments := strings.FieldsFunc(target.Path, func(r rune) bool { return r == '/' || r == '\\' || r == ';' })
	if slices.Contains(segments, "..") {
		return nil, errors.New("the path for the authenticator has a dot segment")
	}
	return target, nil
}

// authenticatorHeader returns the headers to send to the authenticator: those of the client that it may see, the
// proxy's own, such as X-Forwarded-For, and those that the rule sets. A client cannot forge the last two kinds in any
// spelling.
func (c *check) authenticatorHeader() (http.Header, error) {
	auth := c.policy.External
	var header http.Header
	if auth.Forward {
		header = selectHeaders(c.Header, append([]string{"Authorization"}, auth.AllowedHeaders...)...)
	} else {
		header = make(http.Header, 2*len(c.Header))
		maps.Copy(header, c.Header)
	}

	var ruleNames []string
	own := http.Header{}
	for _, h := range auth.SetHeaders {
		value, err := c.headerValue(h)
		if err != nil {
			return nil, err
		}
		ruleNames = append(ruleNames, h.Name)
		own.Set(h.Name, value)
	}

	// The client's own values and spellings of the trusted headers must not remain.
	var folded []byte
	for name := range header {
		folded = appendFolded(folded[:0], name)
		if _, isTrusted := trustedNames[string(folded)]; isTrusted {
			delete(header, name)
		}
	}
	for _, name := range forgedHeaders(header, ruleNames, nil) {
		delete(header, name)
	}

	c.setProxyHeaders(header)
	for name, values := range own {
		header[name] = values
		if values[0] == "" {
			delete(header, name)
		}
	}

	if header.Get("User-Agent") == "" {
		header.Set("User-Agent", "") // This omits Go's default.
	}
	removeConnectionHeaders(header)
	return header, nil
}

// trustedNames maps the names of the headers that an authenticator can trust to their canonical forms. It must not be
// modified.
var trustedNames = func() map[string]string {
	names := []string{"x-forwarded-method", "x-original-method", "x-auth-request-redirect"}
	for _, h := range lb.ProxyHeaders() {
		names = append(names, h.Name)
	}

	canonical := map[string]string{}
	for _, name := range names {
		canonical[name] = http.CanonicalHeaderKey(name)
	}
	return canonical
}()

// setProxyHeaders sets the headers from which an authenticator learns about the original request, such as the
// client's address and the URL. It omits those without a value.
func (c *check) setProxyHeaders(header http.Header) {
	set := func(name, value string) {
		if value != "" {
			header[trustedNames[name]] = []string{value}
		}
	}
	values := map[lb.HeaderValue]string{
		lb.ValueClientAddress:    c.Client.String(),
		lb.ValueHost:             c.Host,
		lb.ValuePort:             strconv.Itoa(c.listener.PortFor(c.Scheme)),
		lb.ValueScheme:           c.Scheme,
		lb.ValueClaimedAddresses: strings.Join(c.Header.Values("X-Forwarded-For"), ","),
		lb.ValueRequestID:        c.Header.Get("X-Request-Id"),
	}

	for _, h := range lb.ProxyHeaders() {
		if strings.HasPrefix(h.Name, "ssl-client-") { // The data plane has already replaced the client's.
			set(h.Name, c.Header.Get(trustedNames[h.Name]))
		} else {
			set(h.Name, values[h.Value])
		}
	}
	if auth := c.policy.External; !auth.Forward && !auth.GRPC {
		set("x-original-uri", c.URI)
		set("x-original-url", c.Scheme+"://"+c.Host+c.URI)
		set("x-original-method", c.Method)
		set("x-auth-request-redirect", c.URI)
	}
}
