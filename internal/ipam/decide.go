package ipam

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/diag"
)

// Action is the operation to perform on an entry.
type Action string

const (
	// Keep leaves the entry unchanged.
	Keep Action = "Keep"
	// Create adds a new entry.
	Create Action = "Create"
	// Update replaces the existing entry with the same name.
	Change Action = "Change"
)

// Step is the desired state of one entry and the action that produces it.
type Step struct {
	Action Action
	Entry  Entry
}

// Decision is the result of [Allocations.Decide].
type Decision struct {
	// Steps has one step per address, or per port in a per-port pool, starting with the primary
	// family. It is empty if the LoadBalancer must wait.
	Steps []Step
	// Surplus lists the entries that the LoadBalancer no longer needs. The caller releases them after
	// writing Steps.
	Surplus []Entry
	// MissingFamily is true if the LoadBalancer has an address but lacks a required IP family.
	Short bool
	// Reason and Message explain why the request is not fully satisfied, for use in a condition. They
	// never name another tenant's objects.
	Reason, Message string
}

// IsPending reports whether the LoadBalancer must wait for an address.
func (d *Decision) Waits() bool { return len(d.Steps) == 0 }

// IsUnchanged reports whether the LoadBalancer has an address and no step requires a write.
func (d *Decision) Keeps() bool {
	return len(d.Steps) > 0 && !slices.ContainsFunc(d.Steps, func(s Step) bool { return s.Action != Keep })
}

// Decide chooses the addresses for a request. It does not modify the allocations; the caller
// applies the steps with Set.
//
// A LoadBalancer keeps its address unless it requests another address or family that is available.
// If both families are required, it gets both or neither, so that two LoadBalancers cannot deadlock
// by holding one each.
//
// For an address that tenants may share, applied reports whether all proxies have applied the
// entry's latest version. No new port is allocated on it until they have. A nil function skips this
// check.
func (l *Ledger) Decide(n Needs, settled func(Entry) bool) Decision {
	n.Ports = SortPorts(n.Ports)
	c := &chooser{Ledger: l, Needs: n, settled: settled, claimedOf: map[string]int{}, leaving: map[string]int{}}
	var granted []Entry
	for _, e := range l.HeldBy(n.Ref) {
		switch e.Phase {
		case Granted:
			granted = append(granted, e)
		case Releasing:
			c.allReleasing = append(c.allReleasing, e)
		}
	}
	c.allGranted, c.portsHeld = granted, len(portsOf(n.Ref, granted))

	families := n.Families
	if len(families) == 0 {
		families = []Family{AnyFamily}
	}
	if p := strayWish(n.Wanted, families); p != nil && len(granted) == 0 {
		return Decision{Reason: p.Reason, Message: p.Message}
	} else if p != nil {
		c.note = p
	}
	d := Decision{}
	var missing *diag.Problem
	families, gone := c.present(families)
	for _, f := range append(families, gone...) {
		if slices.Contains(gone, f) {
			if len(d.Steps) > 0 {
				continue // The proxy hosts lost this family, and the other family is sufficient.
			}
			clear(c.leaving) // There is no replacement, so the old ports are not released.
		}
		s, p := c.one(f)
		switch {
		case len(s) > 0:
			d.Steps = append(d.Steps, s...)
			c.remember(p)
		case missing == nil || missing.Reason == clusterv1.ReasonFamilyNotInPool && !n.Required:
			missing = p
		}
	}
	if missing != nil && (n.Required || len(d.Steps) == 0) {
		return c.wanting(d, missing)
	}
	if missing != nil && missing.Reason != clusterv1.ReasonFamilyNotInPool {
		c.remember(missing)
	}
	d.Surplus = c.given(without(granted, d.Steps))
	return c.noted(d)
}

// partitionFamilies splits the families of a request that prefers dual-stack. A family is gone if
// the LoadBalancer holds only host ports in it, no proxy host has that family anymore, and no
// specific address is requested. Those ports are excluded from the per-tenant limit because they
// are released once the other family is allocated.
func (c *chooser) present(families []Family) (present, gone []Family) {
	if c.Required || len(families) < 2 {
		return families, nil
	}
	for _, f := range families {
		c.family = f
		of := slices.DeleteFunc(slices.Clone(c.allGranted), func(e Entry) bool { return !f.Has(e.Address) })
		if len(of) == 0 || len(c.wishes()) > 0 || slices.ContainsFunc(of, func(e Entry) bool { return !c.gone(e) }) {
			present = append(present, f)
			continue
		}
		gone = append(gone, f)
		for _, e := range c.given(of) {
			c.leaving[e.Pool]++
		}
	}
	return present, gone
}

// keepExisting returns the decision for a request whose required family is unavailable. The
// LoadBalancer keeps its current addresses and gets no new ones.
func (c *chooser) wanting(d Decision, missing *diag.Problem) Decision {
	d.Steps = slices.DeleteFunc(d.Steps, func(s Step) bool {
		return !slices.ContainsFunc(c.allGranted, func(e Entry) bool { return e.Name == s.Entry.Name })
	})
	if len(c.allGranted) == 0 {
		return Decision{Reason: missing.Reason, Message: missing.Message}
	}
	for _, e := range without(c.allGranted, d.Steps) {
		s, p := c.keep(e)
		d.Steps = append(d.Steps, s)
		c.remember(p)
	}
	names := make([]string, 0, len(d.Steps))
	for _, s := range d.Steps {
		if name := c.place(s.Entry); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	c.note = diag.Problemf(missing.Reason, "%s Meanwhile, the load balancer keeps %s.", missing.Message, list(names))
	d.Short = true
	return c.noted(d)
}

func (c *chooser) noted(d Decision) Decision {
	if c.note != nil {
		d.Reason, d.Message = c.note.Reason, c.note.Message
	}
	return d
}

// checkRequestedFamilies returns a problem if a requested address belongs to none of the families.
func strayWish(wanted []netip.Addr, families []Family) *diag.Problem {
	for _, a := range wanted {
		if !slices.ContainsFunc(families, func(f Family) bool { return f.Has(a) }) {
			return diag.Problemf(clusterv1.ReasonInvalid, "The requested address %s is of family %s, which is not listed in ipFamilies. Add the family, or request another address.", a, FamilyOf(a))
		}
	}
	return nil
}

// without returns the entries that do not appear in steps.
func without(entries []Entry, steps []Step) []Entry {
	var out []Entry
	for _, e := range entries {
		if !slices.ContainsFunc(steps, func(s Step) bool { return s.Entry.Name == e.Name }) {
			out = append(out, e)
		}
	}
	return out
}
