package envoy

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	earlymutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/early_header_mutation/header_mutation/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// The handshake of a host with lb.ClientAuth accepts every client, and its first routes refuse some, so
// that they get an HTTP response. Only the host's own filter chain may use those routes, because a
// connection to another host may have been verified with another CA.

const (
	subjectHeader = "ssl-client-subject-dn"
	verifyHeader  = "ssl-client-verify"
	verifyResult  = "!connection.mtls ? 'NONE' : connection.peer_certificate_valid ? 'SUCCESS' : 'FAILED:certificate is not trusted'"
	// tooLarge replaces verifyResult. Envoy's own limit applies only to the headers that a client sends.
	tooLarge = "FAILED:certificate is too large"
)

// clientValidation returns the settings with which Envoy verifies client certificates. The handshake succeeds even
// with an untrusted one, so that a route can answer with an HTTP error or a redirect. See refuseUnverified.
func clientValidation(auth *lb.ClientAuth) *tlsv3.CommonTlsContext_ValidationContext {
	validation := &tlsv3.CertificateValidationContext{
		TrustedCa:              inline([]byte(auth.CABundle)),
		TrustChainVerification: tlsv3.CertificateValidationContext_ACCEPT_UNTRUSTED,
		MaxVerifyDepth:         wrapperspb.UInt32(uint32(auth.MaxIntermediates) + 1), // Envoy counts the root.
	}
	if auth.CRL != "" {
		validation.Crl = inline([]byte(auth.CRL))
	}
	return &tlsv3.CommonTlsContext_ValidationContext{ValidationContext: validation}
}

func requestClientCertificate(c *tlsv3.DownstreamTlsContext, auth *lb.ClientAuth) {
	c.RequireClientCertificate = wrapperspb.Bool(false)
	c.CommonTlsContext.ValidationContextType = clientValidation(auth)

	// Envoy does not verify the certificate of a resumed session, so the routes would refuse it.
	c.DisableStatefulSessionResumption = true
	c.SessionTicketKeysType = &tlsv3.DownstreamTlsContext_DisableStatelessSessionResumption{DisableStatelessSessionResumption: true}
}

// describeClient returns the extension that passes the subject, issuer and verification result of a client's
// TLS certificate in the ssl-client headers. Backends read them, and so do the routes of clientAuthParts, so
// they are set before routing. It must follow removeForgedHeaders, because Envoy keeps a header whose new value
// is empty.
func describeClient(auth *lb.ClientAuth) *corev3.TypedExtensionConfig {
	headers := []*corev3.HeaderValueOption{
		setHeader(subjectHeader, "%DOWNSTREAM_PEER_SUBJECT%"),
		setHeader("ssl-client-issuer-dn", "%DOWNSTREAM_PEER_ISSUER%"),
	}
	if auth.ForwardCertificate {
		headers = append(headers, setHeader("ssl-client-cert", "%DOWNSTREAM_PEER_CERT%"))
	}
	headers = append(headers, setHeader(verifyHeader, verifyFormat(headers)))

	config := &earlymutationv3.HeaderMutation{}
	for _, header := range headers {
		config.Mutations = append(config.Mutations, &mutationrulesv3.HeaderMutation{
			Action: &mutationrulesv3.HeaderMutation_Append{Append: header},
		})
	}
	return &corev3.TypedExtensionConfig{Name: "client-certificate", TypedConfig: pack(config)}
}

// verifyFormat returns the format of verifyHeader, which must be set after the other headers.
func verifyFormat(others []*corev3.HeaderValueOption) string {
	var sizes []string
	for _, option := range others {
		sizes = append(sizes, fmt.Sprintf("('%s' in request.headers ? size(request.headers['%[1]s']) : 0)", option.Header.Key))
	}
	return fmt.Sprintf("%%CEL(%s > %d ? '%s' : %s)%%", strings.Join(sizes, " + "), lb.MaxHeaderBytes, tooLarge, verifyResult)
}

// clientAuthParts returns the first routes of a host that asks for client certificates, or nil for other hosts.
// The TLS handshake accepts every client, so these routes enforce the policy: they refuse a certificate that is
// too large, is not verified, or has the wrong subject. If Envoy rejects them, the host refuses all requests.
func clientAuthParts(h *lb.Host) []*routePart {
	auth := h.ClientAuth
	if auth == nil {
		return nil
	}

	isTooLarge := headerMatcher(verifyHeader, exactMatcher(tooLarge))
	routes := []*routev3.Route{refuseClients(h, http.StatusRequestHeaderFieldsTooLarge, isTooLarge)}
	if auth.Mode != lb.ClientAuthUnverified {
		routes = append(routes, refuseUnverified(h))
	}
	if auth.Subject != "" {
		otherSubject := headerMatcher(subjectHeader, regexMatcher(auth.Subject))
		otherSubject.InvertMatch = true
		otherSubject.TreatMissingHeaderAsEmpty = true
		routes = append(routes, refuseClients(h, http.StatusForbidden, otherSubject))
	}
	return []*routePart{{
		route:   layer7.RouteRef(h.Tenant, auth.Route),
		rules:   []*lb.Rule{lb.DenyHost(h.Tenant, auth.Route)},
		encoded: encode(&routev3.VirtualHost{Routes: routes}),
	}}
}

// refuseUnverified returns the route that answers clients without a valid certificate with status 400, or redirects
// them to the host's error URL. If certificates are optional, it matches only clients that presented an invalid one.
func refuseUnverified(h *lb.Host) *routev3.Route {
	auth := h.ClientAuth
	route := refuseClients(h, http.StatusBadRequest)
	route.Match.TlsContext = &routev3.RouteMatch_TlsContextMatchOptions{Validated: wrapperspb.Bool(false)}
	if auth.Mode == lb.ClientAuthOptional {
		route.Match.TlsContext.Presented = wrapperspb.Bool(true)
	}

	if auth.ErrorURL != "" {
		route.Action = directResponse(http.StatusFound)
		route.ResponseHeadersToAdd = []*corev3.HeaderValueOption{setHeader("location", escapeFormat(auth.ErrorURL))}
	}
	return route
}

// refuseClients returns a route that answers the requests for h that meet the conditions with status. The access log
// gives the client certificate as the reason.
func refuseClients(h *lb.Host, status uint32, conditions ...*routev3.HeaderMatcher) *routev3.Route {
	return &routev3.Route{
		Name:     routeName(h.Tenant, h.ClientAuth.Route),
		Metadata: reasonMetadata(layer7.ReasonClientCertificate),
		Match: &routev3.RouteMatch{
			PathSpecifier: &routev3.RouteMatch_Prefix{Prefix: "/"},
			Headers:       append(conditions, hostConditions(h)...),
		},
		Action: directResponse(status),
	}
}

// trustKey stands for the CAs of a host in listener.unusable. No certificate has this ID.
func trustKey(auth *lb.ClientAuth) lb.CertificateID {
	return lb.CertificateID{Name: "client-ca/" + auth.TrustID}
}

// checkClientCAs finds the CA bundles and revocation lists that Envoy rejects, because one of those would
// block the listener for all tenants. It tries each new one in a cluster, which removeUnused withdraws.
func (s *session) checkClientCAs(ctx context.Context, c *layer7.Config) error {
	previous := s.clientCAs
	s.clientCAs = map[lb.CertificateID]string{}

	var tried []lb.CertificateID
	for _, l := range c.Listeners {
		for _, h := range l.Hosts {
			if h.ClientAuth == nil {
				continue
			}
			key := trustKey(h.ClientAuth)
			if _, seen := s.clientCAs[key]; seen {
				continue
			}

			problem, known := previous[key]
			s.clientCAs[key] = problem
			if !known {
				s.stream.offer(s.stream.clusters, trialCluster(key.Name, h.ClientAuth))
				tried = append(tried, key)
			}
		}
	}
	if err := s.stream.settle(ctx); err != nil {
		return err
	}

	for _, key := range tried {
		if _, rejected := s.stream.clusters.rejected[key.Name]; rejected {
			s.clientCAs[key] = "Envoy rejected the CA bundle or the revocation list for its clients"
		}
	}
	return nil
}

func trialCluster(name string, auth *lb.ClientAuth) *resource {
	tls := &tlsv3.UpstreamTlsContext{CommonTlsContext: &tlsv3.CommonTlsContext{ValidationContextType: clientValidation(auth)}}
	return newResource(clusterType, name, encode(&clusterv3.Cluster{Name: name, TransportSocket: tlsSocket(tls)}))
}

// addRejectedClientCAs adds the results of checkClientCAs for a listener to unusable.
func (s *session) addRejectedClientCAs(l *layer7.Listener, unusable map[lb.CertificateID]string) {
	for _, h := range l.Hosts {
		if h.ClientAuth == nil {
			continue
		}
		if key := trustKey(h.ClientAuth); s.clientCAs[key] != "" {
			unusable[key] = s.clientCAs[key]
		}
	}
}

// handshakeProblem returns why Envoy cannot use one of h's certificates or its client CAs, or "" if it can use all.
func (l *listener) handshakeProblem(h *lb.Host) string {
	for _, id := range h.Certificates() {
		if problem := l.unusable[id]; problem != "" {
			return problem
		}
	}
	if h.ClientAuth == nil {
		return ""
	}
	return l.unusable[trustKey(h.ClientAuth)]
}
