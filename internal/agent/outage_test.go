package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const port81 = `{"spec":{"ports":[{"name":"http","port":81,"targetPort":8080}]}}`

func hasPort81(l *clusterv1.LoadBalancer) error {
	if len(l.Spec.Ports) != 1 || l.Spec.Ports[0].Port != 81 {
		return fmt.Errorf("ports %+v", l.Spec.Ports)
	}
	return nil
}

func TestSyncAfterHubOutage(t *testing.T) {
	w := newTestEnv(t)
	for _, name := range []string{"stays", "changes", "goes", "turns"} {
		w.create(name)
	}
	for _, name := range []string{"stays", "changes", "goes", "turns"} {
		w.waitForReason(name, clusterv1.ReasonProgrammed)
	}
	stays, err := w.loadBalancer(t.Context(), "stays")
	w.must(err)
	restart := w.stopAPIServer(w.hub)
	w.create("comes")
	w.patch("changes", port81)
	w.delete("goes")
	w.patch("turns", `{"spec":{"type":"ClusterIP"}}`)
	// Writes to the tenant cluster continue during the outage.
	w.waitForService("comes", "has its finalizer", func(s *v1.Service) error {
		if !serviceclaim.IsClaimed(s, serviceclaim.InStatus) {
			return errors.New("not yet")
		}
		return nil
	})
	restart()
	back := time.Now()
	w.waitForPublished("comes")
	w.waitForLoadBalancer("changes", "has port 81", hasPort81)
	w.waitForDeleted("goes")
	w.waitForReleased("turns")
	t.Logf("converged %s after the hub recovered", time.Since(back).Round(time.Millisecond))
	if l, err := w.loadBalancer(t.Context(), "stays"); err != nil || l.UID != stays.UID || l.Generation != stays.Generation {
		t.Errorf("LoadBalancer of an unchanged Service was modified: %v, generation %d", err, l.Generation)
	}
}

func TestSyncAfterTenantOutage(t *testing.T) {
	w := newTestEnv(t)
	w.manager.set(func(m *fakeManager) {
		m.reject["web"] = rejection{clusterv1.ConditionAddressAllocated, clusterv1.ReasonPoolExhausted, "wait"}
	})
	w.create("web")
	w.waitForReason("web", clusterv1.ReasonPoolExhausted)
	restart := w.stopAPIServer(w.tenant)
	w.manager.set(func(m *fakeManager) { clear(m.reject) })
	w.waitForLoadBalancer("web", "has an address", func(l *clusterv1.LoadBalancer) error {
		if len(l.Status.Addresses) == 0 {
			return errors.New("not yet")
		}
		return nil
	})
	restart()
	w.waitForPublished("web")
	w.waitForCondition("web", clusterv1.ReasonProgrammed)
}

func TestRestartSyncsOnlyChanges(t *testing.T) {
	w := newTestEnv(t)
	w.waitForNodes() // Its creation must not be counted below.
	for _, name := range []string{"stays", "changes", "goes"} {
		w.create(name)
	}
	for _, name := range []string{"stays", "changes", "goes"} {
		w.waitForReason(name, clusterv1.ReasonProgrammed)
	}
	w.stop()
	w.create("comes")
	w.patch("changes", port81)
	w.delete("goes")
	count := w.countWrites()
	w.start()
	w.waitForReason("comes", clusterv1.ReasonProgrammed)
	w.waitForLoadBalancer("changes", "has port 81", hasPort81)
	w.waitForDeleted("goes")
	for _, x := range count.writes() {
		if x.Name == "stays" || x.Name == w.lbKey("stays").Name || x.Resource == "targetgroups" {
			t.Errorf("%s %s %s", x.Verb, x.Resource, x.Name)
		}
	}
}

func TestAgentStartsBeforeHub(t *testing.T) {
	w := newTestEnv(t)
	w.stop()
	restart := w.stopAPIServer(w.hub)
	free, err := net.Listen("tcp", "127.97.34.1:0") // On 127.0.0.1, another test could take the port.
	w.must(err)
	w.healthAddress = free.Addr().String()
	w.must(free.Close())
	w.start()
	w.create("web")
	w.waitForReadyz(http.StatusServiceUnavailable)
	restart()
	w.waitForPublished("web")
	w.waitForReadyz(http.StatusOK)
}

func (w *testEnv) waitForReadyz(want int) {
	w.Helper()
	w.eventually(fmt.Sprintf("/readyz to answer %d", want), func(ctx context.Context) error {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+w.healthAddress+"/readyz", nil)
		if err != nil {
			return err
		}
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(res.Body)
		if err := errors.Join(err, res.Body.Close()); err != nil {
			return err
		}
		if res.StatusCode != want {
			return fmt.Errorf("%d %s", res.StatusCode, body)
		}
		return nil
	})
}

func TestRecreatedLoadBalancerKeepsAddress(t *testing.T) {
	w := newTestEnv(t)
	w.create("web")
	before := w.waitForPublished("web").Status.LoadBalancer.Ingress[0].IP
	l, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	w.must(w.hub.api.Delete(t.Context(), l))
	next := w.waitForLoadBalancer("web", "is recreated", func(x *clusterv1.LoadBalancer) error {
		if x.UID == l.UID || len(x.Status.Addresses) == 0 {
			return errors.New("not yet")
		}
		return nil
	})
	if len(next.Spec.PublishedAddresses) != 1 || next.Spec.PublishedAddresses[0] != before {
		t.Errorf("got requested addresses %q, want %s", next.Spec.PublishedAddresses, before)
	}
	if s := w.waitForPublished("web"); s.Status.LoadBalancer.Ingress[0].IP != before {
		t.Errorf("address changed from %s to %+v", before, s.Status.LoadBalancer)
	}
}

func TestLeaseRecordsClusterUID(t *testing.T) {
	w := newTestEnv(t)
	system := &v1.Namespace{}
	w.must(w.tenant.api.Get(t.Context(), client.ObjectKey{Name: metav1.NamespaceSystem}, system))
	w.eventually("the agent's Lease", func(ctx context.Context) error {
		l := &coordinationv1.Lease{}
		if err := w.hub.api.Get(ctx, client.ObjectKey{Namespace: w.hubNamespace, Name: v1alpha1.AgentLease}, l); err != nil {
			return err
		}
		if l.Annotations[v1alpha1.AnnotationClusterUID] != string(system.UID) || l.Annotations[v1alpha1.AnnotationVersion] == "" || l.Spec.RenewTime == nil {
			return fmt.Errorf("%v, %+v", l.Annotations, l.Spec)
		}
		return nil
	})
}
