//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
)

const ciliumIPv6Range = "fd00:77::1:0/112"

// ciliumIPv6Objects has a load balancer, and a Pod with a node port and a hostPort that must stay private.
const ciliumIPv6Objects = `apply -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
  - name: web
    image: %s
    ports: [{containerPort: 8080, hostPort: 8081}, {protocol: UDP, containerPort: 8080, hostPort: 8081}]
---
apiVersion: v1
kind: Service
metadata: {name: private}
spec:
  type: NodePort
  selector: {app: web}
  ipFamilies: [IPv6]
  ports: [{name: tcp, port: 8080, nodePort: 30080}, {name: udp, protocol: UDP, port: 8080, nodePort: 30080}]
---
apiVersion: v1
kind: Service
metadata: {name: public}
spec:
  type: LoadBalancer
  selector: {app: web}
  ipFamilies: [IPv6]
  ports: [{name: tcp, port: 20001, targetPort: 8080}, {name: udp, protocol: UDP, port: 20001, targetPort: 8080}]
END`

// TestCiliumIPv6 checks that an IPv6 load balancer address exposes no node port or hostPort, even if Cilium is
// told to serve them on every address of the node.
func TestCiliumIPv6(t *testing.T) {
	hub, _ := setupWith(t, func() ([2]*cluster.Cluster, error) {
		c, err := network.Create(t.Context(), "hub", 1)
		if err == nil {
			err = network.InstallCilium(t.Context(), c, cluster.CiliumDualStack)
		}
		return [2]*cluster.Cluster{c, c}, err
	})
	node := hub.Nodes[0]
	hub.on(node, "echo 0.0.0.0/0,::/0 >/etc/cilium/config/nodeport-addresses")
	restartCilium := func() {
		kubetest.Must(t, network.StopCilium(t.Context(), node))
		kubetest.Must(t, network.StartCilium(t.Context(), node))
	}
	restartCilium()

	hub.kubectl("taint node --all node-role.kubernetes.io/control-plane-")
	helm := "helm -n fairlead --kubeconfig " + hub.Kubeconfig
	hub.on(client, helm+` install fairlead charts/fairlead --create-namespace \
		--set 'image=fairlead:latest,envoy.enabled=false,agent.targetType=Pod,addresses={`+ciliumIPv6Range+`}'`)
	hub.kubectl(ciliumIPv6Objects, cluster.EchoImage)
	hub.kubectl("run visitor --image %s", cluster.EchoImage)
	// The first Pods wait until Cilium has compiled its programs.
	_, err := shellWithin(10*time.Minute, client, "kubectl --kubeconfig "+hub.Kubeconfig+" wait pods --all --for=condition=Ready --timeout=9m")
	kubetest.Must(t, err)

	address := netip.MustParseAddr(hub.addressOf("public"))
	route := traffic.Route{Name: "public", Address: netip.AddrPortFrom(address, 20001), Dial: client.Dial}
	hub.waitForResponses(route)
	hub.kubectl("exec visitor -- testpod request %s", route.Address)

	// answers tries both private ports from outside and from a Pod, whose sockets Cilium translates.
	answers := func(a netip.Addr) (answered []string, err error) {
		fromPod := "kubectl --kubeconfig " + hub.Kubeconfig + " exec visitor -- testpod request "
		for _, request := range []string{"curl -gfsS -m 2 http://", fromPod} {
			for _, port := range []uint16{30080, 8081} {
				command := request + netip.AddrPortFrom(a, port).String()
				_, requestErr := shell(client, command)
				if requestErr == nil {
					answered = append(answered, command)
				}
				err = errors.Join(err, requestErr)
			}
		}
		return answered, err
	}

	// The control: an address on lo does expose them.
	onLoopback := netip.MustParseAddr("fd00:77::2:1")
	hub.on(node, fmt.Sprintf("ip address add %s dev lo", onLoopback))
	hub.on(client, fmt.Sprintf("ip route add %s via fd00:77::%d", onLoopback, node.IP().As4()[3]))
	hub.eventually("the private ports answer at an address of the node", func() error {
		_, err := answers(onLoopback)
		return err
	})

	if answered, _ := answers(address); len(answered) > 0 {
		t.Errorf("the private ports answer %q", answered)
	}

	restartCilium()
	kubetest.Must(t, hub.request(route))

	// Without proxies, neither the address nor their namespace remains.
	hub.on(client, helm+" upgrade fairlead charts/fairlead --reuse-values --set proxy.enabled=false")
	hub.kubectl("wait namespace/fairlead-hosts --for=delete --timeout=2m")
	if left := hub.on(node, "ip address show to "+ciliumIPv6Range); left != "" {
		t.Errorf("the node still has %s", left)
	}
}
