//go:build long

package test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/providers/haproxy/api"
	"fairlead.dev/fairlead/providers/haproxy/channel"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
)

func TestHAProxyOnTwoHosts(t *testing.T) {
	ctrl.SetLogger(logr.Discard()) // Failures are visible in conditions.
	l := startLifecycle(t, kubetest.Build(t, "providers/haproxy/cmd/fairlead-haproxy"))
	s := startStandby(t, l.appliance)
	first, second, third := l.targets[0], l.targets[1], l.targets[2]
	l.checkCreation(t)

	t.Log("A host that is added gets the existing load balancer.")
	kubetest.Update(t, l.hub.API, l.object, func(o *api.HAProxyLoadBalancer) { o.Spec.AdditionalURLs = []string{s.url} })
	onStandby := waitForTargetVia(t, s.dial, l.at, first)
	onPrimary := waitForTarget(t, l.at, first)

	t.Log("A drain waits for the connections of both hosts.")
	kubetest.Update(t, l.hub.API, l.group, func(g *v1alpha1.TargetGroup) {
		g.Spec.Targets = []v1alpha1.Target{newTarget(first), newTarget(second)}
		g.Spec.Targets[0].State = v1alpha1.TargetDraining
	})
	l.waitForConnections(t, first, 2)
	onPrimary.Close()
	l.waitForConnections(t, first, 1)
	l.waitForState(t, second, contract.StateActive)
	kubetest.Must(t, checkTarget(onStandby, first))
	onStandby.Close()
	l.waitForState(t, first, contract.StateRemoved)

	t.Log("A dead host is reported, and the other one gets changes.")
	kubetest.Must(t, l.host.Stop(t.Context()))
	kubetest.Must(t, l.haproxy.Stop(t.Context()))
	added := l.addPort(t, 7444)
	kubetest.Update(t, l.hub.API, l.group, func(g *v1alpha1.TargetGroup) {
		g.Spec.Targets = append(g.Spec.Targets, newTarget(third))
	})
	waitForTargetVia(t, s.dial, added, third).Close()
	l.waitForState(t, third, contract.StateActive)
	l.waitForCondition(t, l.lb, contract.ConditionMatchesConfig, metav1.ConditionFalse, l.url)
	l.waitForCondition(t, l.lb, clusterv1.ConditionProgrammed, metav1.ConditionTrue, "")

	t.Log("New source ranges are not programmed while the dead host lacks them.")
	kubetest.Update(t, l.hub.API, l.lb, func(lb *clusterv1.LoadBalancer) { lb.Spec.SourceRanges = []string{"127.0.0.0/8"} })
	l.waitForCondition(t, l.lb, clusterv1.ConditionProgrammed, metav1.ConditionFalse, l.url)

	t.Log("The host catches up when it returns.")
	kubetest.Must(t, l.haproxy.Start())
	kubetest.Must(t, l.host.Start())
	waitForTarget(t, added, third).Close()
	l.waitForCondition(t, l.lb, contract.ConditionMatchesConfig, metav1.ConditionTrue, "")
	l.waitForCondition(t, l.lb, clusterv1.ConditionProgrammed, metav1.ConditionTrue, "")

	t.Log("Deletion waits for a dead host until it is removed from the object.")
	kubetest.Must(t, l.host.Stop(t.Context()))
	l.hub.Delete(t, l.lb)
	l.waitForCondition(t, l.lb, clusterv1.ConditionReady, metav1.ConditionFalse, "HAProxy host is unreachable")
	kubetest.Update(t, l.hub.API, l.object, func(o *api.HAProxyLoadBalancer) {
		o.Spec.URL = s.url
		o.Spec.AdditionalURLs = nil
	})
	l.hub.WaitDeleted(t, l.lb)
	if files, err := filepath.Glob(filepath.Join(s.dir, "*.cfg")); err != nil || len(files) > 0 {
		t.Errorf("the files of the second host = %v, %v; want none", files, err)
	}
}

func (l *lifecycle) waitForConnections(t *testing.T, target string, want int64) {
	t.Helper()
	ref := provider.Ref{ID: l.object.Spec.ID, Owner: string(l.object.UID), Object: l.object}
	counted := func(s provider.TargetState) bool {
		return s.Address == target && s.Connections != nil && *s.Connections == want
	}
	poll.Eventually(t, kubetest.Timeout, fmt.Sprint(want, " counted connections"), func(ctx context.Context) error {
		state, err := channel.Options(l.clientTLS).Provider.Describe(ctx, ref)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(state.Targets, counted) {
			return fmt.Errorf("got %+v", state)
		}
		return nil
	})
}

// standby is a copy of an appliance and its targets in a network namespace, so it can use the same addresses.
type standby struct {
	ns       *netns.Namespace
	url, dir string
}

func startStandby(t *testing.T, a *appliance) *standby {
	t.Helper()
	network := netns.New()
	t.Cleanup(network.Close)
	s := &standby{ns: network.Namespace("standby"), dir: t.TempDir()}
	kubetest.Must(t, network.Err())

	for _, target := range a.targets {
		address := netip.MustParseAddr(target)
		listener, err := s.ns.Listen("tcp", netip.AddrPortFrom(address, targetPort).String())
		kubetest.Must(t, err)
		serveTarget(t, listener, address)
	}

	paths := map[string]string{a.dir: s.dir, a.socket: filepath.Join(t.TempDir(), "master")}
	for name, process := range map[string]*testkit.Process{"standby-haproxy": a.haproxy, "standby-host": a.host} {
		command := testkit.Command{Name: name, Path: process.Command().Path, Host: s.ns}
		for _, arg := range process.Command().Args {
			command.Args = append(command.Args, cmp.Or(paths[arg], arg))
		}
		kubetest.StartProcess(t, command)
	}

	// The controller runs outside the namespace. It connects to the address in the certificate.
	listener, err := net.Listen("tcp", netip.AddrPortFrom(a.foreign.Addr(), 5558).String())
	kubetest.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	s.url = "https://" + listener.Addr().String()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go s.relay(conn, strings.TrimPrefix(a.url, "https://"))
		}
	}()
	return s
}

func (s *standby) dial(network, address string) (net.Conn, error) {
	return s.ns.Dial(context.Background(), net.Dialer{Timeout: ioTimeout}, network, address)
}

func (s *standby) relay(outside net.Conn, address string) {
	defer outside.Close()
	inside, err := s.dial("tcp", address)
	if err != nil {
		return
	}
	defer inside.Close()

	go io.Copy(inside, outside)
	io.Copy(outside, inside)
}
