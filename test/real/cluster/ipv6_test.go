//go:build long

package cluster_test

import (
	"testing"

	"fairlead.dev/fairlead/test/real/cluster"
)

// TestIPv6Only uses one node without an IPv4 address as hub and tenant.
func TestIPv6Only(t *testing.T) {
	hub, _ := setupWith(t, func() ([2]*cluster.Cluster, error) {
		c, err := network.CreateWith(t.Context(), "ipv6", 1, cluster.Options{Families: cluster.IPv6Only})
		return [2]*cluster.Cluster{c, c}, err
	})
	hub.kubectl("taint node --all node-role.kubernetes.io/control-plane-")
	t.Log(hub.kubectl("fairlead check --pre"))
	hub.kubectl("create deployment web --image %s", cluster.EchoImage)
	hub.kubectl(`patch deployment web -p '{"spec": {"template": {"spec": {"containers":
		[{"name": "echo", "ports": [{"name": "http", "containerPort": 8080}]}]}}}}'`)
	hub.on(client, "helm --kubeconfig "+hub.Kubeconfig+` install fairlead bin/charts/fairlead -n fairlead --create-namespace --wait \
		--set 'image=fairlead:latest,addresses={fd00:77::1:1-fd00:77::1:9},ingress.enabled=true'`)

	hub.expose("pods", "")
	hub.expose("nodes", "externalTrafficPolicy: Local")

	hub.kubectl("expose deployment web --port 80 --target-port http")
	hub.expectResponse("["+hub.createIngress("web")+"]", `"web-`)

	t.Log(hub.kubectl("fairlead check --connectivity"))
	if addresses := hub.on(hub.Nodes[0], "ip -4 -brief address show scope global"); addresses != "" {
		t.Errorf("the node has IPv4 addresses:\n%s", addresses)
	}
}
