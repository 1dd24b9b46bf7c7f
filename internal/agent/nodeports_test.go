package agent_test

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"k8s.io/apimachinery/pkg/api/meta"
)

func TestServiceIsProgrammedOnceNodePortIsOpen(t *testing.T) {
	w := newTestEnv(t)
	w.nodePorts.Closed.Store(true)
	w.create("web")
	if s := w.waitForPublished("web"); meta.IsStatusConditionTrue(s.Status.Conditions, feedback.ConditionProgrammed) {
		t.Errorf("got the conditions %+v while the node port is closed", s.Status.Conditions)
	}

	w.nodePorts.Closed.Store(false)
	w.waitForCondition("web", clusterv1.ReasonProgrammed)
}
