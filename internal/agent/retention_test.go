package agent_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (w *testEnv) forceDelete(name string) {
	w.Helper()
	w.patch(name, `{"metadata":{"finalizers":null}}`)
	w.delete(name)
}

// waitForRetained waits until the agent has scheduled a LoadBalancer for deletion in about 24
// hours.
func (w *testEnv) waitForRetained(name string) *clusterv1.LoadBalancer {
	w.Helper()
	return w.waitForLoadBalancer(name, "is retained", func(l *clusterv1.LoadBalancer) error {
		until, err := time.Parse(time.RFC3339, l.Annotations[v1alpha1.AnnotationRetainUntil])
		if err != nil {
			return err
		}
		if lasts := time.Until(until); l.DeletionTimestamp != nil || lasts < 23*time.Hour || lasts > 25*time.Hour {
			return fmt.Errorf("retained for %s, deletionTimestamp %v", lasts, l.DeletionTimestamp)
		}
		return nil
	})
}

// setRetainUntil changes how long the agent keeps a hub object whose Service or Nodes are missing.
func (w *testEnv) setRetainUntil(o client.Object, at time.Time) {
	w.Helper()
	p := `{"metadata":{"annotations":{"fairlead.dev/retain-until":"` + at.UTC().Format(time.RFC3339) + `"}}}`
	w.must(w.hub.api.Patch(w.Context(), o, client.RawPatch(types.MergePatchType, []byte(p))))
}

func TestMissingServiceIsRetained(t *testing.T) {
	w := newTestEnv(t)
	for _, name := range []string{"seen", "back", "lost"} {
		w.create(name)
	}
	for _, name := range []string{"seen", "back", "lost"} {
		w.waitForReason(name, clusterv1.ReasonProgrammed)
	}
	// If a Service is force-deleted while the agent runs, its LoadBalancer is deleted immediately.
	w.forceDelete("seen")
	w.waitForDeleted("seen")
	w.stop()
	w.forceDelete("back")
	w.forceDelete("lost")
	w.start()
	back := w.waitForRetained("back")
	lost := w.waitForRetained("lost")
	if note := w.waitForClusterEvent(feedback.ReasonServicesMissing); !strings.Contains(note, "without an observed deletion") {
		t.Errorf("unexpected event note %q", note)
	}
	w.create("back")
	w.waitForPublished("back")
	l := w.waitForLoadBalancer("back", "is no longer retained", func(l *clusterv1.LoadBalancer) error {
		if l.Annotations[v1alpha1.AnnotationRetainUntil] != "" {
			return errors.New("still retained")
		}
		return nil
	})
	if l.UID != back.UID {
		t.Error("the LoadBalancer was recreated")
	}
	w.setRetainUntil(lost, time.Now())
	w.waitForLBDeleted("lost")
}

// A Service that is lost in a restore of the tenant cluster gets its address back when it is
// recreated.
func TestTenantRestoreKeepsAddress(t *testing.T) {
	w := newTestEnv(t)
	w.addNode("n1", "10.0.0.1")
	w.create("before")
	w.waitForReason("before", clusterv1.ReasonProgrammed)
	saved, err := w.tenant.SaveSnapshot()
	w.must(err)
	w.create("since")
	address := w.waitForPublished("since").Status.LoadBalancer.Ingress[0].IP
	w.must(w.tenant.Restore(t.Context(), saved, 1000))
	w.waitForRetained("since")
	w.create("since")
	if s := w.waitForPublished("since"); s.Status.LoadBalancer.Ingress[0].IP != address {
		t.Errorf("address changed from %s to %+v", address, s.Status.LoadBalancer)
	}
}

func TestMissingNodesAreRetained(t *testing.T) {
	w := newTestEnv(t)
	for i := range 3 {
		w.addNode(fmt.Sprintf("n%d", i+1), fmt.Sprintf("10.0.0.%d", i+1))
	}
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving", "n3/10.0.0.3/Serving")
	w.stop()
	for i := range 3 {
		w.must(w.tenant.api.Delete(t.Context(), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("n%d", i+1)}}))
	}
	w.start()
	w.waitForClusterEvent(feedback.ReasonNodesMissing)
	w.addNode("n1", "10.0.0.11") // a new Node with the same name
	w.waitForNodes("n1/10.0.0.11/Serving", "n2/10.0.0.2/Serving", "n3/10.0.0.3/Serving")
	// If the agent sees a Node being deleted, it removes the target immediately.
	w.must(w.tenant.api.Delete(t.Context(), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}))
	w.waitForNodes("n2/10.0.0.2/Serving", "n3/10.0.0.3/Serving")
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: w.nodeGroup()}}
	w.setRetainUntil(g, time.Now())
	w.waitForNodes()
	// The agent must remove the expired retain-until annotation, so that Nodes that go missing later
	// remain targets for the full 24 hours.
	lasts := func(what string, least, limit time.Duration) {
		t.Helper()
		w.eventually(what, func(ctx context.Context) error {
			if err := w.hub.api.Get(ctx, client.ObjectKeyFromObject(g), g); err != nil {
				return err
			}
			left := time.Duration(0)
			if until, err := time.Parse(time.RFC3339, g.Annotations[v1alpha1.AnnotationRetainUntil]); err == nil {
				left = time.Until(until)
			}
			if left < least || left > limit {
				return fmt.Errorf("got deadline %q", g.Annotations[v1alpha1.AnnotationRetainUntil])
			}
			return nil
		})
	}
	lasts("the retention deadline to be removed", 0, 0)
	w.addNode("n4", "10.0.0.4")
	w.waitForNodes("n4/10.0.0.4/Serving")
	w.stop()
	w.must(w.tenant.api.Delete(t.Context(), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n4"}}))
	w.start()
	lasts("a 24h retention deadline", 23*time.Hour, 25*time.Hour)
	w.waitForNodes("n4/10.0.0.4/Serving")
}
