package soak

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/sets"
)

func pairsOf(t Topology) (pairs []string) {
	settings := strings.Split(t.String(), ", ")
	for i, a := range settings {
		for _, b := range settings[i+1:] {
			pairs = append(pairs, fmt.Sprint(a, " with ", b))
		}
	}
	return pairs
}

func TestConsecutiveSeedsCoverAllSupportedPairs(t *testing.T) {
	supported := sets.New[string]()
	for i := range 3 * 3 * 2 * 2 * 2 {
		topology := Topology{
			Entry:   []Entry{ARP, BGP, External}[i%3],
			Targets: []Targets{NodePorts, Pods, Tunnel}[i/3%3],
			Direct:  i/9%2 == 1,
			IPv6:    i/18%2 == 1,
			Proxies: 2 + i/36,
		}
		if !topology.Direct || topology.Targets == NodePorts && topology.Entry != External {
			supported.Insert(pairsOf(topology)...)
		}
	}

	for block := range uint64(4) {
		covered := sets.New[string]()
		for row := range uint64(Topologies) {
			covered.Insert(pairsOf(TopologyOf(block*Topologies + row))...)
		}
		if !covered.Equal(supported) {
			t.Errorf("block %d differs in %q", block, sets.List(covered.SymmetricDifference(supported)))
		}
	}
}

func TestEveryFaultHasFailoverTime(t *testing.T) {
	for seed := range uint64(Topologies) {
		rounds := 0
		for round := range Rounds(seed) {
			for _, f := range round.Faults {
				FailoverTime(TopologyOf(seed), f) // It panics without a row.
			}
			if rounds++; rounds == 200 {
				break
			}
		}
	}
}

func TestUsersReadTheSameTables(t *testing.T) {
	page, err := os.ReadFile("../../../docs/concepts/health.md")
	if err != nil {
		t.Fatal(err)
	}
	times, waivers := Tables()
	for _, table := range []string{times, waivers} {
		if !strings.Contains(string(page), table+"\n") {
			t.Errorf("docs/concepts/health.md lacks this table:\n%s", table)
		}
	}
}
