package budget

// The Routes of a host can change each other; see lb.HostVariant. This file decides which variant of each is
// served, so that a Route never loses its place in the budget because of another:
//
//   - A Route that turns the paths of a host into expressions pays for that in all Routes, or is rejected.
//   - Inherited hostnames and headers get only what the Routes themselves leave.
//   - A Route that is invalid or rejected only extends restrictions.

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// maxVariants limits the cached variants of one Route.
const maxVariants = 6

const inheritedPartsOmitted = "the aliases and headers that other Ingresses add to the same hosts do not apply, " +
	"because they exceed the cluster's budget; use fewer of them, " +
	"or ask the hub administrator to raise the Tenant's spec.quota.routeMemoryMiB"

// variant is one form in which a Route can be served.
type variant struct {
	route       *lb.Route
	measurement measurement
	// isDerived is true if other Routes have caused this form.
	isDerived bool
	// refusals is computed when it is first needed. It is nil for a variant that is itself a refusal.
	refusals func() []*variant
}

func newVariant(route *lb.Route, ports Ports) *variant {
	return &variant{route: route, measurement: newMeasurement(route, ports), refusals: lazyRefusals(route, ports)}
}

func newEntry(c Candidate) *entry {
	route := c.Route.Variant(func(*lb.VirtualHost) lb.HostVariant { return lb.HostVariant{} })
	return &entry{Candidate: c, alone: newVariant(route, c.Ports), result: Result{Route: route}}
}

// inheritance says which of the parts that other Routes have asked for a variant has.
type inheritance int

const (
	withoutInherited inheritance = iota
	withInheritedHosts
	// withAllInherited adds the headers.
	withAllInherited
)

// virtualHosts yields the hosts of r that can have variants.
func virtualHosts(r *lb.Route) iter.Seq[*lb.VirtualHost] {
	return func(yield func(*lb.VirtualHost) bool) {
		for _, hosts := range [][]lb.VirtualHost{r.Hosts, r.Unserved} {
			for i := range hosts {
				if !yield(&hosts[i]) {
					return
				}
			}
		}
	}
}

// styleKeys returns the hosts whose lb.PathStyle applies to v. An alias has that of its original too.
func styleKeys(r *lb.Route, v *lb.VirtualHost) []hostKey {
	if v.AliasOf == nil {
		return []hostKey{keyOf(r, v.Name)}
	}
	return []hostKey{keyOf(r, v.Name), keyOf(r, *v.AliasOf)}
}

// asksForExpressions is false for an inherited alias, which may not be served, and follows its original anyway.
func asksForExpressions(v *lb.VirtualHost) bool { return v.PathsAreExpressions && !v.Inherited }

// expressionHosts returns the hosts for which r asks for lb.ExpressionPaths.
func expressionHosts(r *lb.Route) (keys []hostKey) {
	for v := range virtualHosts(r) {
		if asksForExpressions(v) {
			keys = append(keys, styleKeys(r, v)...)
		}
	}
	return keys
}

// followedHosts returns the hosts on whose lb.PathStyle r depends.
func followedHosts(r *lb.Route) (keys []hostKey) {
	for v := range virtualHosts(r) {
		if v.FollowsPathStyle() {
			keys = append(keys, styleKeys(r, v)...)
		}
	}
	return keys
}

func hasInheritedParts(r *lb.Route) bool {
	for v := range virtualHosts(r) {
		if v.Inherited || v.HasInheritedHeaders() {
			return true
		}
	}
	return false
}

// sharedHosts counts, for each host, the Routes that can affect each other there. It lets Admission add and remove
// all other Routes without a new decision. The zero value is empty.
type sharedHosts struct {
	expressions, followed, inherited multiset[hostKey]
}

// count adds a Route if sign is 1, and removes it if sign is -1.
func (s *sharedHosts) count(r *lb.Route, sign int) {
	for _, key := range expressionHosts(r) {
		s.expressions.add(key, sign)
	}
	for _, key := range followedHosts(r) {
		s.followed.add(key, sign)
	}
	for v := range virtualHosts(r) {
		if v.Inherited {
			s.inherited.add(keyOf(r, v.Name), sign)
		}
	}
}

// involves reports whether the variant of r depends on another Route, or the reverse.
func (s *sharedHosts) involves(r *lb.Route) bool {
	if hasInheritedParts(r) {
		return true
	}
	for v := range virtualHosts(r) {
		if !s.inherited.isEmpty() && s.inherited.count(keyOf(r, v.Name)) > 0 {
			return true
		}
	}

	isFollowed := func(key hostKey) bool { return s.followed.count(key) > 0 }
	hasExpressions := func(key hostKey) bool { return s.expressions.count(key) > 0 }
	return slices.ContainsFunc(expressionHosts(r), isFollowed) || slices.ContainsFunc(followedHosts(r), hasExpressions)
}

// neighbors is the part of a decision that relates the Routes of a host.
type neighbors struct {
	// styles omits the hosts with lb.PlainPaths.
	styles map[hostKey]lb.PathStyle
	// followers holds the admitted Routes that depend on the style of each host.
	followers map[hostKey][]*entry
	// declared holds the hosts that a valid, admitted Route has asked for itself.
	declared map[declaration]bool
	// heirs holds the admitted Routes that have inherited parts.
	heirs []*entry
}

// declaration identifies a hostname together with the original that it repeats, which is zero if there is none.
type declaration struct{ host, original hostKey }

func declarationOf(r *lb.Route, v *lb.VirtualHost) declaration {
	d := declaration{host: keyOf(r, v.Name)}
	if v.AliasOf != nil {
		d.original = keyOf(r, *v.AliasOf)
	}
	return d
}

func newNeighbors() neighbors {
	return neighbors{styles: map[hostKey]lb.PathStyle{}, followers: map[hostKey][]*entry{}, declared: map[declaration]bool{}}
}

// record indexes a Route that has been admitted.
func (n *neighbors) record(e *entry) {
	for _, key := range followedHosts(e.Route) {
		n.followers[key] = append(n.followers[key], e)
	}
	for v := range virtualHosts(e.Route) {
		if !v.Inherited && !v.Rejected {
			n.declared[declarationOf(e.Route, v)] = true
		}
	}
	if hasInheritedParts(e.Route) {
		n.heirs = append(n.heirs, e)
	}
}

// switchToExpressions gives lb.ExpressionPaths to the hosts for which a valid Route asks for them. It returns the
// hosts that had another style, and the admitted Routes that change as a result.
func (n *neighbors) switchToExpressions(e *entry) (switched []hostKey, affected []*entry) {
	for v := range virtualHosts(e.Route) {
		if !asksForExpressions(v) || v.Rejected {
			continue
		}
		for _, key := range styleKeys(e.Route, v) {
			if n.styles[key] != lb.ExpressionPaths {
				n.styles[key] = lb.ExpressionPaths
				switched = append(switched, key)
				affected = append(affected, n.followers[key]...)
			}
		}
	}
	slices.SortFunc(affected, compareEntries)
	return switched, slices.Compact(affected)
}

// expectExpressions calls switchToExpressions for the trusted Routes, before any is admitted. It reports whether
// that changes a host.
func (n *neighbors) expectExpressions(all []*entry, trusted func(*entry) bool) bool {
	for _, e := range all {
		if trusted(e) {
			n.switchToExpressions(e)
		}
	}
	return len(n.styles) > 0
}

// restorePlainPaths undoes switchToExpressions.
func (n *neighbors) restorePlainPaths(switched []hostKey) {
	for _, key := range switched {
		delete(n.styles, key)
	}
}

// requestRestrictingExpressions gives lb.RestrictingExpressions to the hosts for which only invalid or rejected Routes
// ask for expressions. It must run after the last admission, and reports whether an admitted Route depends on one of
// those hosts. extendRestrictions then changes such Routes.
func (n *neighbors) requestRestrictingExpressions(all []*entry) (affectsAdmitted bool) {
	for _, e := range all {
		for _, key := range expressionHosts(e.Route) {
			if n.styles[key] == lb.PlainPaths {
				n.styles[key] = lb.RestrictingExpressions
				affectsAdmitted = affectsAdmitted || len(n.followers[key]) > 0
			}
		}
	}
	return affectsAdmitted
}

// choice returns the variant that each host of a Route has with the current styles.
func (n *neighbors) choice(r *lb.Route, inherits inheritance) func(*lb.VirtualHost) lb.HostVariant {
	return func(v *lb.VirtualHost) (chosen lb.HostVariant) {
		if len(n.styles) > 0 && v.FollowsPathStyle() {
			for _, key := range styleKeys(r, v) {
				chosen.Paths = max(chosen.Paths, n.styles[key])
			}
		}
		chosen.InheritsHost = inherits >= withInheritedHosts && v.Inherited && n.declared[declarationOf(r, v)]
		chosen.InheritsHeaders = inherits == withAllInherited && v.HasInheritedHeaders()
		return chosen
	}
}

// variantOf returns the form that a Route has with the current styles of its hosts.
func (n *neighbors) variantOf(e *entry, inherits inheritance) *variant {
	choose := n.choice(e.Route, inherits)

	var id strings.Builder
	for v := range virtualHosts(e.Route) {
		chosen := choose(v)
		if chosen != (lb.HostVariant{}) {
			fmt.Fprint(&id, v.Name, chosen)
		}
	}
	if id.Len() == 0 {
		return e.alone
	}

	if e.variants[id.String()] == nil {
		if e.variants == nil || len(e.variants) >= maxVariants {
			e.variants = map[string]*variant{}
		}
		derived := newVariant(e.Route.Variant(choose), e.Ports)
		derived.isDerived = true
		e.variants[id.String()] = derived
	}
	return e.variants[id.String()]
}

// place measures the form that a Route has with the current styles of its hosts.
func (d *decision) place(e *entry, inherits inheritance) placement {
	v := d.variantOf(e, inherits)
	return placement{entry: e, variant: v, inheritance: inherits, footprint: d.footprintOf(v)}
}

// update replaces an admitted Route with its current variant, and reports whether that fits within limit.
func (d *decision) update(e *entry, inherits inheritance, limit cost) bool {
	if served := d.served[e]; d.variantOf(e, inherits) == served.variant {
		served.inheritance = inherits
		d.served[e] = served
		return true
	}
	if d.wastedHosts > 2*maxWastedHosts {
		return false
	}
	return d.tryPlacements([]placement{d.place(e, inherits)}, limit).within(limit)
}

// addInherited gives the admitted Routes their inherited parts. It returns the Routes for which those do not fit.
func (d *decision) addInherited(parts inheritance, limit cost) (incomplete []*entry) {
	for _, e := range d.heirs {
		if !d.update(e, parts, limit) {
			incomplete = append(incomplete, e)
		}
	}
	return incomplete
}

// extendRestrictions applies lb.RestrictingExpressions to the admitted Routes, as far as limit allows. The others get
// lb.RankedPaths. If one of their paths only makes sense as an expression, its host is added to unprotected.
func (d *decision) extendRestrictions(limit cost, unprotected unprotectedHosts) {
	for _, e := range d.admitted {
		served := d.served[e]
		if d.update(e, served.inheritance, limit) {
			continue
		}

		choose := d.choice(e.Route, served.inheritance)
		served.variant = &variant{route: e.Route.Variant(func(v *lb.VirtualHost) lb.HostVariant {
			chosen := choose(v)
			if chosen.Paths == lb.RestrictingExpressions {
				chosen.Paths = lb.RankedPaths
			}
			return chosen
		})}
		d.served[e] = served

		if restrictsByExpression(e.Route) {
			unprotected.add(e.alone.refusals()[0], d.tracker)
		}
	}
}

// restrictsByExpression reports whether a restricted rule of r relies on another Route to become an expression.
func restrictsByExpression(r *lb.Route) bool {
	relies := func(rule *lb.Rule) bool {
		style := rule.Style
		return style != nil && !style.StaysLiteral && !style.OnlyExpressions && lb.HasOperators(style.Written) && mustBeReplaced(rule)
	}
	return slices.ContainsFunc(r.Hosts, func(v lb.VirtualHost) bool { return !v.Inherited && slices.ContainsFunc(v.Rules, relies) })
}

// Variants returns the form in which proxies serve each of a tenant's Routes, given which of them the budget has
// admitted. It measures and decides nothing. A rejected Route keeps only rules that refuse its restricted requests.
func Variants(admitted, rejected []*lb.Route) map[*lb.Route]*lb.Route {
	n := newNeighbors()
	var all []*entry
	for _, r := range slices.Concat(admitted, rejected) {
		all = append(all, newEntry(Candidate{Route: r}))
	}
	for _, e := range all[:len(admitted)] {
		n.record(e)
		n.switchToExpressions(e)
	}
	n.requestRestrictingExpressions(all)

	served := map[*lb.Route]*lb.Route{}
	for _, e := range all[:len(admitted)] {
		served[e.Route] = n.variantOf(e, withAllInherited).route
	}
	for _, e := range all[len(admitted):] {
		served[e.Route] = refuseRules(n.variantOf(e, withoutInherited).route)
	}
	return served
}
