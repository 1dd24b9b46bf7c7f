// Package verdict defines the one answer to "can this proxy serve this address, and is its configuration
// current?".
//
//	                              ┌─▶ heartbeats ───▶ ARP, NDP and BGP
//	monitor.Monitor ─▶ Verdict ───┤
//	                              └─▶ Proxy status ─▶ external load balancers, conditions, the CLI
//
// A proxy assesses only itself. The readers compare the verdicts of a pool, and use the best proxies that there
// are, so a fault that all proxies share moves no traffic. docs/concepts/health.md describes the mechanisms.
package verdict

import (
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// Verdict describes one proxy. Its map must not be modified.
type Verdict struct {
	// Fitness is empty while it is unknown, which counts as fit.
	Fitness v1alpha1.ProxyFitness
	Contact Contact
	// Addresses has no entry for the addresses that the proxy is known to serve fully.
	Addresses map[netip.Addr]Finding
}

// Contact says how recently the hub has confirmed that a proxy follows its configuration.
type Contact int

const (
	// Unconfirmed means that the process has not both loaded the hub's configuration and renewed its Lease yet.
	Unconfirmed Contact = iota
	// Current means that the last renewal of the Lease succeeded on time.
	Current
	// Late means that a renewal is overdue, as it is while an API server restarts.
	Late
	// Lost means that the Lease is about to expire.
	Lost
	// Expired means that the manager no longer waits for the proxy before it reports a change as applied.
	Expired
)

// These durations start when a proxy sends a Lease renewal that succeeds.
const (
	// RenewInterval is when it sends the next one.
	RenewInterval = 10 * time.Second
	lateAfter     = RenewInterval + 2*time.Second
	// lostAfter leaves time to move the addresses, and to tell the manager, before the Lease expires.
	lostAfter     = 20 * time.Second
	LeaseDuration = 30 * time.Second
)

// ContactAfter returns the Contact of a proxy whose last successful renewal has the given age.
func ContactAfter(age time.Duration) Contact {
	switch {
	case age < lateAfter:
		return Current
	case age < lostAfter:
		return Late
	case age < LeaseDuration:
		return Lost
	default:
		return Expired
	}
}

// Impairment says how far a proxy falls short of serving an address. The zero value means not at all.
type Impairment struct {
	// Faults counts the parts of the address that do not work on this proxy. Unchecked counts the other
	// parts whose first health checks or test connections have not finished.
	Faults, Unchecked int
	// Margin is how many fewer faults a peer must have for the address to move. It is at least 1 if there
	// are faults.
	Margin uint8
	// NeedsTraffic is true if only the proxy that has the address can tell whether it works there. A proxy
	// that has given such an address up does not take it back from a peer without faults.
	NeedsTraffic bool
}

// IsWorseThan reports whether the address should move to a peer with the given number of faults.
func (i Impairment) IsWorseThan(faults int) bool { return i.Faults-max(int(i.Margin), 1) >= faults }

// IsUnchecked reports whether the unchecked parts could make the address move. One tenant's cannot if tenants
// share the address.
func (i Impairment) IsUnchecked() bool { return i.Unchecked >= max(int(i.Margin), 1) }

// Finding describes an address that a proxy does not fully serve.
type Finding struct {
	Impairment
	// Cause describes one of the faults and its fix, for the hub administrator. It may be empty.
	Cause string
	// Unusable is true if every backend of the address has a fault.
	Unusable bool
	// OfHost is true if a fault is certainly on the proxy's host. Otherwise, the targets may have failed
	// for everyone, and the other proxies may be about to notice.
	OfHost bool
}

// ToStatus returns a Proxy's status.impairedAddresses, for the addresses that include accepts. The
// caller selects those behind an external load balancer. A proxy cannot yield such an address to a
// peer by itself, so it publishes its faults and its unchecked parts, and the external load balancer is
// pointed at the proxies that serve the address best. Margin says how much better a peer must be.
func ToStatus(findings map[netip.Addr]Finding, include func(netip.Addr) bool) []v1alpha1.ImpairedAddress {
	const maxCauses, maxCauseLength = 10, 1000

	var addresses []netip.Addr
	for a, f := range findings {
		if (f.Faults > 0 || f.IsUnchecked()) && include(a) {
			addresses = append(addresses, a)
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	// One tenant's failing targets must not push the faults of the host out of a full list.
	ofHost := slices.DeleteFunc(slices.Clone(addresses), func(a netip.Addr) bool { return !findings[a].OfHost })
	addresses = append(ofHost, slices.DeleteFunc(addresses, func(a netip.Addr) bool { return findings[a].OfHost })...)

	var list []v1alpha1.ImpairedAddress
	for i, a := range addresses[:min(len(addresses), v1alpha1.MaxImpairedAddresses)] {
		f := findings[a]
		entry := v1alpha1.ImpairedAddress{
			Address:   a.String(),
			Faults:    int32(f.Faults),
			Unchecked: int32(f.Unchecked),
			Unusable:  f.Unusable,
			Margin:    int32(max(f.Margin, 1)),
			OfHost:    f.OfHost,
		}
		if i < maxCauses {
			entry.Cause = diagnostic.Truncate(f.Cause, maxCauseLength)
		}
		list = append(list, entry)
	}
	return list
}

// FromStatus is the inverse of ToStatus. It skips invalid addresses, and returns nil for an empty list.
func FromStatus(list []v1alpha1.ImpairedAddress) map[netip.Addr]Finding {
	if len(list) == 0 {
		return nil
	}

	findings := make(map[netip.Addr]Finding, len(list))
	for _, entry := range list {
		if a, err := netip.ParseAddr(entry.Address); err == nil {
			impairment := Impairment{Faults: int(entry.Faults), Unchecked: int(entry.Unchecked), Margin: uint8(entry.Margin)}
			findings[a] = Finding{Impairment: impairment, Cause: entry.Cause, Unusable: entry.Unusable, OfHost: entry.OfHost}
		}
	}
	return findings
}
