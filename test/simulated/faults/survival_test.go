//go:build long

package faults

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/fleet"
)

// nftablesScenarios run with forwarding in the kernel, where a proxy crash must not break
// connections.
var nftablesScenarios = []scenario{
	{name: "StoppedProxy", run: stoppedProxy},
	{name: "HealthChecksBlocked", run: healthChecksBlocked},
	{name: "HangingNode", run: hangingNode},
	{name: "LeaderOverlap", run: leaderOverlap},
	{name: "RandomCrashes", run: randomCrashes, expectsCrashes: true},
	{name: "HubRestored", run: hubRestored},
	{name: "TenantLost", run: tenantLost, once: true},
}

// builtinScenarios run with forwarding in the proxy process.
var builtinScenarios = []scenario{
	{name: "StoppedNode", run: stoppedNode},
	{name: "StaleCheckpoint", run: staleCheckpoint},
	{name: "FencedProxy", run: fencedProxy},
	{name: "DuplicateName", run: duplicateName},
	{name: "TenantRestored", run: tenantRestored},
	{name: "SecondCluster", run: secondCluster},
	{name: "NodesWithoutKubeProxy", run: nodesWithoutKubeProxy},
	{name: "TenantDeleted", run: tenantDeleted, once: true},
}

func TestNftablesFaults(t *testing.T) {
	runScenarios(t, fleet.Options{Dataplane: "nftables", Namespaces: true}, nftablesScenarios)
}

func TestBuiltinFaults(t *testing.T) {
	runScenarios(t, fleet.Options{}, builtinScenarios)
}
