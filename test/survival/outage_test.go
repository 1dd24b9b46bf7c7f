//go:build long

package survival

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/fleet"
)

func TestHubOutage(t *testing.T) {
	runScenarios(t, fleet.Options{Dataplane: "nftables", Namespaces: true}, []scenario{{name: "APIServerDown", run: hubOutage}})
}
