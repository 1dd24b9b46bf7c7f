//go:build long

package differential_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// verify polls until check q passes against the simulated nodes, and also against kube-proxy if
// kube-proxy is running. It returns an error after maxWait.
func (s *fixture) verify(ctx context.Context, q check, maxWait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	to := addrPort(address(nodeHost(q.node)), q.port)
	if q.ipv6 {
		to = addrPort(address6(nodeHost(q.node)), q.port)
	}
	return poll.Until(ctx, 20*time.Millisecond, fmt.Sprintf("node-%d port %d", q.node, q.port), func(ctx context.Context) error {
		seen := make([]string, len(s.environments))
		done := make(chan struct{})
		for i, w := range s.environments {
			go func() {
				defer func() { done <- struct{}{} }()
				seen[i] = q.probe(ctx, w, to)
			}()
		}
		for range s.environments {
			<-done
		}
		var errs []error
		for i, w := range s.environments {
			want := q.want
			if w.name == "hollow" && q.wantHollow != "" {
				want = q.wantHollow
			}
			if seen[i] != want && !(strings.HasSuffix(want, " ") && strings.HasPrefix(seen[i], want)) {
				errs = append(errs, fmt.Errorf("%s: got %s, want %s", w.name, seen[i], want))
			}
			if q.wantHollow == "" && seen[i] != seen[0] {
				errs = append(errs, fmt.Errorf("%s and %s differ: %s", s.environments[0].name, w.name, seen[i]))
			}
		}
		return errors.Join(errs...)
	})
}

func TestHollowNodesMatchKubeProxy(t *testing.T) {
	n := newNetwork(t)
	s := startFixture(t, n, false)
	proxies := s.addKubeProxyEnvironment(n)
	for _, e := range scenarios() {
		t.Run(e.name, func(t *testing.T) { s.run(t, e) })
	}
	t.Run("node health", func(t *testing.T) { s.testNodeRemoval(t, proxies[1]) })
}

// testNodeRemoval checks the health endpoint of node-2 while the node is cordoned, tainted and
// deleted. It must run last, because it does not restore the node.
func (s *fixture) testNodeRemoval(t *testing.T, proxy *testkit.Process) {
	const healthz = 10256
	expect := func(all ...check) {
		t.Helper()
		for _, q := range all {
			if err := s.verify(t.Context(), q, waitTimeout); err != nil {
				t.Error(err)
			}
		}
	}
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node-2"}}
	change := func(do func()) {
		t.Helper()
		err := s.API.Get(t.Context(), client.ObjectKeyFromObject(node), node)
		before := client.MergeFrom(node.DeepCopy())
		do()
		if err = errors.Join(err, s.API.Patch(t.Context(), node, before)); err != nil {
			t.Fatal(err)
		}
	}
	s.run(t, scenario{name: "leaving", spec: corev1.ServiceSpec{Ports: singlePort(30200)}, steps: []step{{endpoints: []string{"a1", "b1"}, checks: onBothNodes(tcpAt, 30200, "a1 b1")}}})
	expect(onBothNodes(healthAt, healthz, "200 ")...)
	change(func() { node.Spec.Unschedulable = true })
	expect(onBothNodes(healthAt, healthz, "200 ")...)
	taint := corev1.Taint{Key: "ToBeDeletedByClusterAutoscaler", Effect: corev1.TaintEffectNoSchedule}
	change(func() { node.Spec.Taints = append(node.Spec.Taints, taint) })
	expect(healthAt(1, healthz, "200 "), healthAt(2, healthz, "503 "), tcpAt(2, 30200, "a1 b1"))
	change(func() { node.Spec.Taints, node.Spec.Unschedulable = nil, false })
	expect(healthAt(2, healthz, "200 "))
	change(func() { node.Finalizers = append(node.Finalizers, "example.com/keeps") })
	if err := s.API.Delete(t.Context(), node); err != nil {
		t.Fatal(err)
	}
	expect(healthAt(2, healthz, "503 "), tcpAt(2, 30200, "a1 b1"))
	change(func() { node.Finalizers = nil })
	expect(healthAt(2, healthz, refused), tcpAt(2, 30200, "a1 b1").exceptHollow(refused, diffNodeDeleted))
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	select {
	case <-proxy.Done():
	case <-ctx.Done():
		t.Error("kube-proxy is still running after its Node was deleted")
	}
}
