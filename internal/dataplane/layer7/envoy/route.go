package envoy

import (
	"cmp"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rbacv3 "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	corsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/cors/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	httprbacv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/lb"
)

// routePart is a run of consecutive rules of a host that belong to the same Route.
type routePart struct {
	route lb.ObjectRef
	// encoded is a VirtualHost message with only routes.
	encoded []byte
	// rejection is Envoy's error, or empty.
	rejection string
}

func routeParts(h *layer7.Host) (parts []*routePart) {
	for _, rule := range h.Rules {
		ref := lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(rule.Tenant), Name: rule.Route}
		if len(parts) == 0 || parts[len(parts)-1].route != ref {
			parts = append(parts, &routePart{route: ref})
		}
		part := parts[len(parts)-1]
		part.encoded = append(part.encoded, encode(&routev3.VirtualHost{Routes: ruleRoutes(h, rule)})...)
	}
	return parts
}

// ruleRoutes translates a rule. Escape a tenant's string before putting it into a field that Envoy
// formats, such as a header value: %ENVIRONMENT(NAME)% would reveal Envoy's environment.
func ruleRoutes(h *layer7.Host, rule *lb.Rule) []*routev3.Route {
	route := &routev3.Route{
		Name:                   string(rule.Tenant) + "/" + rule.Route,
		Match:                  routeMatch(h, rule),
		TypedPerFilterConfig:   filterConfigs(h, rule),
		RequestHeadersToRemove: rule.RequestHeaders.Remove, RequestHeadersToAdd: headersToAdd(rule.RequestHeaders),
		ResponseHeadersToRemove: rule.ResponseHeaders.Remove, ResponseHeadersToAdd: headersToAdd(rule.ResponseHeaders),
	}
	switch {
	case rule.RedirectToHTTPS:
		return redirects(h, route, &lb.Rule{Redirect: &lb.Redirect{Scheme: "https", Status: http.StatusPermanentRedirect}})
	case rule.Redirect != nil:
		return redirects(h, route, rule)
	case rule.Backend == lb.BackendID{} && len(rule.Split) == 0:
		route.Action = &routev3.Route_DirectResponse{DirectResponse: &routev3.DirectResponseAction{Status: http.StatusServiceUnavailable}}
	default:
		route.Action = &routev3.Route_Route{Route: forward(rule)}
	}
	return []*routev3.Route{route}
}

func headersToAdd(c lb.HeaderChanges) (out []*corev3.HeaderValueOption) {
	for i, h := range slices.Concat(c.Set, c.Add) {
		o := &corev3.HeaderValueOption{Header: &corev3.HeaderValue{Key: h.Name, Value: strings.ReplaceAll(h.Value, "%", "%%")}}
		if i < len(c.Set) {
			o.AppendAction = corev3.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD
		}
		out = append(out, o)
	}
	return out
}

func forward(rule *lb.Rule) *routev3.RouteAction {
	action := &routev3.RouteAction{
		ClusterSpecifier: &routev3.RouteAction_Cluster{Cluster: backendUse{id: rule.Backend}.clusterName()},
		Timeout:          durationpb.New(rule.Timeout),
		RegexRewrite:     rewrite(rule),
	}
	if rule.IdleTimeout > 0 {
		action.IdleTimeout = durationpb.New(rule.IdleTimeout)
	}
	if rule.RewriteHostname != "" {
		action.HostRewriteSpecifier = &routev3.RouteAction_HostRewriteLiteral{HostRewriteLiteral: rule.RewriteHostname}
	}
	if len(rule.Split) > 0 {
		weighted := &routev3.WeightedCluster{}
		for _, s := range rule.Split {
			headers := cmp.Or(s.Headers, &lb.ShareHeaders{})
			// A Share without a Backend names a cluster that does not exist.
			weighted.Clusters = append(weighted.Clusters, &routev3.WeightedCluster_ClusterWeight{
				Name: backendUse{id: s.Backend}.clusterName(), Weight: wrapperspb.UInt32(uint32(s.Weight)),
				RequestHeadersToRemove: headers.Request.Remove, RequestHeadersToAdd: headersToAdd(headers.Request),
				ResponseHeadersToRemove: headers.Response.Remove, ResponseHeadersToAdd: headersToAdd(headers.Response),
			})
		}
		action.ClusterSpecifier = &routev3.RouteAction_WeightedClusters{WeightedClusters: weighted}
		action.ClusterNotFoundResponseCode = routev3.RouteAction_INTERNAL_SERVER_ERROR
	}
	for _, m := range rule.Mirrors {
		action.RequestMirrorPolicies = append(action.RequestMirrorPolicies, &routev3.RouteAction_RequestMirrorPolicy{
			Cluster: backendUse{id: m.Backend}.clusterName(), DisableShadowHostSuffixAppend: true,
			RuntimeFraction: &corev3.RuntimeFractionalPercent{DefaultValue: &typev3.FractionalPercent{Numerator: uint32(m.Weight), Denominator: typev3.FractionalPercent_MILLION}},
		})
	}
	return action
}

func routeMatch(h *layer7.Host, rule *lb.Rule) *routev3.RouteMatch {
	match := &routev3.RouteMatch{Headers: oneLabel(h)}
	switch {
	case rule.PathType == lb.PathExact:
		match.PathSpecifier = &routev3.RouteMatch_Path{Path: rule.Path}
	case rule.PathType == lb.PathRegex:
		match.PathSpecifier = &routev3.RouteMatch_SafeRegex{SafeRegex: &matcherv3.RegexMatcher{Regex: rule.Path}}
	case rule.Path == "/":
		match.PathSpecifier = &routev3.RouteMatch_Prefix{Prefix: "/"}
	default:
		match.PathSpecifier = &routev3.RouteMatch_PathSeparatedPrefix{PathSeparatedPrefix: rule.Path}
	}
	if rule.Method != "" {
		match.Headers = append(match.Headers, headerMatcher(":method", exactMatcher(rule.Method)))
	}
	for _, header := range rule.Headers {
		match.Headers = append(match.Headers, headerMatcher(header.Name, valueMatcher(header)))
	}
	for _, q := range rule.Query {
		match.QueryParameters = append(match.QueryParameters, &routev3.QueryParameterMatcher{
			Name: q.Name, QueryParameterMatchSpecifier: &routev3.QueryParameterMatcher_StringMatch{StringMatch: valueMatcher(q)},
		})
	}
	if rule.Percent > 0 {
		match.RuntimeFraction = &corev3.RuntimeFractionalPercent{DefaultValue: &typev3.FractionalPercent{Numerator: uint32(rule.Percent)}}
	}
	return match
}

func valueMatcher(m lb.HeaderMatch) *matcherv3.StringMatcher {
	if m.Regex {
		return regexMatcher(m.Value)
	}
	return exactMatcher(m.Value)
}

func exactMatcher(value string) *matcherv3.StringMatcher {
	return &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_Exact{Exact: value}}
}

func regexMatcher(regex string) *matcherv3.StringMatcher {
	return &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_SafeRegex{SafeRegex: &matcherv3.RegexMatcher{Regex: regex}}}
}

func headerMatcher(name string, value *matcherv3.StringMatcher) *routev3.HeaderMatcher {
	return &routev3.HeaderMatcher{Name: name, HeaderMatchSpecifier: &routev3.HeaderMatcher_StringMatch{StringMatch: value}}
}

// redirects completes route with the redirect of rule. Envoy can drop a port only by replacing the whole
// host, so without an exact name it replaces the port with the scheme's standard one.
func redirects(h *layer7.Host, route *routev3.Route, rule *lb.Rule) []*routev3.Route {
	to := rule.Redirect
	action := &routev3.RedirectAction{HostRedirect: rule.RewriteHostname, PortRedirect: uint32(to.Port), ResponseCode: map[int]routev3.RedirectAction_RedirectResponseCode{
		http.StatusMovedPermanently: routev3.RedirectAction_MOVED_PERMANENTLY, http.StatusFound: routev3.RedirectAction_FOUND, http.StatusSeeOther: routev3.RedirectAction_SEE_OTHER,
		http.StatusTemporaryRedirect: routev3.RedirectAction_TEMPORARY_REDIRECT, http.StatusPermanentRedirect: routev3.RedirectAction_PERMANENT_REDIRECT,
	}[to.Status]}
	if to.Scheme != "" {
		action.SchemeRewriteSpecifier = &routev3.RedirectAction_SchemeRedirect{SchemeRedirect: to.Scheme}
	}
	if r := rewrite(rule); r != nil {
		action.PathRewriteSpecifier = &routev3.RedirectAction_RegexRewrite{RegexRewrite: r}
	}
	route.Action = &routev3.Route_Redirect{Redirect: action}
	if to.Scheme == "" || to.Port != 0 || action.HostRedirect != "" {
		return []*routev3.Route{route}
	}
	if h.Name != "" && !isWildcard(h) {
		action.HostRedirect = h.Name
		return []*routev3.Route{route}
	}
	withPort := proto.CloneOf(route)
	withPort.Match.Headers = append(withPort.Match.Headers, headerMatcher(":authority", regexMatcher(`.*:\d+`)))
	withPort.GetRedirect().PortRedirect = map[string]uint32{"http": 80, "https": 443}[to.Scheme]
	return []*routev3.Route{withPort, route}
}

func rewrite(rule *lb.Rule) *matcherv3.RegexMatchAndSubstitute {
	if rule.RewritePrefix != "" {
		from, to := regexp.QuoteMeta(strings.TrimSuffix(rule.Path, "/")), strings.ReplaceAll(strings.TrimRight(rule.RewritePrefix, "/"), `\`, `\\`)
		if to == "" { // Removing the whole path must leave a slash.
			from, to = from+"/?", "/"
		}
		return &matcherv3.RegexMatchAndSubstitute{Pattern: &matcherv3.RegexMatcher{Regex: "^" + from + "(.*)$"}, Substitution: to + `\1`}
	}
	if rule.RewritePath == "" {
		return nil
	}
	pattern := ".*"
	replacements := []string{`\`, `\\`, " ", "%20", "#", "%23"}
	if rule.PathType == lb.PathRegex {
		pattern = rule.Path
		groups := 0
		if re, err := regexp.Compile(pattern); err == nil {
			groups = re.NumSubexp()
		}
		for i := 1; i <= 9; i++ {
			// RE2 abandons a substitution that refers to a missing group.
			group := ""
			if i <= groups {
				group = `\` + strconv.Itoa(i)
			}
			replacements = append(replacements, "$"+strconv.Itoa(i), group)
		}
	}
	return &matcherv3.RegexMatchAndSubstitute{
		Pattern:      &matcherv3.RegexMatcher{Regex: "^(?:" + pattern + ")$"},
		Substitution: strings.NewReplacer(replacements...).Replace(rule.RewritePath),
	}
}

func filterConfigs(h *layer7.Host, rule *lb.Rule) map[string]*anypb.Any {
	configs := map[string]*anypb.Any{}
	if len(rule.Sources) > 0 {
		configs[ruleSourcesFilter] = sourcesConfig(rule.Sources)
	}
	if rule.CORS != nil {
		configs[corsFilter] = pack(corsPolicy(rule.CORS, h.Listener != nil))
	}
	if rule.MaxBodyBytes > 0 {
		// Unlike the buffer filter, this one streams the body, so a large limit costs no memory.
		// Its Go type needs a newer gRPC than Kubernetes uses. Field 1 is max_request_bytes.
		limit := &anypb.Any{
			TypeUrl: "type.googleapis.com/envoy.extensions.filters.http.body_size_limit.v3.BodySizeLimit",
			Value:   appendField(nil, 1, encode(wrapperspb.UInt64(uint64(rule.MaxBodyBytes)))),
		}
		configs[bodyLimitFilter] = pack(&filterchainv3.FilterChainConfigPerRoute{FilterChain: &filterchainv3.FilterChain{
			Filters: []*corev3.TypedExtensionConfig{{Name: "limit", TypedConfig: limit}},
		}})
	}
	return configs
}

func sourcesConfig(sources []netip.Prefix) *anypb.Any {
	return pack(&httprbacv3.RBACPerRoute{Rbac: &httprbacv3.RBAC{Rules: allowOnly(sources)}})
}

func allowOnly(sources []netip.Prefix) *rbacv3.RBAC {
	policy := &rbacv3.Policy{Permissions: []*rbacv3.Permission{{Rule: &rbacv3.Permission_Any{Any: true}}}}
	for _, p := range sources {
		policy.Principals = append(policy.Principals, &rbacv3.Principal{Identifier: &rbacv3.Principal_DirectRemoteIp{
			DirectRemoteIp: &corev3.CidrRange{AddressPrefix: p.Addr().String(), PrefixLen: wrapperspb.UInt32(uint32(p.Bits()))},
		}})
	}
	return &rbacv3.RBAC{Action: rbacv3.RBAC_ALLOW, Policies: map[string]*rbacv3.Policy{"sources": policy}}
}

// corsPolicy follows Gateway API if gateway is true, and ingress-nginx otherwise.
func corsPolicy(c *lb.CORS, gateway bool) *corsv3.CorsPolicy {
	policy := &corsv3.CorsPolicy{
		AllowMethods: c.AllowMethods, AllowHeaders: c.AllowHeaders, ExposeHeaders: c.ExposeHeaders,
		AllowCredentials: wrapperspb.Bool(c.AllowCredentials),
	}
	labels := `[A-Za-z0-9-]+`
	if gateway {
		labels, policy.ForwardNotMatchingPreflights = `[A-Za-z0-9.-]+`, wrapperspb.Bool(false)
	}
	if c.MaxAge > 0 {
		policy.MaxAge = strconv.Itoa(int(c.MaxAge.Seconds()))
	}
	if slices.Contains(c.AllowOrigins, "*") {
		policy.AllowOriginStringMatch = []*matcherv3.StringMatcher{regexMatcher(".*")}
		return policy
	}
	for _, origin := range c.AllowOrigins {
		matcher := exactMatcher(origin)
		if before, after, ok := strings.Cut(origin, "*"); ok {
			matcher = regexMatcher(regexp.QuoteMeta(before) + labels + regexp.QuoteMeta(after))
		}
		policy.AllowOriginStringMatch = append(policy.AllowOriginStringMatch, matcher)
	}
	return policy
}
