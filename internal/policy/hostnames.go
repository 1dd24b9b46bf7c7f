package policy

import (
	"iter"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// IngressDomain returns the domain under which a Tenant's Ingresses of a class get their names, or
// "" if there is none.
func IngressDomain(t *v1alpha1.Tenant, class *v1alpha1.LoadBalancerClass) string {
	if in := class.Spec.Ingress; t.Spec.Domain == "" && in != nil && in.Domain != "" {
		return t.Name + "." + in.Domain
	}
	return t.Spec.Domain
}

// Delegations maps hostnames and patterns such as *.example.com to the hub namespace of the Tenant
// that may use them on a class's shared LoadBalancer. A pattern covers subdomains of any depth.
type Delegations map[string]string

// Delegate returns the delegations for a class. If Tenants list the same name, the oldest gets it.
func Delegate(tenants iter.Seq[*v1alpha1.Tenant], class *v1alpha1.LoadBalancerClass) Delegations {
	d := Delegations{}
	for _, t := range slices.Backward(slices.SortedFunc(tenants, CompareAge)) {
		names := t.Spec.Hostnames
		if domain := IngressDomain(t, class); domain != "" {
			names = append(slices.Clip(names), domain, "*."+domain)
		}
		for _, name := range names {
			if t.InEffect() {
				d[strings.ToLower(name)] = t.NamespaceName()
			}
		}
	}
	return d
}

// Owner returns the namespace with the most specific delegation for a hostname or wildcard, or "".
func (d Delegations) Owner(hostname string) string {
	owner, rest := d[hostname], strings.TrimPrefix(hostname, "*.")
	for ok := true; owner == "" && ok; {
		_, rest, ok = strings.Cut(rest, ".")
		owner = d["*."+rest]
	}
	return owner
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
