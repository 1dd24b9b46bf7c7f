package proxystate

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestAddressOfDeletedNamespaceWaitsForItsConnections(t *testing.T) {
	release := Release{Name: "192.0.2.1", LacksNamespace: true}
	for name, c := range map[string]struct {
		draining []string
		waits    bool
	}{
		"no connections":   {nil, false},
		"another address":  {[]string{"192.0.2.2"}, false},
		"open connections": {[]string{"192.0.2.1"}, true},
		"full list":        {slices.Repeat([]string{"192.0.2.2"}, v1alpha1.MaxDrainingAddresses), true},
	} {
		p := &Proxy{Name: "edge-1", Live: true, Renewed: true, Reported: true, DrainingAddresses: c.draining}
		if got := PendingRelease(release, []*Proxy{p}); (len(got) > 0) != c.waits {
			t.Errorf("%s: the release waits for %v", name, got)
		}
	}
}
