package lb

import "slices"

// addRules adds rules to a declared host. It keeps the last resort apart, so that no other host inherits it.
func (m *hostMerger) addRules(h *Host, rules []*Rule) {
	for _, rule := range rules {
		switch {
		case !rule.LastResort:
			h.Rules = append(h.Rules, rule)
		case m.lastResorts[h.Name] == nil:
			m.lastResorts[h.Name] = rule
		}
	}
}

// withLastResort completes the rules of the named host.
func (m *hostMerger) withLastResort(name string, rules []*Rule) []*Rule {
	rule := m.lastResorts[name]
	if rule == nil || slices.ContainsFunc(rules, (*Rule).MatchesAll) {
		return rules
	}
	return append(rules, rule)
}
