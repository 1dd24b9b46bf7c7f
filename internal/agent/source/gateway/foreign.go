package gateway

// This file finds the restrictions of other implementations that nothing replaces. They affect only the status.

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// foreignInterval is the time between two lists of the foreign policies.
const foreignInterval = time.Minute

// pollForeignPolicies lists the foreign policies while the agent has Gateways. It uses no informers, which
// would wait for kinds that are missing or forbidden. After an error, a kind keeps its previous policies.
func (s *source) pollForeignPolicies(ctx context.Context) {
	byKind := map[string][]*foreignpolicy.Policy{}
	failing := sets.New[string]()
	for {
		interval := discoveryInterval
		if s.hasGateways.Load() {
			interval = foreignInterval
			s.refreshForeignPolicies(ctx, byKind, failing)
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// refreshForeignPolicies lists the policies of other Gateway API implementations, and requests a new model if they
// have changed. Fairlead does not enforce these policies, but warns on their targets. byKind keeps each kind's last
// successful list, and failing holds the kinds whose error has already been logged.
func (s *source) refreshForeignPolicies(ctx context.Context, byKind map[string][]*foreignpolicy.Policy, failing sets.Set[string]) {
	var all []*foreignpolicy.Policy
	for _, kind := range foreignpolicy.Kinds() {
		if kind.Referenced {
			continue
		}

		name := kind.GroupKind().String()
		policies, err := s.listForeignPolicies(ctx, kind)
		if err == nil {
			byKind[name] = policies
			failing.Delete(name)
		} else if !failing.Has(name) && ctx.Err() == nil {
			s.Log.Warn("failed to list the policies of another implementation; their targets get no warning", "kind", name, "err", err)
			failing.Insert(name)
		}
		all = append(all, byKind[name]...)
	}

	previous := ptr.Deref(s.foreignPolicies.Swap(&all), nil)
	if !reflect.DeepEqual(previous, all) {
		s.requestRebuild()
	}
}

// listForeignPolicies lists one kind of policy of another Gateway API implementation, such as Envoy Gateway's
// SecurityPolicy. Fairlead does not enforce these, and reads them only to warn on their targets. A kind whose
// CRD is missing has no policies.
func (s *source) listForeignPolicies(ctx context.Context, kind foreignpolicy.Kind) (policies []*foreignpolicy.Policy, err error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()

	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	if err := s.TenantLive.List(ctx, list); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	for i := range list.Items {
		if p := foreignpolicy.Parse(&list.Items[i]); len(p.Targets) > 0 {
			policies = append(policies, p)
		}
	}
	return policies, nil
}

// scope is the traffic of a listener, or of one rule on it.
type scope struct {
	listener *listener
	// route is nil for a whole listener.
	route *route
	// policies holds the valid RoutePolicies that apply.
	policies      []*routePolicy
	hasAuthFilter bool
}

// replaces reports whether Fairlead's own settings give the traffic in s the protection that setting, from another
// implementation's policy, was meant to provide. If not, the user gets a warning. For example, a RoutePolicy with
// basicAuth replaces a foreign password check. It compares source ranges, but neither users nor limits.
func (s scope) replaces(setting foreignpolicy.Setting) bool {
	g := s.listener.parent.gateway
	rule := v1alpha1.RouteRule{SourceRanges: g.loadBalancer.SourceRanges}
	for _, p := range s.policies {
		rule.DeniedSourceRanges = sortedUnion(rule.DeniedSourceRanges, p.settings.DeniedSourceRanges)
		allowRanges(&rule, p.settings.SourceRanges)
	}

	// No implementation applies the settings for requests to these listeners.
	hasNoRequests := s.listener.isLayer4() || s.listener.Protocol == gwv1.TLSProtocolType
	requestsHave := func(has func(*routePolicy) bool) bool { return hasNoRequests || slices.ContainsFunc(s.policies, has) }

	switch setting.Needs {
	case foreignpolicy.AllowedRanges:
		if len(setting.Ranges) == 0 { // The manifests may have variables.
			return routespec.ExcludesSources(rule.SourceRanges)
		}
		return len(rule.SourceRanges) > 0 && allWithin(rule.SourceRanges, setting.Ranges)
	case foreignpolicy.DeniedRanges:
		return len(rule.DeniedSourceRanges) > 0 && allWithin(setting.Ranges, rule.DeniedSourceRanges)
	case foreignpolicy.BasicAuth:
		return requestsHave(func(p *routePolicy) bool { return p.Spec.BasicAuth != nil && !p.exempts(s.route) })
	case foreignpolicy.ExternalAuth:
		return s.hasAuthFilter || requestsHave(func(p *routePolicy) bool { return p.Spec.ExternalAuth != nil && !p.exempts(s.route) })
	case foreignpolicy.ClientLimits:
		return requestsHave(func(p *routePolicy) bool { return p.Spec.ClientLimits != nil })
	case foreignpolicy.BodyLimit:
		return requestsHave(func(p *routePolicy) bool { return p.Spec.MaxBodyBytes > 0 })
	case foreignpolicy.ClientCertificates:
		declared := s.listener.declared
		return len(declared.Certificates) == 0 || declared.ClientCABundle != "" && !declared.AllowUnverifiedClients
	case foreignpolicy.InternalAddress:
		return g.classRequest != nil && g.classRequest.InternalBy() != ""
	}
	return false
}

func allWithin(inner, outer []string) bool { return len(rangesWithin(inner, outer)) == len(inner) }

// scopes returns the traffic that a policy covers if it targets p with the given sectionName: one scope for each
// matching listener. For wholeTarget, a Gateway includes the listeners of its ListenerSets.
func (p *parent) scopes(section string) (scopes []scope) {
	for _, owner := range p.gateway.allParents() {
		if owner != p && (p.kind != kindGateway || section != wholeTarget) {
			continue
		}
		for _, l := range owner.listeners {
			if section == wholeTarget || section == string(l.Name) {
				scopes = append(scopes, scope{listener: l, policies: l.policies})
			}
		}
	}
	return scopes
}

// scopes returns the traffic that a policy covers if it targets the route with the given sectionName: one scope for
// each matching rule on each listener. wholeTarget matches all rules.
func (b *binding) scopes(section string) (scopes []scope) {
	if len(b.route.rules) == 0 {
		return b.ruleScopes(gwv1.HTTPRouteRule{})
	}
	for _, rule := range b.route.rules {
		if section == wholeTarget || section == ruleName(rule) {
			scopes = append(scopes, b.ruleScopes(rule)...)
		}
	}
	return scopes
}

// ruleScopes returns a scope for rule on each listener that accepts the route, with the RoutePolicies that protect it
// there. If there is no such listener, it uses a placeholder, so that the route's own policies are still checked.
func (b *binding) ruleScopes(rule gwv1.HTTPRouteRule) (scopes []scope) {
	own, _ := b.policies.forSection(ruleName(rule)) // An invalid policy replaces nothing.
	hasFilter := slices.ContainsFunc(rule.Filters, func(f gwv1.HTTPRouteFilter) bool { return f.ExternalAuth != nil })

	listeners := b.listeners()
	if len(listeners) == 0 {
		listeners = []*listener{{parent: b.gateway.parent}}
	}
	for _, l := range listeners {
		scopes = append(scopes, scope{listener: l, route: b.route, policies: slices.Concat(own, l.policies), hasAuthFilter: hasFilter})
	}
	return scopes
}

// foreignUse is a foreign policy, and the traffic of one object that it applies to.
type foreignUse struct {
	policy *foreignpolicy.Policy
	scopes []scope
}

// foreignUses returns the policies of other implementations that apply to one Gateway, ListenerSet or route. scopesOf
// returns the part of that object's traffic which a policy's target selects.
func (m *model) foreignUses(scopesOf func(foreignpolicy.Target) []scope) (uses []foreignUse) {
	for _, p := range m.foreignPolicies {
		var scopes []scope
		for _, t := range p.Targets {
			scopes = append(scopes, scopesOf(t)...)
		}
		if len(scopes) > 0 {
			uses = append(uses, foreignUse{p, scopes})
		}
	}
	return uses
}

func (p *parent) targetedScopes(t foreignpolicy.Target) []scope {
	class := &metav1.ObjectMeta{Name: string(p.gateway.spec.GatewayClassName)}
	if t.Selects(p.kind, p) || p.kind == kindGateway && t.Selects(kindClass, class) {
		return p.scopes(t.Section)
	}
	return nil
}

// targetedScopes returns the route's traffic that t, the target of another implementation's policy, selects. A target
// that is one of the route's backend Services counts for all rules.
func (b *binding) targetedScopes(t foreignpolicy.Target) []scope {
	if t.Selects(b.route.kind, b.route) {
		return b.scopes(t.Section)
	}
	if t.Kind != kindService {
		return nil
	}
	for _, used := range b.backends {
		if t.Selects(kindService, used.port.service) {
			return b.scopes(wholeTarget)
		}
	}
	return nil
}

// lostProtections returns a warning for each access restriction in another implementation's policies that some of the
// targeted traffic lacks in Fairlead, because no equivalent setting replaces it.
func lostProtections(uses ...foreignUse) (problems []*diagnostic.Problem) {
	for _, use := range uses {
		for _, setting := range use.policy.Settings {
			lacks := func(s scope) bool { return !s.replaces(setting) }
			if setting.Needs != foreignpolicy.None && slices.ContainsFunc(use.scopes, lacks) {
				problems = append(problems, problemf(feedback.ReasonProtectionIgnored,
					"Fairlead ignores %s of %s, which %s", setting.Field, use.policy.ID, describeLoss(setting)))
			}
		}
	}
	return problems
}

// replaceUnknown completes a sentence about a setting whose effect Fairlead does not know.
const replaceUnknown = "may restrict access; first replace any protection with a RoutePolicy " +
	"(externalAuth, basicAuth or allowedSourceRanges)"

func describeLoss(setting foreignpolicy.Setting) string {
	switch {
	case setting.Needs == foreignpolicy.Unknown:
		return replaceUnknown
	case len(setting.Ranges) > 0:
		return fmt.Sprintf("restricts access; set %s to %s", setting.Needs, diagnostic.List(setting.Ranges, maxListedSettings))
	}
	return fmt.Sprintf("restricts access; set %s", setting.Needs)
}
