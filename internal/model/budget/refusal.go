package budget

// A rejected Route cannot simply be omitted: other Routes would serve the requests that it restricts.
// Refusing those requests needs configuration too, so there are three steps. Each refuses more and
// needs less, and the last needs nothing.

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/model/lb"
)

// mustBeReplaced reports whether omitting a rule could expose its requests.
func mustBeReplaced(rule *lb.Rule) bool { return !rule.Canary && rule.Restricted() }

// lazyRefusals returns a function that returns the replacements for a rejected Route (refusals), the most precise
// first. There are none if the Route restricts nothing.
func lazyRefusals(route *lb.Route, ports Ports) func() []*variant {
	return sync.OnceValue(func() []*variant {
		byRule := refuseRules(route)
		if len(byRule.Hosts)+len(byRule.Unserved) == 0 {
			return nil
		}

		byHost := *byRule
		byHost.Hosts = slices.Clone(byRule.Hosts)
		for i := range byHost.Hosts {
			refuseHost(&byHost.Hosts[i])
		}
		byHost.Unserved = slices.Clone(byRule.Unserved)
		for i := range byHost.Unserved {
			refuseHost(&byHost.Unserved[i])
		}
		// Without the tenant's paths, the analysis is always affordable.
		hosts := newMeasurement(&byHost, ports)
		hosts.worstCase = hosts.analyzed
		return []*variant{{route: byRule, measurement: newMeasurement(byRule, ports)}, {route: &byHost, measurement: hosts}}
	})
}

// refuseRules returns a Route that only refuses the requests of the restricted rules of route. It replaces a Route
// that exceeds the budget. Dropping that Route would let less specific rules serve its protected paths to everyone.
func refuseRules(route *lb.Route) *lb.Route {
	out := *route
	out.Listeners = nil
	out.Backends = nil
	out.Hosts = nil
	out.Unlisted = nil

	// The hostnames of a virtual host share their rules, and so do their denials.
	denials := map[*lb.Rule]*lb.Rule{}
	for _, host := range route.Hosts {
		var rules []*lb.Rule
		for _, rule := range host.Rules {
			if !mustBeReplaced(rule) {
				continue
			}
			if denials[rule] == nil {
				denials[rule] = rule.Denied()
			}
			rules = append(rules, denials[rule])
		}

		if len(rules) > 0 {
			host.Rules = rules
			host.Passthrough = nil
			host.AliasOf = nil
			out.Hosts = append(out.Hosts, host)
		}
	}
	return &out
}

// refuseHost replaces the rules of a host, which must have some.
func refuseHost(host *lb.VirtualHost) {
	host.Rules = []*lb.Rule{lb.DenyHost(host.Rules[0].Tenant, host.Rules[0].Route)}
}

// failClosed sets the results if not everything is valid and fits. It keeps the admitted Routes from serving what
// the rejected ones restrict. The replacements can exceed the limit by a quarter, so that they also fit if the
// admitted Routes have used it up. incomplete holds the admitted Routes that lack their inherited parts.
func (d *decision) failClosed(incomplete []*entry, limit cost) {
	limit = limit.plus(cost{limit.bytes / 4, limit.time / 4})
	unprotected := unprotectedHosts{
		names:    map[hostKey]string{},
		patterns: map[hostKey]string{},
		owners:   ownersOf(slices.Concat(d.admitted, d.rejected)),
	}
	for _, e := range d.rejected {
		refusals := d.variantOf(e, withoutInherited).refusals()
		if len(refusals) == 0 {
			continue
		}

		result := d.results[e]
		result.Route = d.firstThatFits(refusals, limit)
		d.results[e] = result
		if result.Route == nil {
			unprotected.add(refusals[0], d.tracker)
		}
	}

	d.extendRestrictions(limit, unprotected)
	d.serveAdmitted()
	for _, e := range incomplete {
		d.results[e] = Result{Route: d.served[e].route, Warning: inheritedPartsOmitted}
	}

	if len(unprotected.names) == 0 {
		return
	}
	for _, e := range d.admitted {
		d.results[e] = unprotected.refuseIn(d.results[e])
	}
}

// firstThatFits charges the budget for the first of the refusals that fits within limit, and returns its Route.
// Refusals are the possible replacements for a Route that exceeds the budget. It returns nil if none fits, or if
// failed attempts have already cost too much work.
func (d *decision) firstThatFits(refusals []*variant, limit cost) *lb.Route {
	for _, r := range refusals {
		if d.wastedHosts > 2*maxWastedHosts {
			return nil
		}
		result := d.tracker.tryAdd(d.footprintOf(r), limit)
		if result.within(limit) {
			return r.route
		}
		d.wastedHosts += result.affected
	}
	return nil
}

// unprotectedHosts holds the restricted hosts for which no replacement fits, with the name of their Route.
type unprotectedHosts struct {
	names map[hostKey]string
	// patterns holds the names that cover one of names, and that are in use.
	patterns map[hostKey]string
	// owners limits the effect to the hosts with the same lb.VirtualHost.Owner. The others neither inherit the
	// restrictions of an unprotected host, nor lead to its backends.
	owners map[hostKey]string
}

// ownersOf returns the first lb.VirtualHost.Owner of each host. A host inherits rules only from hosts with the
// same owner, so a rejected Route's restrictions need not close the hosts of other owners.
func ownersOf(entries []*entry) map[hostKey]string {
	owners := map[hostKey]string{}
	for _, e := range entries {
		for _, host := range slices.Concat(e.Route.Hosts, e.Route.Unserved) {
			key := keyOf(e.Route, host.Name)
			owners[key] = cmp.Or(owners[key], host.Owner)
		}
	}
	return owners
}

// add records the restricted hosts of a rejected Route for which no replacement fits the budget.
// Their requests could fall through to a wildcard or catch-all host, so add also records each such
// pattern that is in use and has the same owner. refuseIn then makes the admitted Routes refuse all
// requests for those hosts and patterns.
func (u unprotectedHosts) add(r *variant, tr *tracker) {
	for key := range r.measurement.worstCase().hosts {
		u.names[key] = r.route.Name
		for ancestor := range key.lineage() {
			inUse := tr.rules[ancestor].plus(tr.unlisted[ancestor]) != (load{}) || !tr.aliases[ancestor].isEmpty()
			if inUse && u.owners[ancestor] == u.owners[key] {
				u.patterns[ancestor] = r.route.Name
			}
		}
	}
}

// overlap returns the name of a Route with an unprotected host that shares requests with key, or "". A host is
// unprotected if its Route exceeds the budget, and not even the rules that refuse its restricted requests fit.
// The host key must then refuse all requests, or it would serve those to everyone.
func (u unprotectedHosts) overlap(key hostKey, owner string, listener lb.ListenerID) string {
	for ancestor := range key.lineage() {
		// Other hosts inherit the rules without a hostname only on a listener.
		canBeInherited := ancestor.domain != "" || listener != lb.ListenerID{}
		applies := ancestor == key || canBeInherited && u.owners[ancestor] == owner
		if route := u.names[ancestor]; route != "" && applies {
			return route
		}
	}
	return u.patterns[key]
}

// refuseIn completes the result for an admitted Route. Its hosts refuse all requests if they could get those of
// an unprotected host: a restricted host of a rejected Route, for which not even refusing rules fit in the
// budget.
func (u unprotectedHosts) refuseIn(result Result) Result {
	route := result.Route
	out := *route
	out.Hosts = slices.Clone(route.Hosts)
	result.Route = &out
	for i := range out.Hosts {
		host := &out.Hosts[i]
		key := keyOf(route, host.Name)
		cause := u.overlap(key, u.owners[key], host.Listener)
		if cause == "" && host.AliasOf != nil {
			original := keyOf(route, *host.AliasOf)
			cause = u.overlap(original, cmp.Or(u.owners[original], u.owners[key]), host.Listener)
		}
		if cause == "" || len(host.Rules) == 0 {
			continue
		}

		refuseHost(host)
		result.Warning = fmt.Sprintf("all requests for %s are refused because the hub's Route %s restricts some of them "+
			"and exceeds the cluster's budget; delete or correct the Ingress or route that it stands for", key, cause)
	}
	return result
}
