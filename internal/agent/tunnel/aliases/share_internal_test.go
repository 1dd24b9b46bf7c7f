package aliases

import (
	"encoding/json"
	"math"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/tunnel"
	v1 "k8s.io/api/core/v1"
)

// publishMany publishes addresses that are not Pods in the namespace "noisy". It returns how many get an alias.
func (f *fixture) publishMany(targets, ports int) (int, *diagnostic.Problem) {
	f.Helper()
	f.must(f.table.read(f.Context()))
	f.table.networks = map[string]string{"noisy": "10.0.0.0/8"}
	set := syncer.TargetSet{Origin: "Service/noisy/many", Name: "many", Namespace: "noisy"}
	for i := range targets {
		address := netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})
		set.Targets = append(set.Targets, v1alpha1.Target{Addresses: []string{address.String()}})
	}
	for i := range ports {
		set.Ports = append(set.Ports, syncer.TargetPort{Number: int32(10000 + i)})
	}

	published, problem, err := f.table.Publish(f.Context(), set)
	f.must(err)
	return len(published), problem
}

// expectRoomForNeighbor checks that another namespace can publish a port, and that the API server would store the table.
func (f *fixture) expectRoomForNeighbor(port int32) {
	f.Helper()
	if len(f.publish(podIP, port)) != 1 {
		f.Error("the neighbor has no alias")
	}
	for _, shard := range f.shards() {
		size := 0
		for _, value := range shard.Data {
			size += len(value)
		}
		if size > v1.MaxSecretSize {
			f.Errorf("ConfigMap %s has %d bytes", shard.Name, size)
		}
	}
}

func (f *fixture) expectRefusal(problem *diagnostic.Problem, text string) {
	f.Helper()
	if problem == nil || !strings.Contains(problem.Message, "namespace noisy") || !strings.Contains(problem.Message, text) {
		f.Errorf("got the problem %v, want one about %q", problem, text)
	}
}

func TestDrainOfManyPortsFitsAndEnds(t *testing.T) {
	f := newFixture(t)
	f.publishMany(250, 100)
	f.table.Withdraw("Service/noisy/many", "")
	f.sweep(0)
	f.expectRoomForNeighbor(80)

	f.sweep(2 * time.Hour)
	f.expect("252:{10.244.0.5 [80] []}")
}

func TestGrowingAliasesLeaveRoomInTheirConfigMap(t *testing.T) {
	f := newFixture(t)
	f.publish(podIP, 80)
	f.publishMany(200, 1)
	published, problem := f.publishMany(200, 1000)
	f.expectRefusal(problem, "ConfigMap")
	if published < 100 {
		t.Errorf("got %d targets, want those that fit", published)
	}
	f.expectRoomForNeighbor(81)
}

func TestLargeAliasesSpreadOverConfigMaps(t *testing.T) {
	f := newFixture(t)
	published, problem := f.publishMany(250, 1000)
	f.expectRefusal(problem, "250000 ports")
	if published != 200 {
		t.Errorf("got %d targets, want 200, which have four fifths of all ports", published)
	}
	f.expectRoomForNeighbor(80)
}

func TestReservedAliasesCountForTheirNamespace(t *testing.T) {
	f := newFixture(t)
	f.must(f.table.read(t.Context()))
	for index := range maxAliases * 4 / 5 {
		f.table.entries[index+2] = &entry{Target: tunnel.Target{Address: netip.MustParseAddr("10.2.0.1")}, Owner: owner{"noisy", "gone", "gone"}}
	}
	f.sweep(0)
	f.restart()

	_, problem := f.publishMany(1, 1)
	f.expectRefusal(problem, "aliases")
	f.expectRoomForNeighbor(80)

	retries := 0
	f.table.changed = func() { retries++ }
	f.sweep(0)
	f.sweep(2 * time.Hour)
	f.sweep(3 * time.Hour)
	if retries != 1 {
		t.Errorf("got %d retries, want 1", retries)
	}
	if _, problem := f.publishMany(1, 1); problem != nil {
		t.Errorf("got the problem %v after the reservations ended", problem)
	}
}

func TestGuardKeepsNamespaceOfReservedAlias(t *testing.T) {
	f := newFixture(t)
	f.publish(podIP, 80)
	f.must(f.api.Delete(t.Context(), f.pod))
	f.must(closeStale(t.Context(), f.api, f.api))
	f.restart()
	f.must(f.table.read(t.Context()))
	if got := f.table.shareOf("shop").aliases.own; got != 1 {
		t.Errorf("got %d aliases for the namespace, want 1", got)
	}
}

func TestStoredBytesIsAnUpperBound(t *testing.T) {
	deadline := time.Date(2030, 1, 1, 0, 0, 0, 1, time.FixedZone("", 3600))
	e := entry{Owner: owner{"shop", "web", "uid"}, DrainTimeout: math.MaxInt64, Draining: map[string]time.Time{}}
	e.Address = netip.MustParseAddr("fd00:1111:2222:3333:4444:5555:6666:7777")
	e.UDP = []uint16{65535}
	e.Publisher = "shop/" + strings.Repeat("x", 63)
	for port := range uint16(2 * maxStoredDeadlines) {
		e.TCP = append(e.TCP, 60000+port)
		e.Draining[portKey(syncer.TargetPort{Number: 60000 + int32(port)})] = deadline
		encoded, err := json.Marshal(e.stored())
		if bound := storedBytes(e.Owner, e.portCount()); err != nil || len(encoded) > bound {
			t.Fatalf("got %d bytes and error %v, want at most %d bytes", len(encoded), err, bound)
		}
	}
}
