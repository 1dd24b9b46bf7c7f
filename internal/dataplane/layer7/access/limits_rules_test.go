package access

import (
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestGenerousRuleDoesNotUseUpLimitOfStrictRule(t *testing.T) {
	var table clientTable
	client := netip.MustParseAddr("192.0.2.1")
	admit := func(concurrent int) bool {
		limits := Limits{Route: "shop", ClientLimits: lb.ClientLimits{ConcurrentRequests: concurrent}}
		_, ok := table.admit(limits.keyOf(client), limits.ClientLimits, time.Now())
		return ok
	}

	if !admit(100) || !admit(1) {
		t.Error("the first request for each rule was not admitted")
	}
	if admit(1) {
		t.Error("the second request for the strict rule was admitted")
	}
}
