//go:build long

package survival

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/fleet"
)

// nftablesScenarios run with forwarding in the kernel, where a proxy crash must not break
// connections.
var inKernel = []scenario{
	{name: "StoppedProxy", run: stoppedProxy},
	{name: "HealthChecksBlocked", run: blindProxy},
	{name: "HangingNode", run: hangingNode},
	{name: "LeaderOverlap", run: leaderOverlap},
	{name: "RandomCrashes", run: killedParts, kills: true},
	{name: "HubRestored", run: hubRestored},
	{name: "TenantLost", run: tenantLost, once: true},
}

// builtinScenarios run with forwarding in the proxy process.
var inProcess = []scenario{
	{name: "StoppedNode", run: stoppedNode},
	{name: "StaleCheckpoint", run: returnedProxy},
	{name: "FencedProxy", run: fencedProxy},
	{name: "DuplicateName", run: sameName},
	{name: "TenantRestored", run: tenantRestored},
	{name: "SecondCluster", run: secondCluster},
	{name: "NodesWithoutKubeProxy", run: nodesWithoutKubeProxy},
	{name: "TenantDeleted", run: tenantDeleted, once: true},
}

func TestInKernel(t *testing.T) {
	survive(t, fleet.Options{Dataplane: "nftables", Namespaces: true}, inKernel)
}

func TestInProcess(t *testing.T) {
	survive(t, fleet.Options{}, inProcess)
}
