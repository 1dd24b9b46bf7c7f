package lb

import (
	"net/netip"
	"reflect"
	"slices"
)

// AddressSet is an immutable set of IP addresses.
type AddressSet interface {
	Contains(netip.Addr) bool
}

// Permission describes what the hub administrator allows a tenant to use. A Snapshot contains only
// permitted frontends and targets, but connections outlive those while they drain. A data plane
// closes a draining connection as soon as it is not permitted. A nil Permission allows everything.
type Permission struct {
	// Suspended forbids all connections.
	Suspended bool
	// Deleting forbids the connections of removed frontends, which would delay the tenant's deletion.
	Deleting bool
	// Classes lists the allowed values of Frontend.Class. If it is empty, all are allowed.
	Classes []string
	// Targets holds the allowed target addresses. If it is nil, all are allowed.
	Targets AddressSet
}

// AllowsFrontend reports whether the connections of a frontend may stay open. class is empty if it
// is unknown, and removed is true if the frontend is no longer configured.
func (p *Permission) AllowsFrontend(class string, removed bool) bool {
	switch {
	case p == nil:
		return true
	case p.Suspended, p.Deleting && removed:
		return false
	}
	return class == "" || len(p.Classes) == 0 || slices.Contains(p.Classes, class)
}

// AllowsTarget reports whether connections to a target address may stay open.
func (p *Permission) AllowsTarget(a netip.Addr) bool {
	return p == nil || p.Targets == nil || p.Targets.Contains(a)
}

// Equal reports whether two Permissions have the same content.
func (p *Permission) Equal(o *Permission) bool { return reflect.DeepEqual(p, o) }

// AllowsClient reports whether the frontend's source ranges allow a client.
func (f *Frontend) AllowsClient(a netip.Addr) bool {
	i, found := slices.BinarySearchFunc(f.Sources, a, func(p netip.Prefix, a netip.Addr) int { return p.Addr().Compare(a) })
	return len(f.Sources) == 0 || found || i > 0 && f.Sources[i-1].Contains(a)
}
