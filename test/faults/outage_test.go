//go:build long

package faults

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/fleet"
)

func TestHubOutage(t *testing.T) {
	runScenarios(t, fleet.Options{Dataplane: "nftables", Namespaces: true}, []scenario{{name: "APIServerDown", run: hubOutage}})
}
