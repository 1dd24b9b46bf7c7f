package ipam

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// Action is the operation to perform on an Entry, the in-memory form of an Address object.
type Action string

const (
	// Keep leaves the entry unchanged.
	Keep Action = "Keep"
	// Create adds a new entry.
	Create Action = "Create"
	// Update replaces the existing entry with the same name.
	Update Action = "Change"
)

// Step is the desired state of one Address and the action needed to reach that state.
type Step struct {
	Action Action
	Entry  Entry
}

// Decision is the result of [Allocations.Decide].
type Decision struct {
	// Steps has one step per address, or one per port if the pool allocates individual ports. The
	// primary IP family comes first. Steps is empty if the LoadBalancer must wait for an address.
	Steps []Step
	// Surplus lists the Addresses that the LoadBalancer no longer needs. The caller releases them
	// after applying Steps.
	Surplus []Entry
	// Wants lists the addresses that the request needs from IPAM providers.
	Wants []Want
	// AwaitedReleases selects the Addresses whose release could end the problem in Reason.
	AwaitedReleases []Scope
	// MissingFamily is true if the LoadBalancer has an address but lacks a required IP family.
	MissingFamily bool
	// PrefersAnotherFamily is true if the LoadBalancer would take a second IP family, but no pool has it.
	PrefersAnotherFamily bool
	// Reason and Message explain why the request is not fully satisfied, for use in a condition. They
	// never name another tenant's objects.
	Reason, Message string
}

// IsPending reports whether the LoadBalancer must wait for an address.
func (d *Decision) IsPending() bool { return len(d.Steps) == 0 }

// IsUnchanged reports whether the LoadBalancer has an address and no step requires a write.
func (d *Decision) IsUnchanged() bool {
	return len(d.Steps) > 0 && !slices.ContainsFunc(d.Steps, func(s Step) bool { return s.Action != Keep })
}

// Decide chooses the addresses for a request. It does not modify the allocations; the caller passes
// each step of the Decision to Set.
//
// A LoadBalancer keeps its address unless it requests another address, pool or IP family that is
// available. If both families are required, it gets both or neither, so that two LoadBalancers
// cannot deadlock by holding one each.
//
// Decide allocates a new port on an address that tenants may share only after all proxies have
// applied the latest version of that address's Entry. The applied function reports whether they
// have. If applied is nil, the check is skipped.
func (l *Allocations) Decide(n Request, applied func(Entry) bool) Decision {
	c := l.newChooser(n, applied)
	d := c.decide()
	d.Wants = c.wants
	d.AwaitedReleases = c.awaited[d.Reason]
	d.Message = l.publicMessage(n, d.Message)
	return d
}

// newChooser prepares the working state for deciding one LoadBalancer's request. It normalizes the request, and
// looks up the addresses that the LoadBalancer already holds or is releasing.
func (l *Allocations) newChooser(n Request, applied func(Entry) bool) *chooser {
	n = l.Resolve(n)
	n.Ports = SortPorts(n.Ports)
	c := &chooser{Allocations: l, Request: n, applied: applied, newEntries: map[string]int{}, releasedPorts: map[string]int{}}
	var allocated []Entry
	for _, e := range l.HeldBy(n.Ref) {
		switch e.Phase {
		case Allocated:
			allocated = append(allocated, e)
		case Releasing:
			c.allReleasing = append(c.allReleasing, e)
		}
	}
	c.allAllocated, c.portsHeld = allocated, len(portsOf(n.Ref, allocated))
	return c
}

// decide chooses an address for each IP family that the LoadBalancer requests, and lists the held addresses that are
// no longer needed. If it gets no address, or lacks a required family, the LoadBalancer keeps what it has and the
// Decision gives the reason.
func (c *chooser) decide() Decision {
	n, allocated := c.Request, c.allAllocated
	families := n.Families
	if len(families) == 0 {
		families = []Family{AnyFamily}
	}
	if p := checkRequestedFamilies(n.Addresses, families); p != nil && len(allocated)+len(n.Published) == 0 {
		return Decision{Reason: p.Reason, Message: p.Message}
	} else if p != nil {
		c.problem = p
	}
	d := Decision{}
	var missing *diagnostic.Problem
	var blocked *diagnostic.Problem // why a family is unavailable, whatever IPAM providers answer
	families, gone := c.partitionFamilies(families)
	for _, f := range append(families, gone...) {
		if slices.Contains(gone, f) {
			if len(d.Steps) > 0 {
				continue // Skip this IP family: no proxy host has it anymore, and the LoadBalancer has an address in the other family.
			}
			clear(c.releasedPorts) // The LoadBalancer got no address in the IP family that the hosts still have, so do not release its existing ports.
		}
		wanted := len(c.wants)
		s, p := c.chooseFamily(f)
		if len(s) == 0 && len(c.wants) == wanted {
			blocked = p
		}
		switch {
		case len(s) > 0:
			d.Steps = append(d.Steps, s...)
			c.recordProblem(p)
		case missing == nil || missing.Reason == clusterv1.ReasonFamilyNotInPool && !n.RequireAllFamilies:
			missing = p
		}
	}
	if blocked != nil && n.RequireAllFamilies && len(c.wants) > 0 {
		c.wants = nil // The request could not use an address of the other family.
		missing = blocked
	}
	if missing != nil && (n.RequireAllFamilies || len(d.Steps) == 0) {
		return c.keepExisting(d, missing)
	}
	if missing != nil && missing.Reason != clusterv1.ReasonFamilyNotInPool {
		c.recordProblem(missing)
	}
	d.PrefersAnotherFamily = missing != nil && missing.Reason == clusterv1.ReasonFamilyNotInPool
	d.Surplus = c.releasable(without(allocated, d.Steps))
	return c.finish(d)
}

// partitionFamilies splits families into those to keep and those to give up. A PreferDualStack
// LoadBalancer that uses proxy host addresses gives up an IP family once no host has an address of
// that family. The LoadBalancer's ports in that family are about to be released, so they do not
// count against the per-tenant limit.
func (c *chooser) partitionFamilies(families []Family) (present, gone []Family) {
	if c.RequireAllFamilies || len(families) < 2 {
		return families, nil
	}
	for _, f := range families {
		c.family = f
		of := slices.DeleteFunc(slices.Clone(c.allAllocated), func(e Entry) bool { return !f.Has(e.Address) })
		if len(of) == 0 || len(c.requested()) > 0 || slices.ContainsFunc(of, func(e Entry) bool { return !c.lostHostFamily(e) }) {
			present = append(present, f)
			continue
		}
		gone = append(gone, f)
		for _, e := range c.releasable(of) {
			c.releasedPorts[e.Pool]++
		}
	}
	return present, gone
}

// keepExisting returns the decision for a request whose required family is unavailable. The
// LoadBalancer keeps its current addresses and gets no new ones.
func (c *chooser) keepExisting(d Decision, missing *diagnostic.Problem) Decision {
	d.Steps = slices.DeleteFunc(d.Steps, func(s Step) bool {
		return !slices.ContainsFunc(c.allAllocated, func(e Entry) bool { return e.Name == s.Entry.Name })
	})
	if len(c.allAllocated) == 0 {
		return Decision{Reason: missing.Reason, Message: missing.Message}
	}
	for _, e := range without(c.allAllocated, d.Steps) {
		s, p := c.keep(e)
		d.Steps = append(d.Steps, s)
		c.recordProblem(p)
	}
	names := make([]string, 0, len(d.Steps))
	for _, s := range d.Steps {
		if name := c.describeAddress(s.Entry); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	c.problem = diagnostic.Problemf(missing.Reason, "%s Meanwhile, the load balancer keeps %s.", missing.Message, joinOrNone(names))
	d.MissingFamily = true
	return c.finish(d)
}

func (c *chooser) finish(d Decision) Decision {
	c.storeSettings(d.Steps)
	c.storeNAT(d.Steps)
	if c.problem != nil {
		d.Reason, d.Message = c.problem.Reason, c.problem.Message
	}
	return d
}

// checkRequestedFamilies returns a problem if a requested address belongs to none of the families.
func checkRequestedFamilies(requested []netip.Addr, families []Family) *diagnostic.Problem {
	for _, a := range requested {
		if !slices.ContainsFunc(families, func(f Family) bool { return f.Has(a) }) {
			return diagnostic.Problemf(clusterv1.ReasonInvalid, "The requested address %s is of family %s, which is not listed in ipFamilies. Add the family, or request another address.", a, FamilyOf(a))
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
