package direct

import (
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

var _ dataplane.TargetMonitor = (*Forwarder)(nil)

// TargetFaults implements dataplane.TargetMonitor. For each directly forwarded pool, it returns the nodes
// that may pass their health check, but at which direct forwarding fails: those on another subnet, those that
// ignore the probe, and those that answer ARP for load balancer addresses.
func (f *Forwarder) TargetFaults() (map[dataplane.PoolRef][]dataplane.TargetFault, error) {
	if !f.tableState().exists {
		return nil, nil
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	faults := map[dataplane.PoolRef][]dataplane.TargetFault{}
	for _, c := range f.model.caches {
		for _, g := range c.groups {
			ofGroup := f.model.nodes.groupFaults(g)
			for p := range g.profiles {
				ofProfile := f.model.healthyOnly(p, ofGroup)
				if len(ofProfile) == 0 {
					continue
				}
				for front := range p.frontends {
					faults[poolRef(front.Frontend)] = ofProfile
				}
			}
		}
	}
	return faults, nil
}

// Handshakes implements dataplane.HandshakeCounter.
func (f *Forwarder) Handshakes() (map[lb.Socket]dataplane.Outcomes, error) {
	return f.layout.handshakes.Read(f.reads)
}

// healthyOnly omits the faults of targets that fail the profile's health check, such as nodes without a Pod
// of a Local Service, because they get no clients anyway. A node that answers ARP requests for load balancer
// addresses attracts traffic regardless of its health, so that fault is kept.
func (m *model) healthyOnly(p *profile, all []dataplane.TargetFault) (faults []dataplane.TargetFault) {
	for _, fault := range all {
		if fault.Cause == causeClaimsAddresses || m.config.Health.Status(p.key.Check, fault.Address) != lb.Unhealthy {
			faults = append(faults, fault)
		}
	}
	return faults
}

// readCounters adds the kernel's counters to each tenant's totals. If a cache has counted uncached packets
// since the last call, it marks the cache as overflowed and incomplete, and schedules a scan.
func (k *kernelTable) readCounters(now time.Time) {
	counters, err := k.layout.Counters(k.conn)
	if err != nil {
		return // The next attempt follows shortly.
	}

	k.denied = counters[counterDenied]
	for _, c := range k.model.caches {
		limited, uncached := counters[c.name(counterLimited)], counters[c.name(counterUncached)]
		c.totals.Limited += limited - min(c.limited, limited)
		c.totals.Uncached += uncached - min(c.uncached, uncached)
		if uncached > c.uncached {
			c.overflowedAt = now
			c.completeAt = now.Add(tcpTimeout)
			c.scanBy(now)
		}
		c.limited, c.uncached = limited, uncached
	}
}

// TenantCounts holds totals since a tenant got its first directly forwarded frontend.
type TenantCounts struct {
	// Limited counts the new flows that exceeded the tenant's connection rate.
	Limited uint64
	// Uncached counts the packets whose flow did not fit the tenant's cache.
	Uncached uint64
}

// Counts returns the totals of each tenant, and the number of packets from outside the source ranges. They can
// be a second old.
func (f *Forwarder) Counts() (tenants map[lb.TenantID]TenantCounts, denied uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	tenants = map[lb.TenantID]TenantCounts{}
	for _, c := range f.model.caches {
		sum := tenants[c.tenant]
		sum.Limited += c.totals.Limited
		sum.Uncached += c.totals.Uncached
		tenants[c.tenant] = sum
	}
	return tenants, f.table.denied
}

// Connections returns the number of flows that each directly forwarded socket has accepted so far, for the
// proxy's Prometheus counters. It does not count open flows, and the numbers can restart from 0.
func (f *Forwarder) Connections() (map[lb.Socket]uint64, error) {
	before := f.tableState()
	if !before.exists {
		return nil, nil
	}

	counts := map[lb.Socket]uint64{}
	for _, family := range f.layout.families() {
		err := f.layout.Elements(f.reads, family.counters[portcount.Accepted], func(e nft.Element) {
			counts[family.decodeSocket(e.Key)] = e.Packets
		})
		if err != nil {
			return nil, err
		}
	}
	if f.tableState() != before { // See Samples.
		return nil, nl.ErrInterrupted
	}
	return counts, nil
}
