package lb

import "slices"

// A canary's Route also forwards some traffic to the backends of its main Route. The canary can have another
// owner, who must not see that traffic in metrics or logs. The main Route is derived from the host, because
// names chosen by a tenant could create any number of counters.

// pathKey is the same for a canary and its main rule.
type pathKey struct {
	pathType, writtenAs PathType
	path                string
	fallback            bool
}

func pathKeyOf(r *Rule) pathKey {
	key := pathKey{pathType: r.PathType, writtenAs: r.WrittenAs, path: r.Path, fallback: r.Fallback}
	if r.WrittenAs != "" {
		key.path = r.TieBreaker // The expression also depends on the rule's restrictions.
	}
	return key
}

// attachCanaries relates each canary to its main rule, which serves its path without canaries. It modifies the
// slice, which must be sorted, but not the rules.
//
// The two rules are in different Routes, so either can be outdated. A canary is omitted unless its main rule would
// serve the same requests, because it could otherwise open a path that is restricted both before and after an edit.
//
// Each rule with ToMain moves to the Route of its main rule. The canary can have another owner, who must not see
// those requests in metrics and logs.
func attachCanaries(rules []*Rule) []*Rule {
	if !slices.ContainsFunc(rules, func(r *Rule) bool { return r.Canary }) {
		return rules
	}

	mainRules := map[pathKey]*Rule{}
	for _, rule := range slices.Backward(rules) {
		if !rule.Canary && rule.isUnconditional() {
			mainRules[pathKeyOf(rule)] = rule
		}
	}

	kept := rules[:0]
	for _, rule := range rules {
		main := mainRules[pathKeyOf(rule)]
		switch {
		case !rule.Canary:
			kept = append(kept, rule)
		case main == nil || main.RefusesAll() || main.Restricted() && !rule.Restricted():
		case rule.ToMain:
			kept = append(kept, rule.attributedTo(main))
		default:
			kept = append(kept, rule)
		}
	}
	return kept
}

// attributedTo returns a copy of the canary rule r whose requests count toward the metrics and logs of the
// Route of main. It does not copy the actions of main, because the tenant's budget covers only those of r.
func (r *Rule) attributedTo(main *Rule) *Rule {
	moved := *r
	moved.Route = main.Route
	moved.ErrorPages = nil

	// A request that gets an error page counts toward the Route of the page's backend.
	if r.ErrorPages != nil && main.ErrorPages != nil {
		pages := *r.ErrorPages
		pages.Backend = main.ErrorPages.Backend
		moved.ErrorPages = &pages
	}
	return &moved
}

// addPassthrough sets the backends that receive the TLS connections of h undecrypted. The first Route that has
// such backends wins. A canary only repeats those of its main Route, so any other Route replaces it.
func (m *hostMerger) addPassthrough(h *Host, route string, v *VirtualHost) {
	if v.Passthrough == nil {
		return
	}

	fromCanary := slices.ContainsFunc(v.Rules, func(r *Rule) bool { return r.Canary })
	if h.Passthrough == nil || (m.canaryPassthrough[h.Name] && !fromCanary) {
		h.Passthrough = v.Passthrough
		h.PassthroughRoute = route
		m.canaryPassthrough[h.Name] = fromCanary
	}
}
