package status

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/cli/clitest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestStuckDeletionIsUnhealthy(t *testing.T) {
	o := clitest.BaseObjects(t)
	for age, want := range map[time.Duration]bool{time.Second: true, time.Hour: false} {
		o.LoadBalancers[0].DeletionTimestamp = &metav1.Time{Time: o.Now.Add(-age)}
		if got := Summarize(o).Healthy; got != want {
			t.Errorf("deleting for %s: got healthy %t, want %t", age, got, want)
		}
	}
}
