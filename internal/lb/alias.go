package lb

// An alias, such as the generated hostname of an Ingress, repeats the rules that one Route has for another
// host, its original. There, other Routes can restrict a part of those requests, such as /admin. The
// alias refuses that part, so that it is no way around them.

import "slices"

// tenantHost identifies a hostname of one tenant.
type tenantHost struct {
	tenant TenantID
	name   string
}

// aliasIndex relates aliases and their originals.
type aliasIndex struct {
	originals map[tenantHost]string
	aliases   map[tenantHost][]string
}

// indexAliases needs routes in the order of precedence. The first Route sets the original of an alias.
func indexAliases(routes []Attachment) aliasIndex {
	index := aliasIndex{originals: map[tenantHost]string{}, aliases: map[tenantHost][]string{}}
	for _, a := range routes {
		for _, v := range a.Route.Hosts {
			alias := tenantHost{a.Tenant, v.Name}
			_, known := index.originals[alias]
			if v.AliasOf == nil || known {
				continue
			}
			original := tenantHost{a.Tenant, *v.AliasOf}
			index.originals[alias] = original.name
			index.aliases[original] = append(index.aliases[original], alias.name)
		}
	}
	return index
}

// restrictAliases adds the denials for the rules of v to its aliases. It skips those for which the Route
// has its own rules. Like addVirtualHost, it must be called in the order of precedence.
func (m *hostMerger) restrictAliases(a Attachment, v *VirtualHost) {
	aliases := m.index.aliases[tenantHost{a.Tenant, v.Name}]
	if len(aliases) == 0 {
		return
	}
	denials := denyRestricted(v.Rules)
	if len(denials) == 0 {
		return
	}
	for _, alias := range aliases {
		if !slices.ContainsFunc(a.Route.Hosts, func(own VirtualHost) bool { return own.Name == alias }) {
			m.addVirtualHost(a.Tenant, &VirtualHost{Listener: v.Listener, Name: alias, Rules: denials})
		}
	}
}

// withInheritedDenials returns the lineage of a host. If the host is an alias, the result also has the
// denials for the rules that only its original inherits, directly after the host itself.
func (m *hostMerger) withInheritedDenials(lineage []*Host) []*Host {
	alias := lineage[0]
	original, isAlias := m.index.originals[tenantHost{alias.Tenant, alias.Name}]
	if !isAlias {
		return lineage
	}

	inherited := &Host{}
	for _, h := range m.lineage(&Host{Name: original, Tenant: alias.Tenant, Listener: alias.Listener}) {
		if h.Name != original && !slices.Contains(lineage, h) {
			inherited.Rules = append(inherited.Rules, denyRestricted(h.Rules)...)
		}
	}
	return slices.Insert(lineage, 1, inherited)
}

// denyRestricted returns a denial for each restricted rule. The main rule of a canary covers its requests.
func denyRestricted(rules []*Rule) (denials []*Rule) {
	for _, rule := range rules {
		if !rule.Canary && rule.Restricted() {
			denials = append(denials, rule.Denied())
		}
	}
	return denials
}
