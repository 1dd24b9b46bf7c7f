package migrate

import (
	"cmp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Move is an Ingress that can change its class.
type Move struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Class     string `json:"class"`
	// Restricts is true if another Ingress could serve its paths without its protection. It must leave
	// ingress-nginx after the others.
	Restricts bool `json:"restricts"`
}

// moves returns the migration order for the report: the Ingresses that can change to a Fairlead class, sorted
// so that each follows those that it depends on. It omits the Ingresses of blocked hosts, those that share a
// host with an omitted one, and canaries without a main Ingress.
func (h *hostCheck) moves() []Move {
	staying := sets.New[*candidate]()
	authHosts := sets.New[string]()
	for _, c := range h.candidates {
		for host := range c.hosts {
			if h.result(c, host).State == Blocked {
				h.holdBack(c, staying)
			}
		}
		if !c.hosts.Has(c.authHost) {
			authHosts.Insert(c.authHost)
		}
	}

	moving := slices.DeleteFunc(slices.Clone(h.candidates), func(c *candidate) bool {
		return staying.Has(c) || (c.isCanary() && h.mainOf(c) == nil)
	})
	slices.SortStableFunc(moving, func(a, b *candidate) int {
		return cmp.Or(cmp.Compare(a.stage(authHosts), b.stage(authHosts)), restrictedFirst(a, b))
	})

	moves := []Move{}
	for _, c := range moving {
		moves = append(moves, Move{Namespace: c.ing.Namespace, Name: c.ing.Name, Class: c.class.result.Name, Restricts: c.restricts})
	}
	return moves
}

// holdBack marks Ingress c as staying on ingress-nginx, and with it every Ingress of its class that shares a host
// with it, transitively. All Ingresses of a host must move together.
func (h *hostCheck) holdBack(c *candidate, staying sets.Set[*candidate]) {
	if staying.Has(c) {
		return
	}
	staying.Insert(c)
	for host := range c.hosts {
		for _, other := range h.byHost[host] {
			if other.class == c.class {
				h.holdBack(other, staying)
			}
		}
	}
}

// stage is the position of an Ingress in the order of the migration. Earlier stages move first.
type stage int

const (
	// stageDependency holds the Ingresses that serve an authenticator or let other namespaces share their host.
	// Fairlead rejects the Ingresses that need them until they have moved.
	stageDependency stage = iota
	// stageExactHost precedes stageWildcardHost, whose Ingresses would otherwise receive its requests.
	stageExactHost
	stageWildcardHost
	// stageCanary comes last, because a canary needs its main Ingress.
	stageCanary
)

// stage returns the position of Ingress c in the migration order. For example, an Ingress that serves an
// authenticator must move before those that use it. authHosts holds the hosts in the auth-url annotations of
// other Ingresses.
func (c *candidate) stage(authHosts sets.Set[string]) stage {
	hosts := c.hosts.UnsortedList()
	switch {
	case c.isCanary():
		return stageCanary
	case c.ing.Annotations[v1alpha1.AnnotationSharingNamespaces] != "" || authHosts.HasAny(hosts...):
		return stageDependency
	case slices.ContainsFunc(hosts, func(host string) bool { return !strings.HasPrefix(host, "*") }):
		return stageExactHost
	default:
		return stageWildcardHost
	}
}

// restrictedFirst orders the Ingresses of one stage. Those that restrict access move first, so that no other Ingress
// serves their paths unprotected.
func restrictedFirst(a, b *candidate) int {
	switch {
	case a.restricts == b.restricts:
		return 0
	case a.restricts:
		return -1
	default:
		return 1
	}
}
