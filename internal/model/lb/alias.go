package lb

// An alias, such as the generated hostname of an Ingress, repeats the rules that one Route has for another
// host, its original. There, other Routes can restrict a part of those requests, such as /admin. The
// alias refuses that part, so that it is no way around them.

import (
	"cmp"
	"slices"
)

// tenantHost identifies a hostname of one tenant.
type tenantHost struct {
	tenant TenantID
	name   string
}

// maxAliasDenials limits the denials that one tenant's aliases get on a port. Their number is the
// product of aliases and rules, so a few small Routes could otherwise exhaust a proxy.
const maxAliasDenials = 1 << 16

// routeHost identifies a hostname of one Route.
type routeHost struct {
	route *Route
	name  string
}

// aliasIndex relates aliases and their originals.
type aliasIndex struct {
	// An alias has the originals of all its Routes, so that no Route can hide the denials of another.
	originals map[tenantHost][]string
	aliases   map[tenantHost][]string
	// declaredBy holds the hosts of each Route, and unserved the Unserved hosts of all Routes.
	declaredBy map[routeHost]bool
	unserved   map[tenantHost][]*VirtualHost
	// owners holds the first VirtualHost.Owner of each host, whether it is served or not.
	owners map[tenantHost]string
	// denials counts toward maxAliasDenials. closed holds the aliases that exceeded it.
	denials map[TenantID]int
	closed  map[tenantHost]bool
}

// indexAliases relates each alias to its originals. Here, an alias is a second hostname that repeats one Route's
// rules for another host, the original. The merge uses the index to refuse, on the alias, the paths that other
// Routes restrict on the original.
func indexAliases(routes []Attachment) aliasIndex {
	index := aliasIndex{
		originals:  map[tenantHost][]string{},
		aliases:    map[tenantHost][]string{},
		declaredBy: map[routeHost]bool{},
		unserved:   map[tenantHost][]*VirtualHost{},
		owners:     map[tenantHost]string{},
		denials:    map[TenantID]int{},
		closed:     map[tenantHost]bool{},
	}
	for _, a := range routes {
		for i, v := range a.Route.Unserved {
			host := tenantHost{a.Tenant, v.Name}
			index.unserved[host] = append(index.unserved[host], &a.Route.Unserved[i])
			index.owners[host] = cmp.Or(index.owners[host], v.Owner)
		}

		for _, v := range a.Route.Hosts {
			index.declaredBy[routeHost{a.Route, v.Name}] = true
			alias := tenantHost{a.Tenant, v.Name}
			index.owners[alias] = cmp.Or(index.owners[alias], v.Owner)
			if v.AliasOf == nil || slices.Contains(index.originals[alias], *v.AliasOf) {
				continue
			}
			original := tenantHost{a.Tenant, *v.AliasOf}
			index.originals[alias] = append(index.originals[alias], original.name)
			index.aliases[original] = append(index.aliases[original], alias.name)
		}
	}
	return index
}

// limit returns the refusing rules (denials) to add to an alias, a second hostname that repeats a Route's
// rules for another host. Their number is the product of aliases and restricted rules, so a few small Routes
// could exhaust a proxy. Above maxAliasDenials for a tenant, one rule that refuses all requests replaces them.
func (index aliasIndex) limit(alias tenantHost, denials []*Rule) []*Rule {
	if len(denials) == 0 || index.closed[alias] {
		return nil
	}

	index.denials[alias.tenant] += len(denials)
	if index.denials[alias.tenant] <= maxAliasDenials {
		return denials
	}
	index.closed[alias] = true
	return []*Rule{DenyHost(alias.tenant, denials[0].Route)}
}

// restrictAliases keeps clients from avoiding the restrictions of v through an alias, a second hostname that
// repeats another Route's rules for the same host. It adds rules to each alias that refuse the requests which
// v restricts, unless v's Route has its own rules there. Like addVirtualHost, it must be called in the order
// of precedence.
func (m *hostMerger) restrictAliases(a Attachment, v *VirtualHost) {
	aliases := m.index.aliases[tenantHost{a.Tenant, v.Name}]
	_, appliesToPort := m.listenerFor(a.Tenant, v)
	if len(aliases) == 0 || !appliesToPort {
		return
	}
	denials := denyRestricted(v.Rules)
	if len(denials) == 0 {
		return
	}
	for _, alias := range aliases {
		if !m.index.declaredBy[routeHost{a.Route, alias}] {
			rules := m.index.limit(tenantHost{a.Tenant, alias}, denials)
			m.addVirtualHost(a.Tenant, a.Route.Name, &VirtualHost{Listener: v.Listener, Name: alias, Rules: rules})
		}
	}
}

// withInheritedDenials returns lineage, a host followed by the wildcards that it inherits rules from. If the
// host is an alias, a second hostname for an original host, clients could use it to avoid the restrictions
// that only the original inherits. The result then has rules that refuse those requests, directly after the
// host itself.
func (m *hostMerger) withInheritedDenials(lineage []*Host) []*Host {
	alias := lineage[0]
	id := tenantHost{alias.Tenant, alias.Name}
	originals := m.index.originals[id]
	if len(originals) == 0 {
		return lineage
	}

	inherited := &Host{}
	for _, original := range originals {
		denials := m.index.unservedWildcardDenials(id, original)
		for _, h := range m.lineage(&Host{Name: original, Tenant: alias.Tenant, Listener: alias.Listener}) {
			if h.Name != original && !slices.Contains(lineage, h) {
				denials = append(denials, denyRestricted(h.Rules)...)
			}
		}
		inherited.Rules = append(inherited.Rules, m.index.limit(id, denials)...)
	}
	return slices.Insert(lineage, 1, inherited)
}

// unservedWildcardDenials returns the refusing rules of the wildcard hosts that cover original, have the same owner,
// and are in Route.Unserved. The alias, a second hostname for original, needs them so that clients cannot use it to
// avoid the wildcards' restrictions.
func (index aliasIndex) unservedWildcardDenials(alias tenantHost, original string) (denials []*Rule) {
	// An unserved original without restrictions is not in the index.
	owner := cmp.Or(index.owners[tenantHost{alias.tenant, original}], index.owners[alias])

	for _, pattern := range HostPatterns(original) {
		wildcard := tenantHost{alias.tenant, pattern}
		if index.owners[wildcard] != owner {
			continue
		}
		for _, v := range index.unserved[wildcard] {
			if v.Name != original && HostCovers(v.Name, v.Depth, original) {
				denials = append(denials, v.Rules...)
			}
		}
	}
	return denials
}

// Denials returns an entry for Route.Unserved. It has no rules if v restricts nothing.
func (v *VirtualHost) Denials() VirtualHost {
	return VirtualHost{
		Listener:  v.Listener,
		Name:      v.Name,
		Depth:     v.Depth,
		Owner:     v.Owner,
		Inherited: v.Inherited,
		Rules:     denyRestricted(v.Rules),
	}
}

// restrictUnserved adapts the refusing rules in r.Unserved to a data plane, by replacing the matches that it does
// not support. It returns a copy, or r itself if there are no such hosts.
func (s HTTPSupport) restrictUnserved(r *Route) *Route {
	if len(r.Unserved) == 0 {
		return r
	}

	out := *r
	out.Unserved = slices.Clone(r.Unserved)
	for i := range out.Unserved {
		out.Unserved[i].Rules = s.deny(out.Unserved[i].Rules)
	}
	return &out
}

// denyRestricted returns a denial for each restricted rule. The main rule of a canary covers its requests.
func denyRestricted(rules []*Rule) (denials []*Rule) {
	for _, rule := range rules {
		if !rule.Canary && !rule.LastResort && rule.Restricted() {
			denials = append(denials, rule.Denied())
		}
	}
	return denials
}
