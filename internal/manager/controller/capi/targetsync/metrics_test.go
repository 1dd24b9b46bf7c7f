package targetsync

import (
	"fmt"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"github.com/prometheus/client_golang/prometheus/testutil"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// The metrics count a Machine once for each of its LoadBalancers. A Machine deletion counts as
// blocked only if one of Fairlead's deletion hooks blocks it.
func TestMachinesAreCountedByState(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	kind := schema.GroupVersionKind{Group: "cluster.x-k8s.io", Version: "v1beta2", Kind: "Machine"}
	decided := func(state targetstate.State, hook bool) map[string]string {
		return targetstate.Annotate(nil, "lb-a", targetstate.Decision{State: state, Hook: hook}, clusterv1.HookPreDrain, false)
	}
	both := targetstate.Annotate(decided(targetstate.Active, true), "lb-b", targetstate.Decision{State: targetstate.Removing, Hook: true}, clusterv1.HookPreTerminate, false)
	foreign := map[string]string{"pre-drain.delete.hook.machine.cluster.x-k8s.io/other": "kcp"}
	var objects []runtime.Object
	for _, m := range []struct {
		name        string
		annotations map[string]string
		deleted     time.Duration
	}{
		{"active", decided(targetstate.Active, true), 0}, {"active-and-removing", both, time.Minute}, {"removing", decided(targetstate.Removing, true), time.Hour},
		{"removed", decided(targetstate.Removed, false), 2 * time.Hour}, {"foreign-hook", foreign, 3 * time.Hour}, {"not-a-target", nil, 0},
	} {
		u := &unstructured.Unstructured{}
		u.SetGroupVersionKind(kind)
		u.SetNamespace("default")
		u.SetName(m.name)
		u.SetAnnotations(m.annotations)
		if m.deleted > 0 {
			at := metav1.NewTime(now.Add(-m.deleted))
			u.SetDeletionTimestamp(&at)
			u.SetFinalizers([]string{"machine.cluster.x-k8s.io"})
		}
		objects = append(objects, u)
	}
	objects = append(objects, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Annotations: map[string]string{targetstate.StatusAnnotation: "blue/api=active,green/api=removing"}}})
	r := New(Options{Cache: fake.NewClientBuilder().WithRuntimeObjects(objects...).Build(), ProxyTracker: proxytracker.New(proxytracker.Options{Now: time.Now}), Now: func() time.Time { return now }})
	c := NewCollector(r)
	shown := func(text string) {
		t.Helper()
		if err := testutil.CollectAndCompare(c, strings.NewReader(text)); err != nil {
			t.Error(err)
		}
	}
	shown(expected(nil, nil, 0, 0))
	r.SetWatched(targetstate.Machines, kind)
	machines := map[targetstate.State]int{targetstate.Active: 2, targetstate.Removing: 2, targetstate.Removed: 1}
	shown(expected(machines, nil, 2, 3600))
	r.SetWatched(targetstate.Nodes, NodeKind)
	shown(expected(machines, map[targetstate.State]int{targetstate.Active: 1, targetstate.Removing: 1}, 2, 3600))
}

// expected returns the Prometheus text output for the given counts.
func expected(states, nodes map[targetstate.State]int, blocked, oldest int) string {
	b := &strings.Builder{}
	b.WriteString("# HELP fairlead_machine_deletion_longest_blocked_seconds Age of the oldest Machine deletion that is blocked by a LoadBalancer's hook, or 0 if there is none.\n# TYPE fairlead_machine_deletion_longest_blocked_seconds gauge\n")
	fmt.Fprintf(b, "fairlead_machine_deletion_longest_blocked_seconds %d\n", oldest)
	b.WriteString("# HELP fairlead_machine_deletions_blocked Number of Machines whose deletion is blocked by a LoadBalancer's hook.\n# TYPE fairlead_machine_deletions_blocked gauge\n")
	fmt.Fprintf(b, "fairlead_machine_deletions_blocked %d\n", blocked)
	b.WriteString("# HELP fairlead_machines Number of Machine targets by state. A Machine counts once per LoadBalancer.\n# TYPE fairlead_machines gauge\n")
	for _, s := range targetstate.States() {
		fmt.Fprintf(b, "fairlead_machines{state=%q} %d\n", s, states[s])
	}
	b.WriteString("# HELP fairlead_nodes Number of hub Node targets by state. A Node counts once per LoadBalancer.\n# TYPE fairlead_nodes gauge\n")
	for _, s := range targetstate.States() {
		fmt.Fprintf(b, "fairlead_nodes{state=%q} %d\n", s, nodes[s])
	}
	return b.String()
}
