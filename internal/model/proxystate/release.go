package proxystate

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// Release identifies an Address that can be reused once every proxy has stopped serving it.
type Release struct {
	Name, UID string
	// Version is the resource version at which the Address entered the Releasing phase.
	Version Version
	// Namespaces lists the namespaces of the LoadBalancers that used the address. A proxy has one
	// ProxyReport per namespace, and must confirm the release in every listed namespace.
	Namespaces []string
	// LacksNamespace is true if Namespaces omits one that is gone or being deleted. A proxy can have no
	// ProxyReport there, so its status must show that it has stopped serving the address.
	LacksNamespace bool
	// IgnoreUnreachable skips proxies whose Lease has expired (unreachableProxyPolicy: Release).
	IgnoreUnreachable bool
}

// PendingRelease returns the proxies that have not confirmed the release of an address, in the
// given order. By default even an unreachable proxy must confirm, unless it is marked as out of
// service (spec.fenced) or decommissioned.
func PendingRelease(a Release, proxies []*Proxy) []Waiting {
	var out []Waiting
	for _, p := range proxies {
		if p.OutOfService || a.IgnoreUnreachable && !p.Live {
			continue
		}
		if reason := p.pendingReleaseReason(a); reason != "" {
			out = append(out, Waiting{p.Name, reason, !p.Live})
		}
	}
	return out
}

// pendingReleaseReason returns why p may still serve a released address, or "" if it has confirmed that it does not.
// The manager must not reuse the address until then. The reason is a phrase that follows the proxy's name.
func (p *Proxy) pendingReleaseReason(a Release) string {
	switch {
	case !p.Reported:
		return p.unreportedReason()
	case p.Frozen():
		return "is serving its last known configuration because the hub was restored or replaced"
	case p.Unverified():
		return "has not renewed its Lease since the manager started"
	case p.Applied[Addresses] < a.Version:
		return "has not applied the address release yet"
	case a.LacksNamespace && p.mayBeDraining(a.Name):
		return "has open connections"
	}
	for _, namespace := range a.Namespaces {
		if reason := p.staleReason(namespace); reason != "" {
			return reason
		}
		state := v1alpha1.ReportedState("")
		var open int64
		if r := p.Reports[namespace]; r != nil {
			if i := slices.IndexFunc(r.Addresses, func(e v1alpha1.ReportedAddress) bool { return e.Name == a.Name && e.UID == a.UID }); i >= 0 {
				state, open = r.Addresses[i].State, r.Addresses[i].OpenConnections
			}
		}
		switch {
		case state == v1alpha1.ReportedGone:
		case open > 0:
			return "has open connections"
		default:
			return "has not confirmed that it stopped serving the address"
		}
	}
	return ""
}

func (p *Proxy) mayBeDraining(address string) bool {
	return slices.Contains(p.DrainingAddresses, address) || len(p.DrainingAddresses) >= v1alpha1.MaxDrainingAddresses
}

// Removal identifies a target that must stop receiving traffic.
type Removal struct {
	Namespace                    string
	GroupUID, TargetUID, Address string
	// Version is the first resource version of the TargetGroup in which the target is draining or
	// absent.
	Version Version
}

// PendingRemoval returns the proxies that have not confirmed the removal of a target.
func PendingRemoval(m Removal, proxies []*Proxy) []Waiting {
	var out []Waiting
	for _, p := range proxies {
		if p.OutOfService {
			continue
		}
		if reason := p.pendingRemovalReason(m); reason != "" {
			out = append(out, Waiting{p.Name, reason, !p.Live})
		}
	}
	return out
}

// pendingRemovalReason returns why p may still send traffic to a removed target, or "" if it has confirmed that it
// does not. The reason is a phrase that follows the proxy's name.
func (p *Proxy) pendingRemovalReason(m Removal) string {
	if !p.Reported {
		return p.unreportedReason()
	}
	if p.Unverified() {
		return "has not renewed its Lease since the manager started"
	}
	if p.Applied[TargetGroups] < m.Version {
		return "has not applied the change yet"
	}
	if reason := p.staleReason(m.Namespace); reason != "" {
		return reason
	}
	gone := false
	if r := p.Reports[m.Namespace]; r != nil {
		for _, e := range r.Targets {
			if e.GroupUID != m.GroupUID || e.TargetUID != m.TargetUID || e.Address != m.Address {
				continue
			}
			switch e.State {
			case v1alpha1.ReportedGone:
				gone = true
			case v1alpha1.ReportedDraining:
				return "has open connections"
			}
		}
	}
	if !gone {
		return "has not confirmed the target's removal yet"
	}
	return ""
}

// unreportedReason returns the status message for a proxy that has not reported its status. A proxy
// that never contacted the hub may still serve a configuration saved on disk, so it blocks drains
// and address releases until an administrator acts.
func (p *Proxy) unreportedReason() string {
	if p.InstanceID == "" {
		return "has never connected to this hub (start the proxy, mark it as out of service with spec.fenced, or delete its Proxy object)"
	}
	if p.NotReady != "" && !p.Loading {
		return "is not ready (" + p.NotReady + ")"
	}
	return "has not reported its status yet"
}

// ReleaseBlockedMessage returns a condition message about the unreachable proxies that block releases.
func ReleaseBlockedMessage(proxies ...string) string {
	return "Addresses cannot be released because " + diagnostic.UnreachableProxies(proxies...) + "."
}
