package envoy

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

func TestTunnelLimitsAgeOfConnectionsButNotOfStreams(t *testing.T) {
	options := protocolOptions(&layer7.Backend{Tunneled: true}).GetCommonHttpProtocolOptions()
	if options.GetMaxConnectionDuration().AsDuration() != 30*time.Second || options.GetMaxStreamDuration() != nil {
		t.Errorf("got %v", options)
	}
}
