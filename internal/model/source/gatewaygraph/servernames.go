package gatewaygraph

// Proxies give each server name of a listener to the oldest TLSRoute. This file tells the other routes.

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// serverNamesOf returns the names that a TLSRoute has on l, with "" for all unlisted names. Proxies give each
// name to the oldest TLSRoute, so the agent tracks the names to tell the others in their status.
func (l *Listener) serverNamesOf(r *Route) []string {
	if r.Kind != KindTLSRoute {
		return nil
	}
	names, _ := l.commonHostnames(r.hostnames)
	if len(names) == 0 {
		return []string{""}
	}
	return names
}

// claimServerNames records that the TLSRoute r wants its hostnames on l. The oldest route gets each name, so if r
// becomes the oldest, the status of the others is recomputed. It does nothing for other kinds of routes.
func (gr *Graph) claimServerNames(l *Listener, r *Route) {
	for _, name := range l.serverNamesOf(r) {
		i, _ := slices.BinarySearchFunc(l.serverNames[name], r, compareRoutes)
		l.serverNames[name] = slices.Insert(l.serverNames[name], i, r)
		if i == 0 {
			gr.affectRoutes(l.serverNames[name])
		}
		r.onRemoval(func() { gr.releaseServerName(l, r, name) })
	}
}

// releaseServerName undoes claimServerNames for one name when r is deleted or translated again. If r was the oldest
// route with that name, the status of the others is recomputed, because one of them now gets the connections.
func (gr *Graph) releaseServerName(l *Listener, r *Route, name string) {
	i := slices.Index(l.serverNames[name], r)
	l.serverNames[name] = slices.Delete(l.serverNames[name], i, i+1)
	if i == 0 {
		gr.affectRoutes(l.serverNames[name])
	}
	if len(l.serverNames[name]) == 0 {
		delete(l.serverNames, name)
	}
}

func (gr *Graph) affectRoutes(routes []*Route) {
	for _, r := range routes {
		gr.Affected.Insert(r.Ref())
	}
}

// ServerNameConflict returns a problem if another route gets the connections for a name of an accepted route.
func (a Attachment) ServerNameConflict() *diagnostic.Problem {
	r := a.Binding.Route
	for _, l := range a.Listeners {
		for _, name := range l.serverNamesOf(r) {
			if oldest := l.serverNames[name][0]; oldest != r {
				return diagnostic.Problemf(reasonSuperseded,
					"the older TLSRoute %s gets the connections for %s on listener %s; change spec.hostnames of one of the routes",
					keyOf(oldest), cmp.Or(name, "unlisted names"), l.Name)
			}
		}
	}
	return nil
}
