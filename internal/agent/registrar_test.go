package agent_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/test/framework/testkit"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (w *testEnv) waitForLease(name string, right func(map[string]string) error) (annotations map[string]string) {
	w.Helper()
	w.eventually("Lease "+name, func(ctx context.Context) error {
		l := &coordinationv1.Lease{}
		if err := w.hub.api.Get(ctx, client.ObjectKey{Namespace: w.hubNamespace, Name: name}, l); err != nil {
			return err
		}
		annotations = l.Annotations
		return right(annotations)
	})
	return annotations
}

func anyLease(map[string]string) error { return nil }

func hasRejectedCluster(annotations map[string]string) error {
	if annotations[v1alpha1.AnnotationRejectedCluster] == "" {
		return errors.New("the rejected-cluster annotation is missing")
	}
	return nil
}

func TestAgentWaitsForTenantBinding(t *testing.T) {
	w := newTestEnv(t)
	w.stop()
	ours := ""
	w.updateTenant(func(t *v1alpha1.Tenant) { ours, t.Status.ClusterUID = t.Status.ClusterUID, "" })
	w.must(client.IgnoreNotFound(w.hub.api.Delete(t.Context(), &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: v1alpha1.AgentLease}})))
	w.create("web")
	count := w.countWrites()
	w.start()
	// The agent asks to use the Tenant by writing its cluster's UID to its Lease.
	if annotations := w.waitForLease(v1alpha1.AgentLease, anyLease); annotations[v1alpha1.AnnotationClusterUID] != ours {
		t.Fatalf("got Lease annotations %v, want cluster UID %s", annotations, ours)
	}
	// The manager binds the Tenant to another cluster.
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Status.ClusterUID = "another" })
	w.waitForLease(v1alpha1.AgentLease, hasRejectedCluster)
	if note := w.waitForClusterEvent(v1alpha1.ReasonClusterUIDMismatch); !strings.Contains(note, "another") || !strings.Contains(note, ours) || !strings.Contains(note, "kubectl fairlead replace") {
		t.Errorf("unexpected event note %q", note)
	}
	for _, x := range count.writes() {
		if x.Resource != "events" {
			t.Errorf("unexpected write by a rejected cluster: %s", formatWrites([]testkit.Write{x}))
		}
	}
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Annotations = map[string]string{v1alpha1.AnnotationClusterUID: ours} })
	w.waitForPublished("web")
}

func TestAgentPausesWhenTenantIsRebound(t *testing.T) {
	w := newTestEnv(t)
	w.create("web")
	w.waitForReason("web", clusterv1.ReasonProgrammed)
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Annotations = map[string]string{v1alpha1.AnnotationClusterUID: "another"} })
	w.waitForLease(v1alpha1.AgentLease, hasRejectedCluster)
	count := w.countWrites()
	w.patch("web", port81)
	w.create("later")
	w.addNode("n1", "10.0.0.1")
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Annotations = nil }) // Bind the Tenant to this cluster again.
	w.waitForPublished("later")
	w.waitForLoadBalancer("web", "has port 81", hasPort81)
	w.waitForNodes("n1/10.0.0.1/Serving")
	if writes := count.writes(); len(writes) == 0 {
		t.Error("got no writes after the binding was restored")
	}
}

// After a hub restore, the agent recreates lost objects with their current spec and previous
// address.
func TestResyncAfterHubRestore(t *testing.T) {
	w := newTestEnv(t)
	w.addNode("n1", "10.0.0.1")
	w.create("before")
	w.waitForReason("before", clusterv1.ReasonProgrammed)
	w.waitForLease(v1alpha1.AgentLease, anyLease)
	saved, err := w.hub.SaveSnapshot()
	w.must(err)
	w.create("since")
	address := w.waitForPublished("since").Status.LoadBalancer.Ingress[0].IP
	w.patch("before", port81)
	w.waitForLoadBalancer("before", "has port 81", hasPort81)
	w.addNode("n2", "10.0.0.2")
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving")
	lost, err := w.loadBalancer(t.Context(), "since")
	w.must(err)
	w.must(w.hub.Restore(t.Context(), saved, 0))
	w.manager.set(func(*fakeManager) {}) // forces a relist
	l := w.waitForLoadBalancer("since", "is recreated", func(l *clusterv1.LoadBalancer) error {
		if l.UID == lost.UID {
			return errors.New("the UID is unchanged")
		}
		return nil
	})
	if len(l.Spec.PublishedAddresses) != 1 || l.Spec.PublishedAddresses[0] != address {
		t.Errorf("got requested addresses %q, want %s", l.Spec.PublishedAddresses, address)
	}
	w.waitForLoadBalancer("before", "has port 81", hasPort81)
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving")
	w.updateTenant(func(t *v1alpha1.Tenant) { t.Status.HubEpoch = 3 })
	w.waitForLease(v1alpha1.AgentLease, func(annotations map[string]string) error {
		if annotations[v1alpha1.AnnotationEpoch] != "3" {
			return fmt.Errorf("got annotations %v", annotations)
		}
		return nil
	})
	s := w.waitForService("since", "has its address", func(s *v1.Service) error {
		if len(s.Status.LoadBalancer.Ingress) != 1 || s.Status.LoadBalancer.Ingress[0].IP != address {
			return errors.New("the address changed")
		}
		return nil
	})
	if !serviceclaim.IsClaimed(s, serviceclaim.InStatus) {
		t.Error("the Service lost its finalizer")
	}
}
