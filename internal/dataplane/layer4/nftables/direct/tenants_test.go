package direct

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// fleetWith returns 20 tenants that each have one node, and the tenant shop with the given nodes.
func fleetWith(nodes ...netip.Addr) *lb.Config {
	config := configFor("shop", vip, nodes...)
	address := vip
	for i := range 20 {
		address = address.Next()
		maps.Copy(config.Tenants, configFor(lb.TenantID(fmt.Sprint("t", i)), address, nodeAddress(100+i)).Tenants)
	}
	return config
}

func flowsTo(target netip.Addr, count int) (flows []dataplane.Flow) {
	for port := range count {
		flows = append(flows, dataplane.Flow{Client: netip.AddrPortFrom(vip, uint16(port)), Target: target})
	}
	return flows
}

func TestTenantCannotUseUpSharedFlows(t *testing.T) {
	small, medium, large := nodeAddress(1), nodeAddress(2), nodeAddress(3)
	byTenant := map[lb.TenantID][]dataplane.Flow{"small": flowsTo(small, 10), "medium": flowsTo(medium, 50), "large": flowsTo(large, 1000)}

	for limit, want := range map[int]map[netip.Addr]int{
		2000: {small: 10, medium: 50, large: 1000},
		200:  {small: 10, medium: 50, large: 140},
		90:   {small: 10, medium: 40, large: 40},
	} {
		flows, _ := shareFairly(byTenant, limit)
		got := map[netip.Addr]int{}
		for _, flow := range flows {
			got[flow.Target]++
		}
		if !maps.Equal(got, want) {
			t.Errorf("limit %d: got %v flows, want %v", limit, got, want)
		}
	}
}

func TestScanPublishesOnlyChangedFlowsOfItsTenant(t *testing.T) {
	f := newOffline()
	f.model.planConfig(fleetWith(nodeAddress(2)), epoch)
	flows := flowsTo(nodeAddress(2), 3)
	f.model.cachesOf("t0")[0].displaced[0] = flowsTo(nodeAddress(100), 5)

	for _, wantSignals := range []int{1, 0} {
		f.peers.recordDisplaced(onlyCache(f), flows)
		if got := len(f.DisplacedFlows()); got != len(flows) || len(f.peers.changed) != wantSignals {
			t.Fatalf("got %d flows and %d signals, want %d and %d", got, len(f.peers.changed), len(flows), wantSignals)
		}
		f.peers.changed = make(chan struct{}, 1)
	}
}

func TestObservationReadsOnlyCachesWithDrains(t *testing.T) {
	f := newOffline()
	f.model.planConfig(fleetWith(nodeAddress(2), nodeAddress(3)), epoch)
	f.model.planConfig(fleetWith(nodeAddress(2)), epoch)
	f.publish(epoch)

	if draining := f.Observe().Draining; len(f.model.draining) != 1 || len(draining["shop"]) != 1 {
		t.Errorf("%d caches are read and the drains are %v, want one of each", len(f.model.draining), draining)
	}
}

func TestNewNodeIsProbedWithoutReadingOthers(t *testing.T) {
	f := newOffline()
	answerAll := func(now time.Time) (due []node, wait time.Duration) {
		answeredAt := map[uint16]time.Time{}
		for _, n := range f.model.nodes.byAddress {
			answeredAt[n.probePort()] = now
		}
		return f.prober.updateProbes(answeredAt, map[neighbor]net.HardwareAddr{}, now)
	}
	f.model.planConfig(fleetWith(nodeAddress(2)), epoch)
	answerAll(epoch)
	answerAll(epoch.Add(undecidedProbeInterval))

	now := epoch.Add(time.Second)
	f.model.planConfig(fleetWith(nodeAddress(2), nodeAddress(3)), now)
	if got := slices.Collect(maps.Keys(f.prober.nodesOfRound(now))); len(got) != 1 || got[0].address != nodeAddress(3) {
		t.Fatalf("the round has %d nodes, want only the new one", len(got))
	}
	if due, wait := answerAll(now); len(due) != 1 || wait != undecidedProbeInterval {
		t.Fatalf("got %d probes and the next round in %s, want 1 and %s", len(due), wait, undecidedProbeInterval)
	}

	now = now.Add(undecidedProbeInterval)
	_, wait := answerAll(now)
	if next := now.Add(wait); !next.Equal(epoch.Add(probeInterval)) {
		t.Errorf("the complete round has moved to %s", next.Sub(epoch))
	}
	if due, _ := answerAll(now.Add(wait)); len(due) != len(f.model.nodes.byAddress) {
		t.Errorf("the complete round probes %d of %d nodes", len(due), len(f.model.nodes.byAddress))
	}
}
