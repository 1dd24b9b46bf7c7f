//go:build long

package differential_test

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// TestChecksDetectSwappedNodes proves that this package's checks can fail. It swaps the addresses
// of the two simulated nodes, and expects failures for a Service that behaves differently on each.
func TestChecksDetectSwappedNodes(t *testing.T) {
	s := startFixture(t, newNetwork(t), true)
	same := scenario{name: "same behavior on both nodes", spec: corev1.ServiceSpec{Ports: singlePort(30001)},
		steps: []step{{endpoints: allPods, checks: onBothNodes(tcpAt, 30001, everyPod)}}}
	s.run(t, same)
	s.run(t, scenario{name: "endpoint only on node-2, which has the address of node-1", spec: localSpec(30030, 30130),
		steps: []step{{endpoints: []string{"b1"}, checks: []check{tcpAt(1, 30030, "b1"), healthAt(1, 30130, "200 weight 1 ")}}}})
	for _, q := range []check{tcpAt(1, 30030, refused), tcpAt(2, 30030, "b1"), healthAt(1, 30130, "503 weight 0 "), healthAt(2, 30130, "200 weight 1 ")} {
		if err := s.verify(t.Context(), q, 500*time.Millisecond); err == nil {
			t.Errorf("check of node-%d port %d passed, want a failure because the nodes are swapped", q.node, q.port)
		} else {
			t.Log(err)
		}
	}
}
