//go:build e2e

package capi_test

import "testing"

// TestRolloutLosesNoRequests upgrades a control plane of three Machines behind an nftables proxy.
func TestRolloutLosesNoRequests(t *testing.T) {
	variant{1, dataPlanes[1], withHooks}.start(newHub(t)).runScenario(scenarios[0])
}
