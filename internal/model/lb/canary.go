package lb

import "slices"

// A canary's Route also forwards some traffic to the backends of its main Route. The canary can have another
// owner, who must not see that traffic in metrics or logs. The main Route is derived from the host, because
// names chosen by a tenant could create any number of counters.

// pathKey is the same for a canary and its main rule.
type pathKey struct {
	pathType PathType
	path     string
	fallback bool
}

func pathKeyOf(r *Rule) pathKey {
	return pathKey{pathType: r.PathType, path: r.Path, fallback: r.Fallback}
}

// attributeToMainRoutes decides whose metrics and logs show the requests that a canary's Route forwards to the
// main backends. The canary can have another owner, who must not see them. Each rule with ToMain therefore
// moves to the Route that serves its path without canaries, or to no Route if there is none. It modifies the
// slice, which must be sorted, but not the rules.
func attributeToMainRoutes(rules []*Rule) {
	if !slices.ContainsFunc(rules, func(r *Rule) bool { return r.ToMain }) {
		return
	}

	mainRules := map[pathKey]*Rule{}
	for _, rule := range slices.Backward(rules) {
		if !rule.Canary && rule.isUnconditional() {
			mainRules[pathKeyOf(rule)] = rule
		}
	}
	for i, rule := range rules {
		if rule.ToMain {
			rules[i] = rule.attributedTo(mainRules[pathKeyOf(rule)])
		}
	}
}

// attributedTo returns a copy of the canary rule r whose requests count toward the metrics and logs of the
// Route of main, which can be nil. It does not copy the actions of main, because the tenant's budget covers
// only those of r.
func (r *Rule) attributedTo(main *Rule) *Rule {
	moved := *r
	moved.Route = ""
	moved.ErrorPages = nil
	if main == nil {
		return &moved
	}

	moved.Route = main.Route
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
