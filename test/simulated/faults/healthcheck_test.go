//go:build long

package faults

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// nodesWithoutKubeProxy replaces a tenant's nodes with nodes that have no kube-proxy health port.
// They must be healthy, until the node port of one of them closes.
func nodesWithoutKubeProxy(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	web := &v1.Service{}
	kubetest.Must(t, tenant.API.Get(t.Context(), client.ObjectKey{Namespace: namespace, Name: "web"}, web))
	first := tenant.Nodes()[0].Address
	var listeners []*net.TCPListener
	var ports []netip.AddrPort
	open := func(at netip.AddrPort) *net.TCPListener {
		var config net.ListenConfig
		config.SetMultipathTCP(false) // Such a socket rejects the filter of closeAfterBacklog.
		l, err := config.Listen(t.Context(), "tcp", at.String())
		kubetest.Must(t, err)
		t.Cleanup(fleet.NewRelay(l, netip.AddrPortFrom(first, at.Port())).Close)
		return l.(*net.TCPListener)
	}
	names := []string{"node-8", "node-9"}
	for i := range names {
		b := first.As4()
		b[3] = byte(8 + i)
		at := netip.AddrPortFrom(netip.AddrFrom4(b), uint16(web.Spec.Ports[0].NodePort))
		ports, listeners = append(ports, at), append(listeners, open(at))
	}
	others := tenant.Nodes()
	w.expectNoDisruption(t, w.allProxies(), [2]int{0, heldConns}, func() {
		for i, name := range names {
			registerNode(t, tenant, name, ports[i].Addr())
			w.waitForTraffic(t, tenant, name)
		}
		for _, n := range others {
			labelNode(t, tenant, n.Name, v1.LabelNodeExcludeBalancers, "true")
		}
		poll.Eventually(t, time.Minute, "the nodes of "+tenant.Name()+" to be replaced", func(ctx context.Context) error {
			g, err := w.NodesGroup(ctx, tenant)
			if err == nil && len(g.Spec.Targets) != len(names) {
				err = fmt.Errorf("got %d targets with health check %+v", len(g.Spec.Targets), g.Spec.HealthCheck)
			}
			return err
		})
		for _, name := range names {
			w.waitForTargetState(t, tenant, name, "", "")
			w.waitForTraffic(t, tenant, name)
		}
	})
	w.expectNoDisruption(t, w.allProxies(), [2]int{0, heldConns}, func() {
		closeAfterBacklog(t, listeners[1])
		w.waitForUnhealthy(t, tenant, names[1], len(w.Proxies))
		m, err := w.TargetStatus(t.Context(), tenant, names[1])
		kubetest.Must(t, err)
		if !strings.Contains(m.Message, "connection refused") {
			t.Errorf("the target's message does not mention the refused connection: %s", m.Message)
		}
		w.waitForTargetState(t, tenant, names[0], "", "")
	})
	w.expectNoDisruption(t, w.allProxies(), [2]int{0, heldConns}, func() {
		open(ports[1])
		w.waitForTargetState(t, tenant, names[1], "", "")
		for _, n := range others {
			labelNode(t, tenant, n.Name, v1.LabelNodeExcludeBalancers, nil)
			w.waitForTraffic(t, tenant, n.Name)
		}
		for _, name := range names {
			kubetest.Must(t, tenant.API.Delete(t.Context(), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}))
			w.waitForTargetRemoval(t, tenant, name)
		}
	})
}

// closeAfterBacklog closes l once it has accepted its queued connections, which the kernel would
// otherwise reset. A real node port has no such queue.
func closeAfterBacklog(t *testing.T, l *net.TCPListener) {
	t.Helper()
	const (
		flagsOffset = 13
		synFlag     = 0x02
	)
	dropSYN := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: flagsOffset},
		{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: synFlag, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: math.MaxUint32},
	}
	program := &unix.SockFprog{Len: uint16(len(dropSYN)), Filter: &dropSYN[0]}
	kubetest.Must(t, control(l, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, program)
	}))

	poll.Eventually(t, time.Minute, "an empty accept queue", func(context.Context) error {
		return control(l, checkAcceptQueueEmpty)
	})
	kubetest.Must(t, l.Close())
}

func checkAcceptQueueEmpty(fd int) error {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return err
	}
	// A listening socket reports the length of its queue in this field.
	if info.Unacked > 0 {
		return fmt.Errorf("%d connections are queued", info.Unacked)
	}
	return nil
}

// control calls use with the file descriptor of l.
func control(l *net.TCPListener, use func(fd int) error) error {
	socket, err := l.SyscallConn()
	if err != nil {
		return err
	}
	var result error
	err = socket.Control(func(fd uintptr) { result = use(int(fd)) })
	return errors.Join(err, result)
}

// registerNode creates an unschedulable Node in a tenant cluster.
func registerNode(t *testing.T, tenant *fleet.Tenant, name string, address netip.Addr) {
	t.Helper()
	kubetest.Must(t, tenant.API.Create(t.Context(), &v1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       v1.NodeSpec{Unschedulable: true},
		Status: v1.NodeStatus{
			Addresses:  []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: address.String()}},
			Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue}},
		},
	}))
}
