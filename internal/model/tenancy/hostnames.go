package tenancy

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// IngressDomain returns the domain under which a Tenant's Ingresses of a class get their names, or
// "" if there is none.
func IngressDomain(t *v1alpha1.Tenant, class *v1alpha1.LoadBalancerClass) string {
	if in := class.Spec.Ingress; t.Spec.Domain == "" && in != nil && in.Domain != "" {
		return t.Name + "." + in.Domain
	}
	return t.Spec.Domain
}

// RequestedHostnames returns the names and patterns in a Tenant's spec.hostnames and spec.domain,
// sorted and in lower case. The tenant may be nil.
func RequestedHostnames(t *v1alpha1.Tenant) []string {
	if t == nil {
		return nil
	}

	var names []string
	for _, name := range slices.Concat(t.Spec.Hostnames, domainPatterns(t.Spec.Domain)) {
		names = append(names, strings.ToLower(name))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ClaimedHostnames returns the names and patterns that a Tenant requests, and those that classes generate
// for it. The Tenant affects only the delegation of names that equal, cover or lie under these.
func ClaimedHostnames(t *v1alpha1.Tenant, classes iter.Seq[*v1alpha1.LoadBalancerClass]) []string {
	return append(RequestedHostnames(t), generatedHostnames(t, classes)...)
}

func domainPatterns(domain string) []string {
	if domain == "" {
		return nil
	}
	return []string{domain, "*." + domain}
}

// HeldHostnamesChanged reports whether an update changes the status.hostnames of a Tenant.
func HeldHostnamesChanged(before, after metav1.Object) bool {
	a, _ := before.(*v1alpha1.Tenant)
	b, _ := after.(*v1alpha1.Tenant)
	return a != nil && b != nil && !slices.Equal(a.Status.Hostnames, b.Status.Hostnames)
}

// DelegationsChanged reports whether a change of a Tenant can change the result of Delegate. before is
// nil for a new Tenant, and after for a deleted one.
func DelegationsChanged(before, after *v1alpha1.Tenant) bool {
	if before == nil || after == nil {
		return before != after
	}
	return before.UID != after.UID ||
		before.InEffect() != after.InEffect() ||
		before.Spec.Domain != after.Spec.Domain ||
		HeldHostnamesChanged(before, after) ||
		!slices.Equal(RequestedHostnames(before), RequestedHostnames(after)) ||
		!slices.Equal(before.Spec.HostnameExceptions, after.Spec.HostnameExceptions)
}

// Delegations maps hostnames and patterns such as *.example.com to the hub namespace of the Tenant
// that they belong to, on every address. A pattern covers subdomains of any depth.
type Delegations map[string]string

// Delegate returns the delegations of a hub. A Tenant keeps the names in its status.hostnames, and the
// domains that classes generate for it. It gets another name only if that takes nothing from these.
// Among Tenants with the same right to a name, the oldest gets it.
func Delegate(tenants iter.Seq[*v1alpha1.Tenant], classes iter.Seq[*v1alpha1.LoadBalancerClass]) Delegations {
	delegations := Delegations{}
	for name, t := range assignHostnames(inEffectByAge(tenants), classes) {
		delegations[name] = t.NamespaceName()
	}
	return delegations
}

func inEffectByAge(tenants iter.Seq[*v1alpha1.Tenant]) []*v1alpha1.Tenant {
	return slices.DeleteFunc(slices.SortedFunc(tenants, CompareAge), func(t *v1alpha1.Tenant) bool { return !t.InEffect() })
}

// hostnameOwners maps names and patterns to their Tenant.
type hostnameOwners map[string]*v1alpha1.Tenant

// assignHostnames decides which Tenant owns each hostname and wildcard. Names that a Tenant already has in its
// status come first, then those that classes generate for it. Other requested names are granted only if they take
// nothing from these. tenants must be sorted from oldest to newest, because the oldest wins a tie.
func assignHostnames(tenants []*v1alpha1.Tenant, classes iter.Seq[*v1alpha1.LoadBalancerClass]) hostnameOwners {
	established := hostnameOwners{}
	for _, t := range tenants {
		for _, name := range RequestedHostnames(t) {
			if slices.Contains(t.Status.Hostnames, name) {
				established.add(name, t)
			}
		}
	}
	for _, t := range tenants {
		for _, name := range generatedHostnames(t, classes) {
			established.add(name, t)
		}
	}

	owners := maps.Clone(established)
	for _, t := range tenants {
		for _, name := range RequestedHostnames(t) {
			if established.rival(name, t) == nil {
				owners.add(name, t)
			}
		}
	}
	return owners
}

func generatedHostnames(t *v1alpha1.Tenant, classes iter.Seq[*v1alpha1.LoadBalancerClass]) (names []string) {
	if t.Spec.Domain != "" {
		return nil
	}
	for class := range classes {
		names = append(names, domainPatterns(IngressDomain(t, class))...)
	}
	return names
}

// add gives a name to t unless it has an owner.
func (o hostnameOwners) add(name string, t *v1alpha1.Tenant) { o[name] = cmp.Or(o[name], t) }

// rival returns the other Tenant that owns name or the nearest wildcard above it, and that would lose it if t got
// the name. It returns nil if there is none, or if the wildcard's owner lists the name as an exception.
func (o hostnameOwners) rival(name string, t *v1alpha1.Tenant) *v1alpha1.Tenant {
	if owner := o[name]; owner != nil && owner != t {
		return owner
	}

	for _, wildcard := range WildcardsAbove(name) {
		owner := o[wildcard]
		if owner == nil {
			continue
		}
		if owner == t || isException(owner, name) {
			return nil
		}
		return owner
	}
	return nil
}

func isException(t *v1alpha1.Tenant, name string) bool {
	patterns := append(WildcardsAbove(name), name)
	return slices.ContainsFunc(t.Spec.HostnameExceptions, func(exception string) bool {
		return slices.Contains(patterns, strings.ToLower(exception))
	})
}

// WildcardsAbove returns the other patterns that cover a name or pattern, the most specific first.
func WildcardsAbove(name string) (wildcards []string) {
	name = strings.TrimPrefix(name, "*.")
	for i, c := range name {
		if c == '.' {
			wildcards = append(wildcards, "*"+name[i:])
		}
	}
	return wildcards
}

// HostnameStatus is the outcome of Delegate for one Tenant. All lists are sorted.
type HostnameStatus struct {
	// Held is the value for status.hostnames.
	Held []string
	// Refused lists the requested names that stay with another Tenant.
	Refused []string
	// Contested lists the other names for which this Tenant's delegations overlap another's request.
	Contested []string
}

// HostnameStatuses returns, by Tenant name, which requested hostnames each Tenant holds, which stay with
// another Tenant, and which overlap another's request. It assigns names as Delegate does, and the manager
// reports the result in the Tenant's status.
func HostnameStatuses(tenants iter.Seq[*v1alpha1.Tenant], classes iter.Seq[*v1alpha1.LoadBalancerClass]) map[string]HostnameStatus {
	sorted := inEffectByAge(tenants)
	owners := assignHostnames(sorted, classes)

	statuses := map[string]HostnameStatus{}
	contested := map[string][]string{}
	for _, t := range sorted {
		var status HostnameStatus
		for _, name := range RequestedHostnames(t) {
			rival := owners.rival(name, t)
			if rival != nil {
				contested[rival.Name] = append(contested[rival.Name], name)
			}
			if owners[name] != t {
				status.Refused = append(status.Refused, name)
				continue
			}
			status.Held = append(status.Held, name)
			if rival != nil {
				contested[t.Name] = append(contested[t.Name], name)
			}
		}
		statuses[t.Name] = status
	}

	for tenant, names := range contested {
		slices.Sort(names)
		status := statuses[tenant]
		status.Contested = slices.Compact(names)
		statuses[tenant] = status
	}
	return statuses
}

// Owner returns the namespace with the most specific delegation for a hostname or wildcard, or "".
func (d Delegations) Owner(hostname string) string {
	owner := d[hostname]
	for _, wildcard := range WildcardsAbove(hostname) {
		owner = cmp.Or(owner, d[wildcard])
	}
	return owner
}

// BelongsToOther reports whether a hostname or wildcard is delegated to another namespace. The system
// namespace can use every name.
func (d Delegations) BelongsToOther(hostname, namespace string) bool {
	owner := d.Owner(hostname)
	return owner != "" && owner != namespace && namespace != v1alpha1.SystemNamespace
}

// CoversOther reports whether hostname is a wildcard with a subdomain, of any depth, that is delegated to
// another namespace. The manager uses it to keep a tenant's wildcard DNS record from covering another tenant's
// names.
func (d Delegations) CoversOther(hostname, namespace string) bool {
	suffix, isWildcard := strings.CutPrefix(hostname, "*")
	if !isWildcard {
		return false
	}
	for name, owner := range d {
		if owner != namespace && strings.HasSuffix(name, suffix) {
			return true
		}
	}
	return false
}

// Foreign returns the sorted hostnames that a one-label wildcard matches but that are delegated to
// another namespace.
func (d Delegations) Foreign(wildcard, namespace string) (out []string) {
	for name, owner := range d {
		if _, parent, _ := strings.Cut(name, "."); owner != namespace && wildcard == "*."+parent && name != wildcard {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}
