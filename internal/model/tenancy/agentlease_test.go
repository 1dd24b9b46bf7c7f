package tenancy

import (
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
)

func TestAgentIsJudgedByItsOwnLeaseWithinLimits(t *testing.T) {
	for stated, want := range map[int32]time.Duration{
		80:    80 * time.Second,
		180:   3 * time.Minute,
		1:     80 * time.Second,
		86400: 3 * time.Minute,
	} {
		lease := &coordinationv1.Lease{Spec: coordinationv1.LeaseSpec{LeaseDurationSeconds: &stated}}
		if got := AgentTimeout(lease); got != want {
			t.Errorf("got %v for a Lease of %d seconds, want %v", got, stated, want)
		}
	}
}
