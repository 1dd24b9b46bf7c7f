package envoy

import (
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	sessionv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/stateful_session/v3"
	cookiev3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/stateful_session/cookie/v3"
	headersessionv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/stateful_session/header/v3"
	httptypev3 "github.com/envoyproxy/go-control-plane/envoy/type/http/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// sessionFilter records an endpoint in a cookie or header. Envoy ignores an endpoint that is not in the
// route's cluster, so a client cannot choose another destination.
var sessionFilter = httpFilter{name: "session", config: &sessionv3.StatefulSession{}}

// applyAffinity keeps a client's requests on one endpoint, by a session cookie, a session header, or a hash of parts
// of the request.
func applyAffinity(route *routev3.Route, rule *lb.Rule) {
	action := route.GetRoute()
	switch {
	case action == nil || rule.Affinity == nil:
	case rule.Affinity.Cookie != nil:
		sessionFilter.enable(route, sessionConfig(rule.Affinity.Cookie))
	case rule.Affinity.Header != "":
		state := pack(&headersessionv3.HeaderBasedSessionState{Name: rule.Affinity.Header})
		sessionFilter.enable(route, sessionOverride(&corev3.TypedExtensionConfig{Name: "envoy.http.stateful_session.header", TypedConfig: state}))
	default:
		action.HashPolicy = hashPolicies(rule.Affinity.HashKey)
	}
}

// sessionConfig returns the settings for cookie affinity, with which Envoy stores the chosen endpoint in a cookie.
func sessionConfig(c *lb.AffinityCookie) *sessionv3.StatefulSessionPerRoute {
	cookie := &httptypev3.Cookie{Name: c.Name, Path: c.Path, Ttl: durationpb.New(c.MaxAge)}
	if c.Domain != "" {
		cookie.Attributes = append(cookie.Attributes, &httptypev3.CookieAttribute{Name: "Domain", Value: c.Domain})
	}
	if c.SameSite != "" {
		cookie.Attributes = append(cookie.Attributes, &httptypev3.CookieAttribute{Name: "SameSite", Value: c.SameSite})
	}
	if c.Secure {
		cookie.Attributes = append(cookie.Attributes, &httptypev3.CookieAttribute{Name: "Secure"})
	}

	state := &corev3.TypedExtensionConfig{
		Name:        "envoy.http.stateful_session.cookie",
		TypedConfig: pack(&cookiev3.CookieBasedSessionState{Cookie: cookie}),
	}
	return sessionOverride(state)
}

func sessionOverride(state *corev3.TypedExtensionConfig) *sessionv3.StatefulSessionPerRoute {
	return &sessionv3.StatefulSessionPerRoute{
		Override: &sessionv3.StatefulSessionPerRoute_StatefulSession{StatefulSession: &sessionv3.StatefulSession{SessionState: state}},
	}
}

// hashPolicies returns the parts of a request that Envoy hashes to choose an endpoint, for a rule with affinity
// by a hash key. There is one policy for each variable of the key, which must be valid. Its literal text is
// omitted, because that is the same for all requests.
func hashPolicies(key lb.Template) (policies []*routev3.RouteAction_HashPolicy) {
	parts, _ := key.Parts()
	for _, part := range parts {
		if part.Variable != "" {
			policies = append(policies, hashPolicy(part))
		}
	}
	if len(policies) == 0 { // Without a policy, Envoy would choose endpoints at random.
		policies = append(policies, hashHeader(":method", ".+"))
	}
	return policies
}

// hashPolicy returns the Envoy setting that adds one variable of an affinity hash key, such as the client's address
// or a cookie, to the hash that selects the endpoint.
func hashPolicy(part lb.TemplatePart) *routev3.RouteAction_HashPolicy {
	switch part.Variable {
	case lb.VariableClient:
		return &routev3.RouteAction_HashPolicy{PolicySpecifier: &routev3.RouteAction_HashPolicy_ConnectionProperties_{
			ConnectionProperties: &routev3.RouteAction_HashPolicy_ConnectionProperties{SourceIp: true},
		}}
	case lb.VariableCookie:
		return &routev3.RouteAction_HashPolicy{PolicySpecifier: &routev3.RouteAction_HashPolicy_Cookie_{
			Cookie: &routev3.RouteAction_HashPolicy_Cookie{Name: part.Name},
		}}
	case lb.VariableParam:
		return &routev3.RouteAction_HashPolicy{PolicySpecifier: &routev3.RouteAction_HashPolicy_QueryParameter_{
			QueryParameter: &routev3.RouteAction_HashPolicy_QueryParameter{Name: part.Name},
		}}
	case lb.VariableScheme:
		return hashHeader("x-forwarded-proto", "")
	case lb.VariableHost:
		return hashHeader("x-forwarded-host", "")
	case lb.VariablePort:
		return hashHeader("x-forwarded-port", "")
	case lb.VariableMethod:
		return hashHeader(":method", "")
	case lb.VariablePath:
		return hashHeader(":path", `\?.*`)
	case lb.VariableURI:
		return hashHeader(":path", "")
	case lb.VariableQuery:
		return hashHeader(":path", `^[^?]*`)
	case lb.VariableUser:
		return hashHeader("authorization", "")
	default:
		return hashHeader(storedHeader(part.Name), "")
	}
}

// hashHeader hashes a header, without the text that matches the expression omitted, if that is set.
func hashHeader(name, omitted string) *routev3.RouteAction_HashPolicy {
	header := &routev3.RouteAction_HashPolicy_Header{HeaderName: name}
	if omitted != "" {
		header.RegexRewrite = &matcherv3.RegexMatchAndSubstitute{Pattern: &matcherv3.RegexMatcher{Regex: omitted}}
	}
	return &routev3.RouteAction_HashPolicy{PolicySpecifier: &routev3.RouteAction_HashPolicy_Header_{Header: header}}
}
