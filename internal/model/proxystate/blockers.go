package proxystate

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// Blockers lists the proxies that may be serving addresses for which the hub has no Address object.
// While there are any, allocating or releasing an address is unsafe.
type Blockers struct {
	// Unverified lists the live proxies that have not renewed their Lease since this manager started.
	// Their status cannot be trusted yet, because it may come from a backup.
	Unverified []*Proxy
	// Frozen lists the proxies, live or not, that keep serving their last configuration because the
	// hub was restored or replaced.
	Frozen []*Proxy
	// NoneReported is true if no proxy has reported a status. This matters only during a hub restore.
	NoneReported bool
}

// FindBlockers returns the proxies that block address allocation, in the given order.
func FindBlockers(proxies []*Proxy) Blockers {
	out := Blockers{NoneReported: true}
	for _, p := range proxies {
		out.NoneReported = out.NoneReported && p.InstanceID == "" && !p.OutOfService
		switch {
		case p.OutOfService:
		case p.Frozen():
			out.Frozen = append(out.Frozen, p)
		case p.Unverified():
			out.Unverified = append(out.Unverified, p)
		}
	}
	return out
}

// None reports whether no proxy blocks address allocation.
func (t *Blockers) None() bool { return len(t.Unverified)+len(t.Frozen) == 0 }

// Unverified reports whether the proxy's Lease has not expired, but has not been renewed since this
// manager started. The status of such a proxy may be stale.
func (p *Proxy) Unverified() bool { return p.Live && !p.Renewed }

// Frozen reports whether the proxy still serves its configuration from before the hub was restored
// or replaced, and ignores the current Address objects.
func (p *Proxy) Frozen() bool { return p.HubChanged != "" && p.Applied[Addresses] == 0 }

// FrozenMessage returns a condition message about proxies that keep serving their last
// configuration after a hub restore.
func FrozenMessage(frozen []*Proxy) string {
	var live, expired []string
	for _, p := range frozen {
		if p.Live {
			live = append(live, p.Name)
		} else {
			expired = append(expired, p.Name)
		}
	}
	if len(frozen) == 0 {
		return ""
	}

	out := []string{"The hub was restored or replaced, so address allocation and release are paused."}
	if len(live) > 0 {
		out = append(out, fmt.Sprintf("Proxies on their last known configuration: %s.", diagnostic.List(live, 3)))
	}
	if len(expired) > 0 {
		out = append(out, diagnostic.Sentence(diagnostic.UnreachableProxies(expired...)))
	}
	return strings.Join(out, " ")
}

// Messages for LoadBalancers that are waiting for an address. They omit proxy names so that a
// change to one proxy does not cause a status update on every LoadBalancer.
const (
	MessageFrozen       = "The hub was restored or replaced. Address allocation and release are paused until the addresses in use are recovered from the proxies. If this persists, ask the hub administrator to check the AddressPool's Degraded condition."
	MessageNoneReported = "The hub is being restored. Address allocation is paused until a proxy reports the addresses in use. Ask the hub administrator to start a proxy or set the AddressPool's spec.restoring to false."
	MessageUnverified   = "Waiting for a heartbeat from each proxy. This takes at most 30 seconds."
)
