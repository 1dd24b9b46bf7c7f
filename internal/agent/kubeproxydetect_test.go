package agent_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// waitForHealthCheck waits until the Node TargetGroup has the given health check and number of
// targets.
func (w *testEnv) waitForHealthCheck(kind clusterv1.HealthCheckType, port int32, targets int) (g *v1alpha1.TargetGroup) {
	w.Helper()
	w.eventually(fmt.Sprintf("%d nodes to be checked by %s:%d", targets, kind, port), func(ctx context.Context) error {
		g = &v1alpha1.TargetGroup{}
		if err := w.hub.api.Get(ctx, client.ObjectKey{Namespace: w.hubNamespace, Name: "nodes-0"}, g); err != nil {
			return err
		}
		c := g.Spec.HealthCheck
		if c == nil || c.Type != kind || c.Port != port || len(g.Spec.Targets) != targets {
			return fmt.Errorf("got %d targets and health check %+v", len(g.Spec.Targets), c)
		}
		if by := g.TCPFallbackReason(); (by != "") != (kind == clusterv1.HealthCheckTCP) {
			return fmt.Errorf("unexpected fallback annotation %q", by)
		}
		return nil
	})
	return g
}

// Nodes that refuse connections to kube-proxy's health port get TCP checks until kube-proxy
// appears.
func TestTCPCheckFallbackWithoutKubeProxy(t *testing.T) {
	w := newTestEnv(t)
	port := int32(w.tenant.KubeProxyPort())
	w.addNode("n1", "127.97.32.1")
	w.addNode("n2", "127.97.32.2")
	w.waitForHealthCheck(clusterv1.HealthCheckHTTP, port, 2)
	unhealthy := func(names ...string) string {
		var all []string
		for _, n := range names {
			all = append(all, fmt.Sprintf(`{"name":%q,"uid":%q,"state":"unhealthy","since":"2026-01-01T00:00:00Z"}`, n, n))
		}
		return "[" + strings.Join(all, ",") + "]"
	}
	count := w.countWrites()
	w.setNodeHealth("1/2", unhealthy("n1"))
	w.setNodeHealth("0/2", unhealthy("n1", "n2"))
	w.waitForHealthCheck(clusterv1.HealthCheckTCP, 0, 2)
	if note := w.waitForClusterEvent(v1alpha1.ReasonTCPHealthCheckFallback); !strings.Contains(note, fmt.Sprint(port)) {
		t.Errorf("unexpected event note %q", note)
	}
	groups := 0
	for _, x := range count.writes() {
		if x.Resource == "targetgroups" {
			groups++
		}
	}
	if groups != 1 {
		t.Errorf("got %d TargetGroup writes, want 1", groups)
	}

	// The agent keeps using TCP health checks after a Node is added, the agent restarts, or the
	// TargetGroup is edited.
	w.setNodeHealth("3/3", "[]")
	w.addNode("n3", "127.97.32.3")
	w.waitForHealthCheck(clusterv1.HealthCheckTCP, 0, 3)
	w.stop()
	w.start()
	w.addNode("n4", "127.97.32.4")
	g := w.waitForHealthCheck(clusterv1.HealthCheckTCP, 0, 4)
	was := g.DeepCopy()
	g.Annotations = nil
	w.must(w.hub.api.Patch(t.Context(), g, client.MergeFrom(was)))
	w.waitForHealthCheck(clusterv1.HealthCheckTCP, 0, 4)
	was = g.DeepCopy()
	g.Spec.HealthCheck = nil
	w.must(w.hub.api.Patch(t.Context(), g, client.MergeFrom(was)))
	w.waitForHealthCheck(clusterv1.HealthCheckTCP, 0, 4)

	for i := range 3 {
		l, err := net.Listen("tcp", fmt.Sprintf("127.97.32.%d:%d", i+1, port))
		w.must(err)
		s := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
		ended := make(chan error, 1)
		go func() { ended <- s.Serve(l) }()
		t.Cleanup(func() {
			if err := errors.Join(s.Close(), <-ended); !errors.Is(err, http.ErrServerClosed) {
				t.Error(err)
			}
		})
	}
	w.waitForHealthCheck(clusterv1.HealthCheckHTTP, port, 4)
	w.eventually("the recovery event", func(ctx context.Context) error {
		list := &eventsv1.EventList{}
		if err := w.tenant.api.List(ctx, list, client.InNamespace(metav1.NamespaceDefault)); err != nil {
			return err
		}
		var notes []string
		for _, e := range list.Items {
			if e.Reason == clusterv1.ReasonAsExpected && strings.Contains(e.Note, "use kube-proxy again") {
				return nil
			}
			notes = append(notes, e.Note)
		}
		return fmt.Errorf("got event notes %q", notes)
	})
}
