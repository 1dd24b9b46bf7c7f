package gatewaygraph

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxForwardedBodyBytes is the largest body that the hub's Routes can send to an authenticator.
const maxForwardedBodyBytes = 65535

// setExternalAuth converts an ExternalAuth filter. After an error, the rule must fail its requests.
func (b *Binding) setExternalAuth(rule *v1alpha1.RouteRule, in *gwv1.HTTPExternalAuthFilter) error {
	authenticator := b.addBackend(in.BackendRef, plaintext)
	if err := checkExternalAuth(rule); err != nil {
		return err
	}
	if authenticator == "" {
		return fmt.Errorf("the authenticator %s cannot be used; correct externalAuth.backendRef, "+
			"or its ReferenceGrant or BackendTLSPolicy", in.BackendRef.Name)
	}

	return convertExternalAuth(rule, in, authenticator)
}

// convertExternalAuth makes rule ask an external authenticator whether to allow each request. It serves both
// the ExternalAuth filter of a route and a RoutePolicy. authenticator is the name of a backend.
func convertExternalAuth(rule *v1alpha1.RouteRule, in *gwv1.HTTPExternalAuthFilter, authenticator string) error {
	auth := &v1alpha1.ExternalAuth{Backend: authenticator}
	if in.ForwardBody != nil {
		if in.ForwardBody.MaxSize < 0 || in.ForwardBody.MaxSize > maxForwardedBodyBytes {
			return fmt.Errorf("forwardBody.maxSize must be between 0 and %d; correct it", maxForwardedBodyBytes)
		}
		auth.MaxBodyBytes = in.ForwardBody.MaxSize
	}

	switch in.ExternalAuthProtocol {
	case gwv1.HTTPRouteExternalAuthGRPCProtocol:
		auth.Style = v1alpha1.ExternalAuthGRPC
		auth.AllowedHeaders = ptr.Deref(in.GRPCAuthConfig, gwv1.GRPCAuthConfig{}).AllowedRequestHeaders

	case gwv1.HTTPRouteExternalAuthHTTPProtocol:
		config := ptr.Deref(in.HTTPAuthConfig, gwv1.HTTPAuthConfig{})
		// The request's path follows the prefix, and starts with a slash.
		prefix := lb.LiteralTemplate(strings.TrimRight(config.Path, "/"))
		if len(prefix) > maxPathLength || (prefix != "" && prefix[0] != '/') {
			return fmt.Errorf("externalAuth.http.path must start with a slash and have at most %d characters; correct it", maxPathLength)
		}
		auth.Style = v1alpha1.ExternalAuthForward
		auth.Path = v1alpha1.Template(prefix)
		auth.AllowedHeaders = config.AllowedRequestHeaders
		auth.ResponseHeaders = config.AllowedResponseHeaders

	default:
		return fmt.Errorf("externalAuth.protocol %s is not supported; use HTTP or GRPC", in.ExternalAuthProtocol)
	}

	for _, name := range slices.Concat(auth.AllowedHeaders, auth.ResponseHeaders) {
		if strings.Contains(name, "*") { // Clients could forge the headers that it seems to cover.
			return fmt.Errorf("the header %q in externalAuth has a wildcard; list each header", name)
		}
	}
	rule.ExternalAuth = auth
	return nil
}

// checkExternalAuth returns an error if the proxies cannot apply the filter. rule holds the earlier filters.
func checkExternalAuth(rule *v1alpha1.RouteRule) error {
	changesRequest := rule.RequestHeaders != nil || rule.RewriteHostname != "" || rule.RewritePath != "" || rule.RewritePrefix != ""
	switch {
	case rule.ExternalAuth != nil:
		return errors.New("a rule can have only one ExternalAuth filter; remove the others")
	case changesRequest:
		return errors.New("the authenticator gets the unchanged request; move the filter ExternalAuth before those that change it")
	}
	return nil
}

// convertPolicyAuth converts the externalAuth of a RoutePolicy to p.settings. The authenticator's backend is
// only a placeholder here: each route that uses the policy resolves it, and so follows changes to its Service.
func (gr *Graph) convertPolicyAuth(p *RoutePolicy) error {
	in := p.Spec.ExternalAuth
	if in == nil {
		return nil
	}
	if problem := gr.checkGrant(KindRoutePolicy, p, p.authenticator()); problem != nil {
		return errors.New(problem.Message)
	}

	filter := &gwv1.HTTPExternalAuthFilter{ExternalAuthProtocol: gwv1.HTTPRouteExternalAuthProtocol(in.Protocol)}
	if in.HTTP != nil {
		filter.HTTPAuthConfig = &gwv1.HTTPAuthConfig{
			Path:                   in.HTTP.Path,
			AllowedRequestHeaders:  in.HTTP.AllowedHeaders,
			AllowedResponseHeaders: in.HTTP.AllowedResponseHeaders,
		}
	}
	if in.GRPC != nil {
		filter.GRPCAuthConfig = &gwv1.GRPCAuthConfig{AllowedRequestHeaders: in.GRPC.AllowedHeaders}
	}
	if in.ForwardBody != nil {
		filter.ForwardBody = &gwv1.ForwardBodyConfig{MaxSize: in.ForwardBody.MaxSize}
	}
	return convertExternalAuth(&p.settings, filter, "unresolved")
}

// authenticator returns the Service in spec.externalAuth, which must be set.
func (p *RoutePolicy) authenticator() ObjectRef {
	ref := p.Spec.ExternalAuth.BackendRef
	return ObjectRef{KindService, targetKey(p, new(gwv1.Namespace(ref.Namespace)), gwv1.ObjectName(ref.Name))}
}

// applyListenerAuth adds to a route's rule the authentication that the Gateway's owner requires with a
// RoutePolicy. A rule has room for one password file and one authenticator. If the route has a different one,
// it returns an error instead of dropping either, and the rule must fail its requests.
func (b *Binding) applyListenerAuth(rule *v1alpha1.RouteRule, l *Listener) error {
	policies := slices.DeleteFunc(slices.Clone(l.policies), func(p *RoutePolicy) bool { return p.exempts(b.Route) })
	var required v1alpha1.RouteRule
	if err := b.applyPolicyAuth(&required, policies); err != nil {
		return err
	}

	rule.BasicAuth = cmp.Or(rule.BasicAuth, required.BasicAuth)
	rule.ExternalAuth = cmp.Or(rule.ExternalAuth, required.ExternalAuth)
	otherPasswords := required.BasicAuth != nil && rule.BasicAuth.Credentials != required.BasicAuth.Credentials
	otherAuthenticator := required.ExternalAuth != nil && !reflect.DeepEqual(rule.ExternalAuth, required.ExternalAuth)
	if otherPasswords || otherAuthenticator {
		b.Warning = diagnostic.Problemf(gwv1.PolicyReasonConflicted, "requests get status 500 because the route's authentication would replace "+
			"that of listener %s; ask the Gateway's owner to add the route to noAuthRoutes of its RoutePolicy", l.Name)
		return errors.New(b.Warning.Message)
	}
	return b.removeIdentityHeaders(rule, l)
}

// removeIdentityHeaders protects a route that is exempt from a listener's authenticator through noAuthRoutes. It
// makes rule remove the request headers that the authenticator would set, because clients could otherwise forge them.
// After an error, the rule must fail its requests.
func (b *Binding) removeIdentityHeaders(rule *v1alpha1.RouteRule, l *Listener) error {
	var headers []string
	for _, p := range l.policies {
		if p.settings.ExternalAuth != nil && p.exempts(b.Route) {
			headers = append(headers, p.settings.ExternalAuth.ResponseHeaders...)
		}
	}

	if err := routespec.RemoveIdentityHeaders(rule, headers); err != nil {
		b.Warning = diagnostic.Problemf(gwv1.PolicyReasonInvalid, "requests get status 500 because the allowedResponseHeaders "+
			"of listener %s cannot be removed: %v; list fewer", l.Name, err)
		return errors.New(b.Warning.Message)
	}
	return nil
}

// applyPolicyAuth gives a rule the first passwords and the first authenticator among policies, unless it has
// its own. After an error, the rule must fail its requests.
func (b *Binding) applyPolicyAuth(rule *v1alpha1.RouteRule, policies []*RoutePolicy) error {
	for _, p := range policies {
		rule.BasicAuth = cmp.Or(rule.BasicAuth, p.settings.BasicAuth)
	}

	i := slices.IndexFunc(policies, func(p *RoutePolicy) bool { return p.settings.ExternalAuth != nil })
	if i < 0 || rule.ExternalAuth != nil {
		return nil
	}
	p := policies[i]

	name, problem := b.addAuthenticator(p)
	if problem != nil {
		err := fmt.Errorf("the authenticator of RoutePolicy %s cannot be used: %s", keyOf(p), problem.Message)
		b.Warning = diagnostic.Problemf(gwv1.PolicyReasonInvalid, "requests get status 500 because %v", err)
		p.report(b.Gateway, b.Route, b.Warning)
		return err
	}

	auth := *p.settings.ExternalAuth
	auth.Backend = name
	rule.ExternalAuth = &auth
	return nil
}

// addAuthenticator adds the backend for the externalAuth of a valid policy, and returns its name.
func (b *Binding) addAuthenticator(p *RoutePolicy) (string, *diagnostic.Problem) {
	port, problem := b.findServicePort(p.authenticator(), p.Spec.ExternalAuth.BackendRef.Port)
	if problem != nil {
		return "", problem
	}
	return b.useBackend(Backend{Port: port, OfPolicy: true}, plaintext)
}
