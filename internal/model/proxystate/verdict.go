package proxystate

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/verdict"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Verdict returns the proxy's verdict as far as the hub knows it. Its addresses are those behind external load
// balancers. The proxies compare the announced ones among themselves.
func (p *Proxy) Verdict() verdict.Verdict {
	v := verdict.Verdict{Fitness: p.Fitness, Contact: verdict.Current, Addresses: p.Impaired}
	if p.OutOfService {
		v.Fitness = v1alpha1.ProxyStopping
	}

	if !p.Live {
		v.Contact = verdict.Expired
	} else if !p.Renewed || !p.Reported {
		v.Contact = verdict.Unconfirmed
	}
	return v
}

// HasProved reports whether the proxy has shown that it can serve an external address, at least in part.
func (p *Proxy) HasProved(a netip.Addr) bool {
	finding, isListed := p.Impaired[a]
	if !isListed && len(p.Impaired) >= v1alpha1.MaxImpairedAddresses {
		// The full list may omit the address. Faults alone must not keep the proxy out, because one tenant
		// could fill the list with them.
		for _, other := range p.Impaired {
			if other.IsUnchecked() {
				return false
			}
		}
	}
	return p.Serving() && !finding.Unusable && !finding.IsUnchecked()
}

// IsOutdone reports whether one of the peers serves an external address so much better that it should get the traffic.
func (p *Proxy) IsOutdone(a netip.Addr, peers []*Proxy) bool {
	return slices.ContainsFunc(peers, func(peer *Proxy) bool {
		theirs, isListed := peer.Impaired[a]
		if !isListed && !p.Impaired[a].OfHost && len(peer.Impaired) >= v1alpha1.MaxImpairedAddresses {
			return false // The peer's full list may omit the same fault.
		}
		return peer.Serving() && p.Impaired[a].IsWorseThan(theirs.Faults+theirs.Unchecked)
	})
}

// OutdoneAddresses returns the sorted addresses for which IsOutdone is true.
func (p *Proxy) OutdoneAddresses(pool []*Proxy) []netip.Addr {
	addresses := slices.SortedFunc(maps.Keys(p.Impaired), netip.Addr.Compare)
	return slices.DeleteFunc(addresses, func(a netip.Addr) bool { return !p.IsOutdone(a, pool) })
}

// keepsTraffic reports whether a starting proxy still gets the traffic of its previous process.
func (p *Proxy) keepsTraffic(pool []*Proxy) bool {
	lists := func(s Subnet) bool { return slices.Contains(s.Announcers, p.Name) }
	return p.ExternalTraffic.IsReady() || slices.ContainsFunc(pool, func(peer *Proxy) bool {
		return peer != p && peer.Serving() && slices.ContainsFunc(peer.Subnets, lists)
	})
}

// NotInForce returns the warning for an object whose last change the named proxies lack. The hub cannot tell
// whether clients still reach them: they may have open connections, or take the addresses back at any time.
func NotInForce(proxies []string) Problem {
	return Problem{
		Reason: v1alpha1.ReasonLeaseExpired,
		Message: fmt.Sprintf("the last change is %s: clients that still reach proxy %s get the previous configuration, including "+
			"its access rules; ask the hub administrator to reconnect or fence that proxy", notInForce, diagnostic.List(proxies, 3)),
	}
}

const notInForce = "not in force everywhere"

// WarnsNotInForce reports whether an object's Degraded condition has the warning of NotInForce. The condition has
// only one reason, so the warning is only a part of the message while traffic also fails.
func WarnsNotInForce(conditions []metav1.Condition) bool {
	degraded := meta.FindStatusCondition(conditions, clusterv1.ConditionDegraded)
	return degraded != nil && (degraded.Reason == v1alpha1.ReasonLeaseExpired || strings.Contains(degraded.Message, notInForce))
}
