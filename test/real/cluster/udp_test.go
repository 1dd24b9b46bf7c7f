//go:build long

package cluster_test

import (
	"fmt"
	"testing"
)

// TestUDPFlowLeavesDeletedPod checks that the real kube-proxy deletes the data plane's sentinel entries.
func TestUDPFlowLeavesDeletedPod(t *testing.T) {
	hub, _ := setup(t)
	route := hub.expose("sticky", "")
	flow, err := route.OpenFlow(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer flow.Close()
	first, err := flow.Request(t.Context(), "ping")
	if err != nil {
		t.Fatal(err)
	}

	nodePort := hub.kubectl("get service sticky -o jsonpath='{.spec.ports[1].nodePort}'")
	address := hub.kubectl("get pod %s -o jsonpath='{.status.podIP}'", first.Pod)
	hub.eventually("the Pod has a sentinel", func() error {
		return contains("conntrack", hub.on(hub.Nodes[0], "conntrack -L -p udp --dport "+nodePort), address+" ")
	})

	hub.kubectl("delete pod %s --wait=false", first.Pod)
	hub.eventually("another Pod answers", func() error {
		answer, err := flow.Request(t.Context(), "ping")
		if err == nil && answer.Pod == first.Pod {
			return fmt.Errorf("%s still answers", first.Pod)
		}
		return err
	})
}
