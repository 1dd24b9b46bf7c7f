package routespec

// One edit, such as a new hostname for a Gateway's listener, can change many Routes, and the hub stores them one at
// a time. A request must not be open in between if it is restricted before and after the edit. This file divides
// the change of each Route into the steps that close requests and those that can open them. Writing all closing
// steps first is safe in any order, and so is writing the opening steps afterward.

import (
	"reflect"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/util/sets"
)

type stepKind int

const (
	// These steps close requests.
	addsRestriction stepKind = iota
	removesOpenRule
	addsListener
	// These steps can open requests.
	addsOpenRule
	removesRestriction
	removesListener
)

// step is the addition or removal of a listener, or of one rule for one hostname.
type step struct {
	kind stepKind
	host hostKey
	// match is the zero value for a listener, which overlaps with all others.
	match match
}

func listenerStep(kind stepKind, l v1alpha1.ListenerReference) step {
	return step{kind: kind, host: hostKey{hostScope{listener: l}, l.Hostname}}
}

// needs reports whether the opening step s is safe only after the closing one.
func (s step) needs(closing step) bool {
	if s.kind == addsOpenRule && closing.kind == removesOpenRule {
		return false
	}
	if s.host.scope.listener.Port != closing.host.scope.listener.Port {
		return false
	}

	// Rules compete only within a listener. A listener takes requests from the others, or leaves them to those.
	sameListener := s.host.scope.listener == closing.host.scope.listener
	movesRequests := s.kind == removesListener || closing.kind == addsListener
	if sameListener == movesRequests {
		return false
	}

	a, b := s.host.name, closing.host.name
	hostsOverlap := lb.HostCovers(a, lb.AnyLabels, b) || lb.HostCovers(b, lb.AnyLabels, a)
	return hostsOverlap && s.match.mayOverlap(closing.match)
}

// Transition is the change of a Route whose virtual hosts have listeners. It does not consider aliases.
type Transition struct {
	loadBalancer     string
	current, desired *v1alpha1.RouteSpec
	closing, opening []step
}

// NewTransition compares two versions of a Route. current is nil for a creation, and desired for a deletion.
func NewTransition(current, desired *v1alpha1.Route) *Transition {
	t := &Transition{current: &v1alpha1.RouteSpec{}, desired: &v1alpha1.RouteSpec{}}
	if current != nil {
		t.current = &current.Spec
		t.loadBalancer = current.Spec.LoadBalancer
	}
	if desired != nil {
		t.desired = &desired.Spec
		t.loadBalancer = desired.Spec.LoadBalancer
	}

	for _, l := range listenersOnlyIn(t.desired, t.current) {
		t.closing = append(t.closing, listenerStep(addsListener, l))
	}
	for _, l := range listenersOnlyIn(t.current, t.desired) {
		t.opening = append(t.opening, listenerStep(removesListener, l))
	}
	t.compareRules()
	return t
}

func listenersOnlyIn(spec, other *v1alpha1.RouteSpec) (listeners []v1alpha1.ListenerReference) {
	for _, l := range spec.Listeners {
		isSame := func(candidate v1alpha1.RouteListener) bool { return candidate.ListenerReference == l.ListenerReference }
		if !slices.ContainsFunc(other.Listeners, isSame) {
			listeners = append(listeners, l.ListenerReference)
		}
	}
	return listeners
}

// compareRules adds a step for each rule that appears or disappears, or that starts or stops to restrict access.
func (t *Transition) compareRules() {
	currentHosts, desiredHosts := indexHosts(t.current), indexHosts(t.desired)
	restricted := restrictionCache{}

	for key, host := range desiredHosts {
		for m, next := range host.rules {
			old := currentHosts[key].rules[m]
			switch {
			case old != nil && restricted.has(old) == restricted.has(next):
			case !restricted.has(next):
				t.opening = append(t.opening, step{addsOpenRule, key, m})
			case !currentHosts[key].isRefused(): // The fallback for a rejected write refuses the host instead.
				t.closing = append(t.closing, step{addsRestriction, key, m})
			}
		}
	}

	for key, host := range currentHosts {
		for m, old := range host.rules {
			next := desiredHosts[key].rules[m]
			switch {
			case next != nil && restricted.has(old) == restricted.has(next):
			case restricted.has(old):
				t.opening = append(t.opening, step{removesRestriction, key, m})
			case !host.isRefused():
				t.closing = append(t.closing, step{removesOpenRule, key, m})
			}
		}
	}
}

// restrictionCache holds the results of translate.Restricted, because several hostnames share their rules.
type restrictionCache map[*v1alpha1.RouteRule]bool

func (c restrictionCache) has(rule *v1alpha1.RouteRule) bool {
	restricted, known := c[rule]
	if !known {
		restricted = translate.Restricted(rule)
		c[rule] = restricted
	}
	return restricted
}

// Closes reports whether another Route may have to wait for t.
func (t *Transition) Closes() bool { return len(t.closing) > 0 }

// Opens reports whether t may have to wait for another Route.
func (t *Transition) Opens() bool { return len(t.opening) > 0 }

// WaitsFor reports whether t could open a request that the transition of another Route has yet to close.
func (t *Transition) WaitsFor(other *Transition) bool {
	if t == other || t.loadBalancer != other.loadBalancer {
		return false
	}
	return slices.ContainsFunc(t.opening, func(s step) bool { return slices.ContainsFunc(other.closing, s.needs) })
}

// Interim returns the spec to write while t waits: the desired one without the opening steps. It lacks the new open
// rules, keeps the removed listeners, and answers the requests of the removed restrictions with status 503.
func (t *Transition) Interim() *v1alpha1.RouteSpec {
	out := *t.desired
	if out.LoadBalancer == "" { // The Route is being deleted.
		out = v1alpha1.RouteSpec{ClassName: t.current.ClassName, LoadBalancer: t.loadBalancer, Precedence: t.current.Precedence}
	}

	opening := sets.New(t.opening...)
	out.Listeners = slices.Clone(out.Listeners)
	for _, l := range t.current.Listeners {
		if opening.Has(listenerStep(removesListener, l.ListenerReference)) {
			// Its certificates may no longer be allowed.
			out.Listeners = append(out.Listeners, v1alpha1.RouteListener{ListenerReference: l.ListenerReference})
		}
	}

	isLifted := func(key hostKey, m match) bool { return opening.Has(step{removesRestriction, key, m}) }
	isWritten := func(key hostKey, m match) bool { return !opening.Has(step{addsOpenRule, key, m}) }
	out.VirtualHosts = nil
	for _, host := range t.current.VirtualHosts {
		closed := v1alpha1.VirtualHost{Listener: host.Listener, Hostnames: host.Hostnames, WildcardDepth: host.WildcardDepth}
		for _, rule := range host.Rules {
			closed.Rules = append(closed.Rules, Closed(&rule))
		}
		out.VirtualHosts = append(out.VirtualHosts, selectRules(closed, isLifted)...)
	}
	for _, host := range t.desired.VirtualHosts {
		out.VirtualHosts = append(out.VirtualHosts, selectRules(host, isWritten)...)
	}
	return &out
}

// selectRules returns host with only the selected rules. It divides the hostnames among several virtual hosts if
// their rules differ, and omits those for which nothing is left.
func selectRules(host v1alpha1.VirtualHost, isSelected func(hostKey, match) bool) (hosts []v1alpha1.VirtualHost) {
	for _, name := range Hostnames(host) {
		part := host
		part.Hostnames = nil
		part.Rules = slices.DeleteFunc(slices.Clone(host.Rules), func(rule v1alpha1.RouteRule) bool {
			return !isSelected(hostKey{scopeOf(host), name}, matchOf(&rule))
		})
		if len(part.Rules) == 0 && len(part.Passthrough) == 0 {
			continue
		}

		i := slices.IndexFunc(hosts, func(other v1alpha1.VirtualHost) bool { return reflect.DeepEqual(other.Rules, part.Rules) })
		if i < 0 {
			i = len(hosts)
			hosts = append(hosts, part)
		}
		if name != "" {
			hosts[i].Hostnames = append(hosts[i].Hostnames, name)
		}
	}
	return hosts
}
