//go:build long

package faults

import "testing"

func TestHubOutage(t *testing.T) {
	newIngressFixture(t).run(t, []scenario{{name: "APIServerDown", run: withIngress(hubOutage)}})
}
