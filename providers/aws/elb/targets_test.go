package elb

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/sdk/provider"
)

func TestUnhealthyTargetHasAWSDescription(t *testing.T) {
	const cause = "Target is in an Availability Zone that is not enabled for the load balancer"
	pools := []pool{
		{targets: []registration{{id: "10.0.0.1", health: provider.TargetUnhealthy, description: cause}}},
		{targets: []registration{{id: "10.0.0.1", health: provider.TargetAdding, description: "Target registration is in progress"}}},
	}

	want := []provider.TargetState{{Address: "10.0.0.1", Health: provider.TargetUnhealthy, Message: cause}}
	if got := targetStates(pools, nil); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
