//go:build e2e

package dataplanetest_test

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/dataplanetest"
)

func TestHostPortsStayPrivate(t *testing.T) {
	for _, f := range factories() {
		dataplanetest.RunHostPorts(t, f)
	}
}

func TestTranslatedHostPortsStayPrivate(t *testing.T) {
	for _, f := range factories() {
		dataplanetest.RunTranslatedHostPorts(t, f)
	}
}

func TestUnservedTrafficDoesNotLoop(t *testing.T) {
	for _, f := range factories() {
		if f.Addresses == dataplanetest.Routed {
			dataplanetest.RunLoops(t, f)
		}
	}
}
