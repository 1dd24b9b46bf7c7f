package envoy

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	httprbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	proxyprotocolv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/listener/proxy_protocol/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	earlymutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/early_header_mutation/header_mutation/v3"
	xffv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/original_ip_detection/xff/v3"
	inputsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/matching/common_inputs/network/v3"
	ipmatcherv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/matching/input_matchers/ip/v3"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/access"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Envoy knows three addresses. The direct one is the peer of the socket. A PROXY header replaces it as the
// address of the connection. If that one is trusted, X-Forwarded-For replaces it as the address of a request.
// Source ranges, hashes, format strings and logs use the last.

const (
	// A listener without TLS has these chains. Only the second believes X-Forwarded-Proto.
	directChain  = "direct"
	proxiedChain = "proxied"

	// schemeCopyHeader holds X-Forwarded-Proto while the forged headers are removed.
	schemeCopyHeader = "x-fairlead-scheme"
	// claimedSchemeFormat turns every value but https into http.
	claimedSchemeFormat = "%CEL('x-forwarded-proto' in request.headers && request.headers['x-forwarded-proto'] == 'https' ? 'https' : 'http')%"

	// readableAddresses matches a list of at most 20 entries. Envoy ignores a longer X-Forwarded-For, so a
	// client that pads the header would get the address of the trusted proxy.
	readableAddresses = `[^,]*(?:,[^,]*){0,19}`

	// Envoy also ignores an X-Forwarded-For that ends with a port, as that of Azure Application Gateway does.
	// withoutPortFormat removes the port, unless the header is so long that this would be slow. Requests in
	// which it remains are refused.
	endsWithPort      = `[.\]]\d*:\d+$`
	withoutPortFormat = `%CEL('x-forwarded-for' in request.headers && size(request.headers['x-forwarded-for']) <= 1024 && ` +
		`request.headers['x-forwarded-for'].matches(r'` + endsWithPort + `') ? ` +
		`re.extract(request.headers['x-forwarded-for'], r'^(.*?)\[?([^,\[\]]+)\]?:\d+$', r'\1\2') : '')%`

	// listenerKey names the local address of the socket in a question to the proxy.
	listenerKey = "fairlead-listener"
)

// encodeBehindProxies encodes a Listener message, and first adapts it if a CDN or load balancer (a trusted
// proxy) is in front of it. Without TLS, such peers get a filter chain of their own that believes
// X-Forwarded-Proto. If they send the PROXY protocol, the listener reads it, and closes the connections of all
// other peers.
func (l *listener) encodeBehindProxies(message *listenerv3.Listener) []byte {
	trusted := l.source.TrustedProxies
	if trusted == nil {
		return encode(message)
	}

	if believesScheme(l.source) {
		proxied := proto.CloneOf(message.FilterChains[0])
		proxied.Name = proxiedChain
		for _, filter := range proxied.Filters {
			keepScheme(filter)
		}

		message.FilterChains = append(message.FilterChains, proxied)
		message.FilterChainMatcher = matchAddress(&inputsv3.SourceIPInput{}, trusted.Ranges, useChain(proxiedChain), useChain(directChain))
	}

	if !l.source.TLS {
		message.FilterChains[0].Name = directChain
		message.FilterChains = append(message.FilterChains, &listenerv3.FilterChain{Name: closeChain})
	}

	if len(trusted.ProxyProtocolFrom) > 0 {
		// The filter believes every peer, so the matcher closes the connections of the untrusted ones.
		message.ListenerFilters = slices.Insert(message.ListenerFilters, 0, &listenerv3.ListenerFilter{
			Name:       "proxy-protocol",
			ConfigType: &listenerv3.ListenerFilter_TypedConfig{TypedConfig: pack(&proxyprotocolv3.ProxyProtocol{})},
		})
		serve := useChain(directChain)
		if message.FilterChainMatcher != nil {
			serve = &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Matcher{Matcher: message.FilterChainMatcher}}
		}
		message.FilterChainMatcher = matchAddress(&inputsv3.DirectSourceIPInput{}, trusted.ProxyProtocolFrom, serve, useChain(closeChain))
	}
	return encode(message)
}

// matchAddress returns a matcher that tests whether the address that input selects is in the ranges.
func matchAddress(input proto.Message, ranges []netip.Prefix, inside, outside *xdsmatcherv3.Matcher_OnMatch) *xdsmatcherv3.Matcher {
	inRanges := &ipmatcherv3.Ip{CidrRanges: cidrRanges(ranges), StatPrefix: "trusted"}
	single := &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate{
		Input: &xdscorev3.TypedExtensionConfig{Name: "address", TypedConfig: pack(input)},
		Matcher: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_CustomMatch{
			CustomMatch: &xdscorev3.TypedExtensionConfig{Name: "ranges", TypedConfig: pack(inRanges)},
		},
	}
	predicate := &xdsmatcherv3.Matcher_MatcherList_Predicate{
		MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_{SinglePredicate: single},
	}
	list := &xdsmatcherv3.Matcher_MatcherList{
		Matchers: []*xdsmatcherv3.Matcher_MatcherList_FieldMatcher{{Predicate: predicate, OnMatch: inside}},
	}
	return &xdsmatcherv3.Matcher{MatcherType: &xdsmatcherv3.Matcher_MatcherList_{MatcherList: list}, OnNoMatch: outside}
}

func cidrRanges(prefixes []netip.Prefix) (ranges []*corev3.CidrRange) {
	for _, p := range prefixes {
		ranges = append(ranges, &corev3.CidrRange{AddressPrefix: p.Addr().String(), PrefixLen: wrapperspb.UInt32(uint32(p.Bits()))})
	}
	return ranges
}

// detectClient makes a connection manager take the client's address from X-Forwarded-For or a custom header,
// but only in requests from a trusted proxy, such as a CDN. Source ranges, client limits and logs would
// otherwise see the CDN's address. It does nothing if trusted is nil.
func detectClient(hcm *hcmv3.HttpConnectionManager, trusted *lb.TrustedProxies) {
	if trusted == nil {
		return
	}

	for _, filter := range hcm.HttpFilters {
		sendAddresses(filter)
	}
	if !trusted.BelievesHeaders() {
		return
	}

	detection := &xffv3.XffConfig{
		XffTrustedCidrs: &xffv3.XffTrustedCidrs{Cidrs: cidrRanges(trusted.Ranges)},
		SkipXffAppend:   wrapperspb.Bool(true),
	}
	hcm.UseRemoteAddress = wrapperspb.Bool(false)
	hcm.OriginalIpDetectionExtensions = []*corev3.TypedExtensionConfig{{Name: "client", TypedConfig: pack(detection)}}

	removePort := earlyMutations("client-port", headerReplacement("x-forwarded-for", withoutPortFormat))
	hcm.EarlyHeaderMutationExtensions = slices.Concat(removePort, hcm.EarlyHeaderMutationExtensions)

	// Envoy's own extension for other headers believes every peer. The route table sets the header again.
	if trusted.Header != "" {
		spellings := strings.ReplaceAll(trusted.Header, "-", anySeparator)
		rename := earlyMutations("client-header",
			headerRemoval("x-forwarded-for"),
			headerReplacement("x-forwarded-for", "%REQ("+trusted.Header+")%"),
			removeMatching(regexMatcher(spellings)))
		hcm.EarlyHeaderMutationExtensions = slices.Concat(rename, hcm.EarlyHeaderMutationExtensions)
	}
}

// keepScheme makes a connection manager keep the X-Forwarded-Proto of a trusted proxy that has ended TLS, such
// as a CDN, so that its requests count as HTTPS. The value is saved before forged headers are removed, and
// restored afterward. Other filters are unchanged.
func keepScheme(filter *listenerv3.Filter) {
	hcm := &hcmv3.HttpConnectionManager{}
	if filter.GetTypedConfig().UnmarshalTo(hcm) != nil {
		return
	}

	save := earlyMutations("save-scheme", headerReplacement(schemeCopyHeader, claimedSchemeFormat))
	restore := earlyMutations("restore-scheme",
		headerReplacement("x-forwarded-proto", "%REQ("+schemeCopyHeader+")%"),
		headerRemoval(schemeCopyHeader))
	hcm.EarlyHeaderMutationExtensions = slices.Concat(save, hcm.EarlyHeaderMutationExtensions, restore)
	filter.ConfigType = &listenerv3.Filter_TypedConfig{TypedConfig: pack(hcm)}
}

func earlyMutations(name string, mutations ...*mutationrulesv3.HeaderMutation) []*corev3.TypedExtensionConfig {
	return []*corev3.TypedExtensionConfig{{Name: name, TypedConfig: pack(&earlymutationv3.HeaderMutation{Mutations: mutations})}}
}

func headerReplacement(name, format string) *mutationrulesv3.HeaderMutation {
	return &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_Append{Append: setHeader(name, format)}}
}

func headerRemoval(name string) *mutationrulesv3.HeaderMutation {
	return &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_Remove{Remove: name}}
}

// sendAddresses makes an ext_authz filter behind a trusted proxy, such as a CDN, send the addresses of the real
// client and of the listener with each call, for withSentAddresses. The filter's own attributes ignore
// X-Forwarded-For, and have the destination of a PROXY header. Other filters are unchanged.
func sendAddresses(filter *hcmv3.HttpFilter) {
	config := &extauthzv3.ExtAuthz{}
	if filter.GetTypedConfig().UnmarshalTo(config) != nil {
		return
	}
	service := config.GetGrpcService()
	service.InitialMetadata = append(service.InitialMetadata,
		&corev3.HeaderValue{Key: clientKey, Value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"},
		&corev3.HeaderValue{Key: listenerKey, Value: "%DOWNSTREAM_DIRECT_LOCAL_ADDRESS%"})
	filter.ConfigType = &hcmv3.HttpFilter_TypedConfig{TypedConfig: pack(config)}
}

// withSentAddresses returns r with the values of sendAddresses, if there are any. An invalid address is in
// no range.
func withSentAddresses(ctx context.Context, r access.Request) access.Request {
	local := metadata.ValueFromIncomingContext(ctx, listenerKey)
	if len(local) == 0 {
		return r
	}
	client, _ := netip.ParseAddr(strings.Join(metadata.ValueFromIncomingContext(ctx, clientKey), ""))
	r.Client = client.Unmap()
	r.Local, _ = netip.ParseAddrPort(local[0])
	return r
}

// believesScheme reports whether a request on a listener without TLS can count as HTTPS.
func believesScheme(l *layer7.Listener) bool { return l.TrustedProxies.BelievesHeaders() && !l.TLS }

// useClaimedScheme changes the formats of the proxy headers for a listener that believesScheme.
func useClaimedScheme(formats map[lb.HeaderValue]string, l *layer7.Listener) {
	formats[lb.ValueScheme] = shortHeaderFormat("X-FORWARDED-PROTO") // A weighted backend can have changed it.
	formats[lb.ValuePort] = fmt.Sprintf("%%CEL(request.headers['x-forwarded-proto'] == 'https' ? %d : %d)%%",
		l.PortFor("https"), l.PortFor("http"))
}

// stepsOf returns the rules and guards of a host in their order of evaluation. A trusted proxy, such as a CDN,
// can end TLS and forward to a port without TLS, where a redirect to HTTPS would loop. On such a listener, each
// redirect to HTTPS therefore follows a copy of its rule that serves the requests which already used HTTPS.
func stepsOf(l *layer7.Listener, h *lb.Host) (steps []lb.Step) {
	if !believesScheme(l) {
		return h.Steps(lb.EscapedPaths)
	}
	for _, step := range h.Steps(lb.EscapedPaths) {
		if step.RedirectToHTTPS && step.WorksWithoutTLS() {
			secure := *step.Rule
			secure.RedirectToHTTPS = false
			secure.Headers = append(slices.Clip(secure.Headers), lb.HeaderMatch{Name: "x-forwarded-proto", Value: "https"})
			steps = append(steps, lb.Step{Rule: &secure})
		}
		steps = append(steps, step)
	}
	return steps
}

// applyTrustedProxies adapts the route table of a listener behind trusted proxies, such as a CDN, that name the
// client in a header. The table then refuses requests whose X-Forwarded-For Envoy cannot parse, besides those from
// outside the listener's source ranges. It also overwrites a custom client header with the address that Envoy has
// determined.
func applyTrustedProxies(table *routev3.RouteConfiguration, l *layer7.Listener) {
	if !l.TrustedProxies.BelievesHeaders() {
		return
	}
	if name := l.TrustedProxies.Header; name != "" {
		table.RequestHeadersToAdd = append(table.RequestHeadersToAdd, setHeader(name, "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"))
	}

	readable := headerMatcher("x-forwarded-for", regexMatcher(readableAddresses))
	readable.TreatMissingHeaderAsEmpty = true
	withoutPort := headerMatcher("x-forwarded-for", regexMatcher(".*"+endsWithPort))
	withoutPort.InvertMatch = true
	withoutPort.TreatMissingHeaderAsEmpty = true
	usable := &rbacv3.Permission_Set{Rules: []*rbacv3.Permission{
		{Rule: &rbacv3.Permission_Header{Header: readable}},
		{Rule: &rbacv3.Permission_Header{Header: withoutPort}},
	}}

	rules := allowOnly(l.Sources)
	for _, policy := range rules.Policies {
		policy.Permissions = []*rbacv3.Permission{{Rule: &rbacv3.Permission_AndRules{AndRules: usable}}}
		if len(l.Sources) == 0 {
			policy.Principals = []*rbacv3.Principal{{Identifier: &rbacv3.Principal_Any{Any: true}}}
		}
	}
	if table.TypedPerFilterConfig == nil {
		table.TypedPerFilterConfig = map[string]*anypb.Any{}
	}
	table.TypedPerFilterConfig[listenerSourcesFilter.name] = pack(&httprbacv3.RBACPerRoute{Rbac: &httprbacv3.RBAC{Rules: rules}})
}
