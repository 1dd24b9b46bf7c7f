//go:build long

package cluster_test

import (
	"errors"
	"net/netip"
	"strconv"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
)

const hostPortsGateway = `apply -f - <<END
apiVersion: v1
kind: Service
metadata: {name: host-ports}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: http}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: host-ports}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: api-server, protocol: HTTP, port: 6443}
  - {name: kubelet, protocol: HTTP, port: 10250}
  - {name: node-port, protocol: HTTP, port: %d}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: host-ports}
spec:
  parentRefs: [{name: host-ports}]
  rules: [{backendRefs: [{name: host-ports, port: 80}]}]
END`

// TestHostPortsStayPrivate gives a tenant's Gateway the port numbers of the hub's API server, of its
// kubelet and of one of its node ports. It leaves Gateways enabled.
func TestHostPortsStayPrivate(t *testing.T) {
	hub, tenant := setup(t)
	node := hub.Nodes[0]
	if tenant.kubectl("get gatewayclass fairlead -o name 2>/dev/null || true") == "" {
		_, err := tenant.conformance("prepare")
		kubetest.Must(t, err)
	}

	requestedNodePort := hub.openNodePort("requested")
	otherNodePort := hub.openNodePort("other")
	tenant.kubectl(hostPortsGateway, requestedNodePort)
	t.Cleanup(func() { tenant.kubectl("delete httproute,gateway,service host-ports --timeout=1m") })
	tenant.kubectl("wait gateway/host-ports --for=condition=Programmed --timeout=2m")
	address := netip.MustParseAddr(tenant.kubectl("get gateway host-ports -o jsonpath='{.status.addresses[0].value}'"))

	tenantPods := tenant.kubectl("get pods -l app=web -o name")
	hubPods := hub.kubectl("get pods -l app=web -o name")
	for _, from := range []cluster.Host{client, node} {
		route := func(a netip.Addr, port uint16) traffic.Route {
			return traffic.Route{Address: netip.AddrPortFrom(a, port), Dial: from.Dial}
		}

		for _, port := range []uint16{6443, 10250, requestedNodePort} {
			listener := route(address, port)
			tenant.eventually("the tenant answers on "+listener.Address.String(), func() error { return tenant.answers(listener, tenantPods) })
		}
		for _, port := range []uint16{10256, otherNodePort} {
			if err := connect(t, route(address, port)); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("from %s to the Gateway's unused port %d: got error %v, want a refused connection", from.Name(), port, err)
			}
		}

		for _, port := range []uint16{6443, 10250, 10256} {
			if err := connect(t, route(node.IP(), port)); err != nil {
				t.Errorf("from %s to the node's port %d: %v", from.Name(), port, err)
			}
		}
		for _, port := range []uint16{requestedNodePort, otherNodePort} {
			hub.eventually("the hub answers on its node port", func() error { return hub.answers(route(node.IP(), port), hubPods) })
		}
	}
}

// openNodePort creates a NodePort Service for the Deployment "web", and waits until it responds.
func (e env) openNodePort(name string) uint16 {
	e.t.Helper()
	text := e.kubectl("expose deployment web --name %s --type NodePort --port 80 --target-port http -o jsonpath='{..nodePort}'", name)
	e.t.Cleanup(func() { e.kubectl("delete service %s", name) })
	port, err := strconv.ParseUint(text, 10, 16)
	kubetest.Must(e.t, err)

	route := traffic.Route{Address: netip.AddrPortFrom(e.Nodes[0].IP(), uint16(port)), Dial: client.Dial}
	e.eventually("the node port answers", func() error {
		_, err := route.Request(e.t.Context(), "/")
		return err
	})
	return uint16(port)
}

func connect(t *testing.T, route traffic.Route) error {
	conn, err := route.Dial(t.Context(), "tcp", route.Address.String())
	if err != nil {
		return err
	}
	return conn.Close()
}
