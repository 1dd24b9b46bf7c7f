package lb

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
)

// A host with an exact name depends only on the Routes that mention it, its aliases or its originals, and on
// those that affect the whole port. After most changes, it is therefore enough to merge a few Routes again.

// maxRelationPasses bounds the search for related Routes, because a tenant can chain any number of them.
const maxRelationPasses = 4

// MergedHosts holds the result of MergeHosts for one port. It is immutable, and the zero value has no Routes.
type MergedHosts struct {
	Hosts     []*Host
	routes    []Attachment
	sharedTLS map[TenantID]TLSPolicy
	// denials is at least what any tenant's aliases count toward maxAliasDenials.
	denials int
}

// Update returns the hosts for other Routes. Unchanged hosts keep their pointers. port must be the same in
// all calls, except that the certificates in toggled have become available or unavailable. Routes that
// remain must keep their order.
func (m MergedHosts) Update(routes []Attachment, port HTTPPort, toggled map[CertificateID]bool) MergedHosts {
	changed := append(differingAttachments(m.routes, routes), usersOfCertificates(routes, toggled)...)
	if len(changed) == 0 {
		return m
	}

	next := MergedHosts{routes: routes, sharedTLS: sharedTLSPolicies(routes)}
	if names, related, ok := relatedRoutes(changed, routes); ok && maps.Equal(m.sharedTLS, next.sharedTLS) {
		hosts, denials := mergeHosts(related, port, next.sharedTLS)
		next.denials = m.denials + denials
		if next.denials <= maxAliasDenials {
			next.Hosts = replaceHosts(m.Hosts, hosts, names)
			return next
		}
	}

	next.Hosts, next.denials = mergeHosts(routes, port, next.sharedTLS)
	next.Hosts = reuseHosts(m.Hosts, next.Hosts)
	return next
}

// differingAttachments returns the Attachments that are in only one of the lists: those of the Routes that were
// added, removed or changed.
func differingAttachments(a, b []Attachment) []Attachment {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}

	both := slices.Concat(a, b)
	counts := make(map[Attachment]int, len(b))
	for _, x := range both {
		counts[x]++
	}
	return slices.DeleteFunc(both, func(x Attachment) bool { return counts[x] > 1 })
}

// usersOfCertificates returns the Routes that may use one of the given certificates, by name or as a default. Their
// hosts must be merged again when such a certificate appears or disappears.
func usersOfCertificates(routes []Attachment, ids map[CertificateID]bool) (users []Attachment) {
	if len(ids) == 0 {
		return nil
	}
	if ids[DefaultCertificate()] {
		return routes
	}

	for _, a := range routes {
		isListed := func(name string) bool { return ids[CertificateID{Tenant: a.Tenant, Name: name}] }
		forHost := func(v VirtualHost) bool { return isListed(v.Certificate) }
		forListener := func(l RouteListener) bool { return slices.ContainsFunc(l.Certificates, isListed) }
		forUnlisted := a.Route.Unlisted != nil && forHost(*a.Route.Unlisted)
		isNamed := forUnlisted || slices.ContainsFunc(a.Route.Hosts, forHost) || slices.ContainsFunc(a.Route.Listeners, forListener)
		if isNamed || ids[DefaultCertificateOf(a.Tenant)] {
			users = append(users, a)
		}
	}
	return users
}

// relatedRoutes lets Update merge only a part of a port's Routes after a change. It returns the names of the
// hosts that the changed Routes can affect, and all Routes that those hosts depend on. It reports false if any
// host can be affected, so that all Routes must be merged again.
func relatedRoutes(changed, routes []Attachment) (names map[string]bool, related []Attachment, ok bool) {
	names = map[string]bool{}
	for _, a := range changed {
		if a.Route.affectsPort() {
			return nil, nil, false
		}
		a.Route.addNamesTo(names)
	}

	for range maxRelationPasses {
		known := len(names)
		related = nil
		for _, a := range routes {
			switch {
			case slices.ContainsFunc(a.Route.Hosts, isPatternAlias):
				return nil, nil, false // It passes the denials of its original on to other hosts.
			case a.Route.mentions(func(name string) bool { return names[name] }):
				a.Route.addNamesTo(names)
				related = append(related, a)
			case a.Route.affectsPort():
				related = append(related, a)
			}
		}
		if len(names) == known {
			return names, related, true
		}
	}
	return nil, nil, false
}

// affectsPort reports whether r can change hosts that it does not mention.
func (r *Route) affectsPort() bool {
	return len(r.Listeners)+len(r.Reserved) > 0 || r.DefaultCertificate.AllHosts || r.Unlisted != nil || r.mentions(isPattern)
}

func isPattern(name string) bool { return name == "" || IsWildcard(name) }

func isPatternAlias(v VirtualHost) bool { return v.AliasOf != nil && isPattern(v.Name) }

func (r *Route) mentions(matches func(name string) bool) bool {
	for name := range r.hostnames {
		if matches(name) {
			return true
		}
	}
	return false
}

func (r *Route) addNamesTo(names map[string]bool) {
	for name := range r.hostnames {
		names[name] = true
	}
}

// hostnames yields the names of all virtual hosts and of their originals.
func (r *Route) hostnames(yield func(string) bool) {
	for _, hosts := range [][]VirtualHost{r.Hosts, r.Unserved} {
		for i := range hosts {
			v := &hosts[i]
			if !yield(v.Name) || v.AliasOf != nil && !yield(*v.AliasOf) {
				return
			}
		}
	}
}

// replaceHosts combines the result of a partial merge, next, with the previous hosts of a port. It returns the
// named hosts of next and the other ones of old, sorted by name. It modifies next.
func replaceHosts(old, next []*Host, names map[string]bool) []*Host {
	next = reuseHosts(old, slices.DeleteFunc(next, func(h *Host) bool { return !names[h.Name] }))

	hosts := make([]*Host, 0, len(old)+len(next))
	for _, h := range old {
		for len(next) > 0 && next[0].Name < h.Name {
			hosts = append(hosts, next[0])
			next = next[1:]
		}
		if !names[h.Name] {
			hosts = append(hosts, h)
		}
	}
	return append(hosts, next...)
}

// reuseHosts replaces the hosts in next that are unchanged with those in old, which is sorted.
func reuseHosts(old, next []*Host) []*Host {
	byName := func(h *Host, name string) int { return cmp.Compare(h.Name, name) }
	for i, h := range next {
		if j, found := slices.BinarySearchFunc(old, h.Name, byName); found && reflect.DeepEqual(old[j], h) {
			next[i] = old[j]
		}
	}
	return next
}
