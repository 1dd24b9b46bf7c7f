package gatewaygraph

// This file attaches RoutePolicies to their targets. http_policy.go converts and applies their settings.

import (
	"errors"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// wholeTarget is the section of a target without a sectionName.
const wholeTarget = ""

// RoutePolicy is a RoutePolicy with its converted settings, and the results for its status.
type RoutePolicy struct {
	*policyv1.RoutePolicy
	// settings holds the fields that the policy adds to a rule. It is incomplete if invalid is set.
	settings v1alpha1.RouteRule
	invalid  error

	// ServedTargets holds the targets that one of Fairlead's Gateways serves.
	ServedTargets sets.Set[ObjectRef]
	PolicyReports
}

// restrictsClients reports whether p decides which clients get access, or may do so with an unknown field.
func (p *RoutePolicy) restrictsClients() bool {
	return len(p.Spec.AllowedSourceRanges) > 0 || len(p.Spec.DeniedSourceRanges) > 0 || p.Spec.BasicAuth != nil || p.Spec.ExternalAuth != nil ||
		checkPolicyKnown(p.RoutePolicy) != nil
}

// restricts reports whether p refuses any requests.
func (p *RoutePolicy) restricts() bool {
	return p.restrictsClients() || p.Spec.ClientLimits != nil || p.Spec.MaxBodyBytes > 0
}

// exempts reports whether the authentication of p does not apply to r, which may be nil.
func (p *RoutePolicy) exempts(r *Route) bool {
	if r == nil {
		return false
	}
	return slices.Contains(p.Spec.NoAuthRoutes, policyv1.RouteReference{Kind: r.Kind, Namespace: r.GetNamespace(), Name: r.GetName()})
}

// TargetOf returns the object that an entry of spec.targetRefs names.
func (p *RoutePolicy) TargetOf(ref policyv1.TargetReference) ObjectRef {
	return ObjectRef{ref.Kind, types.NamespacedName{Namespace: p.Namespace, Name: ref.Name}}
}

// addRoutePolicy adds a RoutePolicy, Fairlead's object for restrictions, limits and other settings of Gateways
// and routes, and indexes it by its targets. An invalid policy is indexed too, so that its targets are not
// served as if they had no restrictions.
func (gr *Graph) addRoutePolicy(o *policyv1.RoutePolicy) {
	p := &RoutePolicy{RoutePolicy: o, ServedTargets: sets.New[ObjectRef](), PolicyReports: gr.newPolicyReports(KindRoutePolicy, o)}
	p.invalid = gr.convertRoutePolicy(p)

	gr.RoutePolicies[p.ref] = p
	for _, ref := range o.Spec.TargetRefs {
		target := p.TargetOf(ref)
		if !slices.Contains(gr.targetPolicies[target], p) {
			gr.targetPolicies[target] = append(gr.targetPolicies[target], p)
		}
	}
}

// convertBasicAuth converts the basicAuth of a RoutePolicy. Proxies cannot read the tenant's Secrets, so it
// plans a copy of the password file as a RouteCertificate in the hub, and makes p.settings refer to that copy.
func (gr *Graph) convertBasicAuth(p *RoutePolicy) error {
	auth := p.Spec.BasicAuth
	if auth == nil {
		return nil
	}

	key := types.NamespacedName{Namespace: p.Namespace, Name: auth.SecretName}
	name := hubname.Unique("passwords", OriginSecret, key.String())
	var version string
	err := gr.copySecret(key, func(secret *v1.Secret) (*v1alpha1.RouteCertificate, error) {
		if secret == nil {
			return nil, errors.New("does not exist; create it, or correct spec.basicAuth.secretName")
		}
		version = secretcopy.PasswordsVersion(gr.Input.Cluster, secret)
		return secretcopy.Passwords(gr.Input.Cluster, name, hubname.OriginFor(OriginSecret, key), secret, false)
	})
	if err != nil {
		return fmt.Errorf("the Secret %s %w", key, err)
	}
	p.settings.BasicAuth = &v1alpha1.BasicAuth{Realm: auth.Realm, Credentials: name, CredentialsVersion: version}
	return nil
}

// attachedPolicies holds the RoutePolicies that apply to a Gateway or route.
type attachedPolicies struct {
	// bySection holds the oldest policy for each listener or rule, and for wholeTarget.
	bySection map[string]*RoutePolicy
	// misdirected is set if a restriction names a section that does not exist. It closes all sections,
	// because it may be meant for any of them.
	misdirected error
	// overruled closes the sections in which an older policy displaces one that restricts clients.
	overruled map[string]error
}

// attachPolicies finds the RoutePolicies that target route r on Gateway g, or g itself if r is nil. sections
// holds the names of the target's rules or listeners, which a policy can select with sectionName. It also
// records the results for the policies' status, and that the hub needs their password files.
func (gr *Graph) attachPolicies(g *Gateway, r *Route, sections []string) attachedPolicies {
	target := ObjectRef{KindGateway, keyOf(g)}
	if r != nil {
		target = r.Ref()
	}

	attached := attachedPolicies{bySection: map[string]*RoutePolicy{}, overruled: map[string]error{}}
	for _, p := range gr.targetPolicies[target] {
		p.ServedTargets.Insert(target)
		r.onRemoval(func() { p.ServedTargets.Delete(target) })
		for _, ref := range p.Spec.TargetRefs {
			if p.TargetOf(ref) == target {
				p.report(g, r, attached.add(p, ref, sections))
			}
		}
	}

	for _, p := range attached.bySection {
		if p.invalid == nil && p.settings.BasicAuth != nil {
			gr.useCertificate(r, p.settings.BasicAuth.Credentials)
		}
	}
	return attached
}

// add attaches p to the listener or rule (section) that ref names, or to the whole target. It returns the
// problem for the status of p if its settings do not apply. If p names an unknown section or loses against an
// older policy, and a restriction would be lost, it also records that the affected traffic must be refused.
func (a *attachedPolicies) add(p *RoutePolicy, ref policyv1.TargetReference, sections []string) *diagnostic.Problem {
	consequence := ""
	if p.restricts() {
		consequence = "the target refuses all traffic because "
	}

	if ref.SectionName != wholeTarget && !slices.Contains(sections, ref.SectionName) {
		cause := fmt.Sprintf("%s %s has no section named %s; correct sectionName", ref.Kind, ref.Name, ref.SectionName)
		if p.restricts() {
			a.misdirected = firstError(a.misdirected, fmt.Errorf("the RoutePolicy %s is invalid: %s", keyOf(p), cause))
		}
		return diagnostic.Problemf(gwv1.PolicyReasonTargetNotFound, "%s%s", consequence, cause)
	}
	if older := a.bySection[ref.SectionName]; older != nil && older != p {
		if p.restrictsClients() {
			cause := fmt.Errorf("the RoutePolicies %s and %s have the same target; merge the two", keyOf(older), keyOf(p))
			a.overruled[ref.SectionName] = firstError(a.overruled[ref.SectionName], cause)
			return diagnostic.Problemf(gwv1.PolicyReasonConflicted, "%s%v", consequence, cause)
		}
		return diagnostic.Problemf(gwv1.PolicyReasonConflicted,
			"the older RoutePolicy %s also targets %s %s, and only its settings apply; merge the two", older.Name, ref.Kind, ref.Name)
	}

	a.bySection[ref.SectionName] = p
	if p.invalid != nil {
		return diagnostic.Problemf(gwv1.PolicyReasonInvalid, "%s%v", consequence, p.invalid)
	}
	return nil
}

// forSection returns the valid policies of a listener or rule, the most specific first. It returns an
// error if the section must refuse its traffic. A section without a name has the policy of the whole target.
func (a attachedPolicies) forSection(name string) (policies []*RoutePolicy, err error) {
	if err := firstError(a.misdirected, a.overruled[name], a.overruled[wholeTarget]); err != nil {
		return nil, err
	}
	for _, section := range []string{name, wholeTarget} {
		p := a.bySection[section]
		if p == nil || slices.Contains(policies, p) {
			continue
		}
		if p.invalid == nil {
			policies = append(policies, p)
		} else if p.restricts() {
			return nil, fmt.Errorf("the RoutePolicy %s is invalid: %w", keyOf(p), p.invalid)
		}
	}
	return policies, nil
}

// attachGatewayPolicies gives the listeners of g and its ListenerSets their policies.
func (gr *Graph) attachGatewayPolicies(g *Gateway) {
	var names []string
	for _, l := range g.spec.Listeners {
		names = append(names, string(l.Name))
	}
	attached := gr.attachPolicies(g, nil, names)

	for _, p := range g.AllParents() {
		for _, l := range p.Listeners {
			section := wholeTarget
			if p.Kind == KindGateway {
				section = string(l.Name)
			}
			l.usePolicies(attached, section)
		}
	}
}

// usePolicies gives listener l the RoutePolicies of its Gateway that apply to section, which is its name or
// wholeTarget. If a restriction cannot be enforced, because its policy is invalid or l does not serve HTTP, it
// makes l refuse all traffic instead of serving it unprotected.
func (l *Listener) usePolicies(attached attachedPolicies, section string) {
	policies, err := attached.forSection(section)
	if err != nil {
		l.Closed = diagnostic.Problemf(gwv1.PolicyReasonInvalid, "listener %s refuses all traffic because %v", l.Name, err)
		return
	}
	if l.Protocol == gwv1.HTTPProtocolType || l.Protocol == gwv1.HTTPSProtocolType {
		l.policies = policies
		return
	}

	g := l.Parent.Gateway
	for _, p := range policies {
		if p.restrictsClients() {
			l.Closed = diagnostic.Problemf(gwv1.PolicyReasonInvalid, "listener %s refuses all traffic because RoutePolicy %s "+
				"can restrict only HTTP and HTTPS listeners; select those with sectionName", l.Name, keyOf(p))
			p.report(g, nil, l.Closed)
		} else if section != wholeTarget && attached.bySection[section] == p {
			p.report(g, nil, diagnostic.Problemf(gwv1.PolicyReasonInvalid, "listener %s is neither HTTP nor HTTPS; correct sectionName", l.Name))
		}
	}
}

// attachRoutePolicies finds the policies of the route itself.
func (b *Binding) attachRoutePolicies() {
	var names []string
	for _, rule := range b.Route.rules {
		names = append(names, ruleName(rule))
	}
	b.policies = b.graph.attachPolicies(b.Gateway, b.Route, names)
}

func ruleName(rule gwv1.HTTPRouteRule) string { return string(ptr.Deref(rule.Name, "")) }
