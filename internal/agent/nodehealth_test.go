package agent_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// setNodeHealth sets the status of the Node TargetGroup, as the manager would.
func (w *testEnv) setNodeHealth(members, targets string) {
	w.Helper()
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: w.nodeGroup()}}
	w.must(w.hub.api.Status().Patch(w.Context(), g, client.RawPatch(types.MergePatchType, []byte(`{"status":{"targetSummary":"`+members+`","targets":`+targets+`}}`))))
}

// waitForClusterEvent waits for a cluster-wide event with the given reason and returns its note.
func (w *testEnv) waitForClusterEvent(reason string) (note string) {
	w.Helper()
	w.eventually("an event "+reason, func(ctx context.Context) error {
		list := &eventsv1.EventList{}
		if err := w.tenant.api.List(ctx, list, client.InNamespace(metav1.NamespaceDefault)); err != nil {
			return err
		}
		for _, e := range list.Items {
			if e.Regarding.Name == metav1.NamespaceSystem && e.Reason == reason {
				note = e.Note
				return nil
			}
		}
		return errors.New("none")
	})
	return note
}

// When all Nodes are unhealthy, the agent emits one warning and one recovery event, regardless of
// the number of Services.
func TestUnhealthyNodesEmitOneEvent(t *testing.T) {
	const services = 50
	w := newTestEnv(t)
	w.addNode("n1", "127.97.33.1")
	w.waitForNodes("n1/127.97.33.1/Serving")
	for i := range services {
		w.create(fmt.Sprintf("web-%d", i))
	}
	for i := range services {
		w.waitForReason(fmt.Sprintf("web-%d", i), clusterv1.ReasonProgrammed)
	}
	count := w.countWrites()
	w.setNodeHealth("0/1", `[{"name":"n1","uid":"x","state":"unhealthy","message":"connection refused","since":"2026-01-01T00:00:00Z"}]`)
	if note := w.waitForClusterEvent(v1alpha1.ReasonTargetsUnhealthy); !strings.Contains(note, "no Node passes its health check (n1: connection refused)") {
		t.Errorf("unexpected event note %q", note)
	}
	w.setNodeHealth("1/1", `[]`)
	w.waitForClusterEvent(clusterv1.ReasonAsExpected)
	if got := count.writes(); len(got) != 2 {
		t.Errorf("%d writes for %d Services:%s", len(got), services, formatWrites(got))
	}
}
