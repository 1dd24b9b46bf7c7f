package lb

import "slices"

// lastResort returns r.LastResort, or nil if r has lost its backends because it is refused.
func (r *Route) lastResort() *Rule {
	if len(r.Backends) == 0 {
		return nil
	}
	return r.LastResort
}

// addLastResorts gives each host the first last resort among its Routes. It must run after addVirtualHost.
func (m *hostMerger) addLastResorts(routes []Attachment) {
	m.lastResorts = map[string]*Rule{}
	if len(m.listeners) > 0 {
		return
	}

	for _, a := range routes {
		rule := a.Route.lastResort()
		if rule == nil {
			continue
		}
		for _, v := range a.Route.Hosts {
			m.offerLastResort(a.Tenant, v.Name, rule)
			if a.Route.LastResortForUnlisted {
				m.offerUnlistedHost(a.Tenant, v, *rule)
			}
		}
	}
}

func (m *hostMerger) offerLastResort(tenant TenantID, name string, rule *Rule) {
	if h := m.declared[name]; h != nil && h.Tenant == tenant && m.lastResorts[name] == nil {
		m.lastResorts[name] = rule
	}
}

// offerUnlistedHost declares the host for unlisted names, with the settings that v has from its class.
func (m *hostMerger) offerUnlistedHost(tenant TenantID, v VirtualHost, rule Rule) {
	v.Name = ""
	v.Owner = ""
	v.HSTS = ""
	v.Rules = nil
	v.Passthrough = nil
	if !v.CertificateIsFallback {
		v.Certificate = ""
	}
	m.addVirtualHost(tenant, "", &v)

	rule.Route = "" // The owner of the Route must not see the requests for other names.
	m.offerLastResort(tenant, "", &rule)
}

// withLastResort completes the rules of the named host.
func (m *hostMerger) withLastResort(name string, rules []*Rule) []*Rule {
	rule := m.lastResorts[name]
	if rule == nil || slices.ContainsFunc(rules, (*Rule).MatchesAll) {
		return rules
	}
	return append(rules, rule)
}
