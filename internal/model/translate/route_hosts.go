package translate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
)

const defaultConnectTimeout = 5 * time.Second

// routeConverter converts the backends, listeners and virtual hosts of one Route.
type routeConverter struct {
	*validator
	in  *v1alpha1.Route
	out *lb.Route
	// tenant is nil if the namespace has no Tenant.
	tenant *v1alpha1.Tenant
	// shared is true if the LoadBalancer also serves other tenants.
	shared      bool
	delegations func() tenancy.Delegations
	// hasInvalidBlock keeps unlisted hosts from being served without that block list.
	hasInvalidBlock bool
	// classTLS can be nil.
	classTLS *v1alpha1.TLSPolicy
	// clientAuth is for the rules that ask for it.
	clientAuth *lb.ClientAuth
	// expressions holds those of all rules.
	expressions regex.Set
}

// convert builds the lb.Route from a Route's backends, listeners and hosts, and records the problems. If none
// of its hosts or listeners can be served, the Route is rejected and the result is nil. The exception is a
// Route whose unserved hosts restrict access: their refusals must still apply to other hostnames that repeat
// those hosts.
func (c *routeConverter) convert() *lb.Route {
	for i := range c.in.Spec.Backends {
		c.addBackend(&c.in.Spec.Backends[i])
	}
	c.clientAuth = c.routeClientAuth(c.in.Spec.ClientAuth)
	c.out.TLS = c.convertTLSPolicy("spec.tls", nil)
	c.out.OverridesTLS = c.in.Spec.TLS != nil
	c.out.Listeners = c.routeListeners(c.in.Spec.Listeners)
	for i := range c.in.Spec.VirtualHosts {
		c.addVirtualHost(fmt.Sprintf("spec.virtualHosts[%d]", i), &c.in.Spec.VirtualHosts[i])
	}
	c.addUnlistedHosts(c.in.Spec.UnlistedHosts)

	// A Route can ask for nothing, like that of a canary with the weight 0.
	isIdle := len(c.in.Spec.VirtualHosts)+len(c.in.Spec.Listeners) == 0
	if !isIdle && len(c.out.Hosts)+len(c.out.Listeners) == 0 {
		c.degrade("spec.virtualHosts", clusterv1.ReasonInvalid, "no hostname is served; add a hostname")
		c.problems[0].Effect = lb.Rejected // The first problem is the most likely cause.
		if len(c.out.Unserved) == 0 {
			return nil
		}
		clear(c.out.Backends)
	}
	return c.out
}

// addBackend converts the connection settings of a Route's backend, which is a destination that its rules
// refer to by name. An invalid backend is omitted and degrades the Route, so only the requests to that
// backend fail.
func (c *routeConverter) addBackend(in *v1alpha1.RouteBackend) {
	if _, err := labels.ValidatedSelectorFromSet(in.Selector); err != nil {
		c.degrade("spec.backends", clusterv1.ReasonInvalid, "backend %q has an invalid selector: %v", in.Name, err)
		return
	}
	verify, err := backendTLS(in.TLS)
	if err != nil {
		c.degrade("spec.backends", clusterv1.ReasonInvalid, "backend %q has invalid TLS settings: %v", in.Name, err)
		return
	}
	backend := lb.Backend{
		HTTP2:          in.Protocol == v1alpha1.BackendHTTP2 || in.Protocol == v1alpha1.BackendHTTP2TLS,
		TLS:            usesTLS(in.Protocol) || verify != nil,
		Verify:         verify,
		ServerName:     in.ServerName,
		NodePort:       in.NodePort,
		ConnectTimeout: firstDuration(defaultConnectTimeout, in.ConnectTimeout),
	}
	if in.Balancing != nil && !in.NodePort {
		backend.RoundRobin = in.Balancing.Algorithm == v1alpha1.BalancingRoundRobin
		backend.SlowStart = firstDuration(0, in.Balancing.SlowStart)
	}
	c.out.Backends[RoutePool(c.in, in.Name)] = backend
}

// addUnlistedHosts converts the certificate and default backend for requests whose hostname no Route lists. It
// does nothing on a LoadBalancer that other tenants share. It must run after addVirtualHost. in can be nil.
func (c *routeConverter) addUnlistedHosts(in *v1alpha1.UnlistedHosts) {
	if in == nil || c.shared || len(c.out.Hosts) == 0 {
		return
	}
	c.out.Unlisted = &lb.VirtualHost{Certificate: in.Certificate, CertificateIsFallback: true}
	if in.Backend == "" || c.hasInvalidBlock {
		return
	}

	rule := c.rule("spec.unlistedHosts", &v1alpha1.RouteRule{
		LastResort:      true,
		Backend:         in.Backend,
		RequestHeaders:  in.RequestHeaders,
		ResponseHeaders: in.ResponseHeaders,
	})
	if rule != nil {
		rule.Route = "" // The owner of the Route must not see the requests for other names.
		c.out.Unlisted.Rules = []*lb.Rule{rule}
		c.out.Unlisted.Block = c.out.Hosts[0].Block
	}
}

// backendRef returns the ID of the named backend, or the zero value.
func (c *routeConverter) backendRef(field, name string) lb.BackendID {
	pool := RoutePool(c.in, name)
	if _, ok := c.out.Backends[pool]; ok {
		return lb.BackendID{Tenant: lb.TenantID(c.in.Namespace), Pool: pool}
	}
	if name != "" {
		c.degrade(field, clusterv1.ReasonInvalid, "there is no backend %q, so requests fail; add it to spec.backends", name)
	}
	return lb.BackendID{}
}

// addVirtualHost converts one entry of spec.virtualHosts, and adds a copy of it to the Route for each of its
// hostnames. An entry without hostnames serves all other names, which is not allowed on a LoadBalancer that
// other tenants share. An invalid block list makes the host refuse all requests.
func (c *routeConverter) addVirtualHost(field string, in *v1alpha1.VirtualHost) {
	host := lb.VirtualHost{
		Listener:    listenerID(in.Listener),
		Depth:       WildcardDepth(in.WildcardDepth),
		AliasOf:     AliasOf(in),
		Owner:       in.Owner,
		Certificate: in.Certificate,
		Inherited:   in.Inherited,
		Rejected:    in.Rejected,

		PathsAreExpressions:   in.PathsAreExpressions || slices.ContainsFunc(in.Rules, isRankedExpression),
		CertificateIsFallback: in.CertificateIsFallback,
	}
	if isPrintable(in.StrictTransportSecurity) {
		host.HSTS = in.StrictTransportSecurity
	}
	if len(in.CipherSuites) > 0 {
		host.TLS = c.convertTLSPolicy(field+".cipherSuites", &v1alpha1.TLSPolicy{CipherSuites: in.CipherSuites})
	}
	if c.shared && host.Depth != lb.OneLabel {
		c.degrade(field+".wildcardDepth", clusterv1.ReasonNotSupported,
			"wildcards match only one label because other clusters share the address; list the longer hostnames")
		host.Depth = lb.OneLabel
	}
	for _, share := range in.Passthrough {
		backend := c.backendRef(field+".passthrough", share.Backend)
		host.Passthrough = append(host.Passthrough, lb.Share{Backend: backend, Weight: int(share.Weight)})
	}
	for i := range in.Rules {
		if rule := c.rule(fmt.Sprintf("%s.rules[%d]", field, i), &in.Rules[i]); rule != nil {
			host.Rules = append(host.Rules, rule)
		}
	}

	block, err := convertBlock(in.Block, &c.expressions)
	if err != nil {
		c.hasInvalidBlock = true
		c.degrade(field+".block", clusterv1.ReasonInvalid, "all requests for the host are refused: %v", err)
		host.Rules = append(host.Rules, lb.DenyHost(lb.TenantID(c.in.Namespace), c.in.Name))
	}
	if block != nil {
		block.Route = c.in.Name
		host.Block = block
	}

	if len(in.Hostnames) == 0 && !c.shared {
		c.out.Hosts = append(c.out.Hosts, host)
		c.allowDefaultCertificate(host, in)
	}
	for _, name := range in.Hostnames {
		host.Name = name
		c.addNamedHost(field, host, in)
	}
}

// addNamedHost adds a host to the Route if its name is valid and the tenant may use it. If the tenant may not,
// only the refusals for its restricted rules are kept, in Unserved. Another hostname that repeats this host's
// rules must still refuse those requests.
func (c *routeConverter) addNamedHost(field string, host lb.VirtualHost, in *v1alpha1.VirtualHost) {
	if !isHostPattern(host.Name) {
		c.degrade(field, clusterv1.ReasonInvalid,
			"hostname %q is not served because it is not a DNS name in lower case; correct it", host.Name)
		return
	}
	if !c.checkDelegation(field, host.Name) {
		if denials := host.Denials(); len(denials.Rules) > 0 {
			c.out.Unserved = append(c.out.Unserved, denials)
		}
		return
	}
	c.out.Hosts = append(c.out.Hosts, host)
	c.allowDefaultCertificate(host, in)
	c.reserveForeignNames(host)
}

// rule converts a rule. An invalid rule is omitted or denies its requests. It never allows more than
// the valid rule would.
func (c *routeConverter) rule(field string, in *v1alpha1.RouteRule) *lb.Rule {
	tenant := lb.TenantID(c.in.Namespace)
	if in.DenyHost {
		return lb.DenyHost(tenant, c.in.Name)
	}
	rule, matchErr, actionErr := convertRule(in, func(subfield, name string) lb.BackendID {
		return c.backendRef(field+subfield, name)
	})
	if matchErr == nil {
		matchErr = checkExpressions(&rule.Match, &c.expressions)
	}
	if err := c.prepareBackends(rule); err != nil {
		rule = rule.Denied()
		actionErr = err
	}
	if in.ClientAuth {
		rule.ClientAuth = c.clientAuth
	}
	rule.LastResort = in.LastResort && in.Path == nil
	rule.Tenant = tenant
	rule.Route = c.in.Name
	if matchErr == nil {
		if actionErr != nil {
			c.degrade(field, clusterv1.ReasonInvalid, "requests for path %q are refused: %v", rule.Path, actionErr)
		}
		return rule
	}

	denial := rule.Unmatchable()
	if denial == nil {
		c.degrade(field, clusterv1.ReasonInvalid, "the rule for path %q is not served: %v", rule.Path, matchErr)
	} else {
		c.degrade(field, clusterv1.ReasonInvalid,
			"all requests for the host are refused because the rule for path %q restricts access and is invalid: %v", rule.Path, matchErr)
	}
	return denial
}

// WildcardDepth converts a field of the API, which defaults to OneLabel.
func WildcardDepth(depth v1alpha1.WildcardDepth) lb.WildcardDepth {
	if depth == v1alpha1.WildcardAnyLabels {
		return lb.AnyLabels
	}
	return lb.OneLabel
}

// AliasOf returns the hostname whose rules a virtual host repeats, or nil. "" stands for all unlisted hosts.
func AliasOf(host *v1alpha1.VirtualHost) *string {
	switch host.AliasOf {
	case "":
		return nil
	case v1alpha1.AliasOfUnlistedHosts:
		return new("")
	default:
		return new(host.AliasOf)
	}
}

func isHostPattern(name string) bool {
	return len(validation.IsDNS1123Subdomain(strings.TrimPrefix(name, "*."))) == 0
}

func usesTLS(p v1alpha1.BackendProtocol) bool {
	return p == v1alpha1.BackendHTTPS || p == v1alpha1.BackendHTTP2TLS
}
