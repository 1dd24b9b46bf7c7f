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

// moves returns the Ingresses that share no host with one that must stay, in the order in which Fairlead should get them.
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
	slices.SortStableFunc(moving, func(a, b *candidate) int { return cmp.Compare(a.stage(authHosts), b.stage(authHosts)) })

	moves := []Move{}
	for _, c := range moving {
		moves = append(moves, Move{Namespace: c.ing.Namespace, Name: c.ing.Name, Class: c.class.result.Name, Restricts: c.restricts})
	}
	return moves
}

// holdBack adds c to staying, with all Ingresses that are tied to it through their hosts.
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

// stage orders the moves. Fairlead rejects an Ingress that precedes its authenticator, its main Ingress or the consent
// of its host's owner. Apart from that, an Ingress follows those whose requests it could take.
func (c *candidate) stage(authHosts sets.Set[string]) int {
	hosts := c.hosts.UnsortedList()
	isNeeded := c.ing.Annotations[v1alpha1.AnnotationSharingNamespaces] != "" || authHosts.HasAny(hosts...)
	hasExactHost := slices.ContainsFunc(hosts, func(host string) bool { return !strings.HasPrefix(host, "*") })

	stage := 2
	switch {
	case c.isCanary():
		stage = 6
	case isNeeded:
		stage = 0
	case !hasExactHost:
		stage = 4
	}
	if !c.restricts {
		stage++
	}
	return stage
}
