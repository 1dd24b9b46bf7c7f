// Package routeedits holds the edits that must have the same effect on an Ingress and on an HTTPRoute.
// The tests of each source apply them once while a node port is closed, and once while the hub rejects them.
package routeedits

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
)

// Passwords is the password file of a Site.
const Passwords = "ann:$apr1$salt$hash\n"

// Site sends each of its paths on each of its hosts to one Service.
type Site struct {
	Hosts, Paths []string
	// Allow and Deny are CIDRs, or empty.
	Allow, Deny string
	Password    bool
}

// Edit is a change to a Site.
type Edit struct {
	Name          string
	Before, After Site
	// Tightens is true if the edit must not wait for a node port.
	Tightens bool
	// Remaining is the result of Served after the hub has rejected the edit.
	Remaining string
}

// All returns the edits.
func All() []Edit {
	const everything = "a.test/admin a.test/shop b.test/admin b.test/shop"
	open := Site{Hosts: []string{"a.test", "b.test"}, Paths: []string{"/admin", "/shop"}}
	office := open.allowing("10.1.0.0/16")

	return []Edit{
		{"open site", open, open, false, everything},
		{"same allow list", office, office, false, everything},
		{"same password", open.withPassword(), open.withPassword(), false, everything},
		{"wider allow list", office, open.allowing("10.0.0.0/8"), false, everything},
		{"removed allow list", office, open, false, everything},
		{"new open path", open, open.withPaths("/admin", "/shop", "/new"), false, everything},
		{"new open host", open, open.withHosts("a.test", "b.test", "c.test"), false, everything},

		{"first allow list", open, office, true, ""},
		{"narrower allow list", office, open.allowing("10.1.1.0/24"), true, ""},
		{"first deny list", office, office.denying("10.1.1.0/24"), true, ""},
		{"first password", office, office.withPassword(), true, ""},
		{"removed open path", open, open.withPaths("/shop"), true, "a.test/shop b.test/shop"},
		{"removed restricted path", office, office.withPaths("/shop"), true, "a.test/shop b.test/shop"},
		{"longer path", open, open.withPaths("/admin/help", "/shop"), true, "a.test/shop b.test/shop"},
		{"removed host", open, open.withHosts("a.test"), true, "a.test/admin a.test/shop"},
		{"new restricted path", office, office.withPaths("/admin", "/shop", "/new"), true, "a.test:refused b.test:refused"},
		{"new restricted host", office, office.withHosts("a.test", "b.test", "c.test"), true, everything + " c.test:refused"},
	}
}

func (s Site) withHosts(hosts ...string) Site {
	s.Hosts = hosts
	return s
}

func (s Site) withPaths(paths ...string) Site {
	s.Paths = paths
	return s
}

func (s Site) allowing(cidr string) Site {
	s.Allow = cidr
	return s
}

func (s Site) denying(cidr string) Site {
	s.Deny = cidr
	return s
}

func (s Site) withPassword() Site {
	s.Password = true
	return s
}

// Served lists the paths that lead to a backend as HOST/PATH, and the refused hosts as HOST:refused.
func Served(spec *v1alpha1.RouteSpec) string {
	var served []string
	refused := routespec.RefusedHosts(spec.VirtualHosts)
	for _, name := range refused {
		served = append(served, name+":refused")
	}

	for _, host := range spec.VirtualHosts {
		for _, rule := range host.Rules {
			forwards := slices.ContainsFunc(spec.Backends, func(b v1alpha1.RouteBackend) bool { return b.Name == rule.Backend })
			for _, name := range host.Hostnames {
				if forwards && !slices.Contains(refused, name) {
					served = append(served, name+rule.Path.Value)
				}
			}
		}
	}
	slices.Sort(served)
	return strings.Join(served, " ")
}
