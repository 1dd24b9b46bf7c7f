package config_test

import (
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
)

func TestEnvoyBootstrapIsTheTestedOne(t *testing.T) {
	if got, want := string(read(t, "proxy-envoy/envoy.json")), string(envoy.Bootstrap("/run/fairlead/envoy")); got != want {
		t.Errorf("proxy-envoy/envoy.json is out of date; replace it with:\n%s", want)
	}
}
