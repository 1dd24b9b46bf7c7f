//go:build long

package test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/providers/haproxy/api"
	"fairlead.dev/fairlead/providers/haproxy/channel"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/providertest"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
)

func TestHAProxyProvider(t *testing.T) {
	ctrl.SetLogger(logr.Discard()) // Failures are visible in conditions.
	binary := kubetest.Build(t, "providers/haproxy/cmd/fairlead-haproxy")
	t.Run("conformance", func(t *testing.T) { testConformance(t, binary) })
	t.Run("lifecycle", func(t *testing.T) { testLifecycle(t, binary) })
}

func testConformance(t *testing.T, binary string) {
	t.Parallel()
	hub := kubetest.StartCluster(t, testkit.Options{Name: "hub"})
	installProvider(t, hub)
	a := startAppliance(t, hub, binary)
	credentials, err := channel.ReadCredentials(a.clientTLS)
	kubetest.Must(t, err)

	var used atomic.Int32
	providertest.Suite{
		Config:           hub.RESTConfig(),
		ControllerConfig: hub.ConfigFor(t, systemNamespace, "fairlead-haproxy"),
		Options:          channel.Options(a.clientTLS),
		AddToScheme:      api.AddToScheme,
		Secret:           credentials,
		Targets:          a.targets,
		TargetPort:       targetPort,
		New:              func() provider.Object { return a.newObject() },
		Endpoint: func() clusterv1.Endpoint {
			return clusterv1.Endpoint{Host: hub.Address(byte(100 + used.Add(1))).String(), Port: 7443}
		},
	}.Run(t)
}

func (a *appliance) newObject() *api.HAProxyLoadBalancer {
	return &api.HAProxyLoadBalancer{Spec: api.HAProxyLoadBalancerSpec{URL: a.url}}
}

func testLifecycle(t *testing.T, binary string) {
	t.Parallel()
	l := startLifecycle(t, binary)
	foreign := waitForTarget(t, l.foreign, l.targets[2])
	config := readFile(t, l.config)

	l.checkAuthentication(t)
	l.checkCreation(t)
	l.checkDrainAcrossReload(t)
	l.checkRejectedConfiguration(t)
	l.checkSourceRangesFailClosed(t)
	kubetest.Must(t, checkTarget(foreign, l.targets[2])) // It has survived all reloads.
	waitForTarget(t, l.foreign, l.targets[2]).Close()
	l.checkOutageAndRelease(t)

	if got := readFile(t, l.config); got != config {
		t.Errorf("HAProxy's own configuration changed to:\n%s", got)
	}
}

func (l *lifecycle) checkAuthentication(t *testing.T) {
	stranger, _ := issueCredentials(t, l.at.Addr())
	ref := provider.Ref{Owner: "nobody", Object: l.newObject()}
	if _, err := channel.Options(l.clientTLS).Provider.Describe(t.Context(), ref); !errors.Is(err, provider.ErrNotFound) {
		t.Fatalf("Describe() with valid credentials = %v, want ErrNotFound", err)
	}
	var untrusted *tls.CertificateVerificationError
	if _, err := channel.Options(stranger).Provider.Describe(t.Context(), ref); !errors.As(err, &untrusted) {
		t.Errorf("Describe() with another CA = %v, want a verification error", err)
	}

	for name, dir := range map[string]string{"no certificate": "", "another CA": stranger, "a server certificate": l.serverTLS} {
		config := &tls.Config{InsecureSkipVerify: true}
		if dir != "" {
			certificate, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
			kubetest.Must(t, err)
			config.Certificates = []tls.Certificate{certificate}
		}

		client := http.Client{Transport: &http.Transport{TLSClientConfig: config}, Timeout: ioTimeout}
		response, err := client.Post(l.url+"/describe", "application/json", strings.NewReader(`{"owner": "nobody"}`))
		if err == nil {
			response.Body.Close()
			t.Errorf("the host answered a client with %s: %s", name, response.Status)
		}
	}
}

// checkDrainAcrossReload replaces a target whose only connection belongs to an old worker.
func (l *lifecycle) checkDrainAcrossReload(t *testing.T) {
	first, second := l.targets[0], l.targets[1]
	open := waitForTarget(t, l.at, first)
	waitForTarget(t, l.addPort(t, 7444), first).Close()
	worker := l.worker(t)

	kubetest.Update(t, l.hub.API, l.group, func(g *v1alpha1.TargetGroup) {
		g.Spec.Targets = []v1alpha1.Target{newTarget(first), newTarget(second)}
		g.Spec.Targets[0].State = v1alpha1.TargetDraining
	})
	l.waitForState(t, second, contract.StateActive)
	l.waitForState(t, first, contract.StateRemoving)
	waitForTarget(t, l.at, second).Close()

	ref := provider.Ref{ID: l.object.Spec.ID, Owner: string(l.object.UID), Object: l.object}
	poll.Eventually(t, kubetest.Timeout, "one counted connection", func(ctx context.Context) error {
		state, err := channel.Options(l.clientTLS).Provider.Describe(ctx, ref)
		if err != nil {
			return err
		}
		counted := func(s provider.TargetState) bool {
			return s.Address == first && s.Connections != nil && *s.Connections == 1
		}
		if !slices.ContainsFunc(state.Targets, counted) {
			return fmt.Errorf("got %+v", state.Targets)
		}
		return nil
	})
	kubetest.Must(t, checkTarget(open, first))

	open.Close()
	l.waitForState(t, first, contract.StateRemoved)
	if got := l.worker(t); got != worker {
		t.Errorf("changing targets replaced worker %s with %s", worker, got)
	}
}

func (l *lifecycle) checkRejectedConfiguration(t *testing.T) {
	valid := readFile(t, l.config)
	writeFile(t, l.config, valid+"  no-such-keyword\n")
	added := l.addPort(t, 7445)
	l.waitForCondition(t, l.lb, contract.ConditionMatchesConfig, metav1.ConditionFalse, "no-such-keyword")
	waitForTarget(t, l.at, l.targets[1]).Close()

	writeFile(t, l.config, valid)
	l.waitForCondition(t, l.lb, contract.ConditionMatchesConfig, metav1.ConditionTrue, "")
	waitForTarget(t, added, l.targets[1]).Close()
}

// checkSourceRangesFailClosed adds source ranges in changes that the host rejects.
func (l *lifecycle) checkSourceRangesFailClosed(t *testing.T) {
	target := l.targets[1]
	allowed, refused := dialFrom(l.hub.Address(102)), dialFrom(l.hub.Address(103))
	ranges := []string{l.hub.Address(102).String() + "/32"}
	change := func(ranges []string, ports []clusterv1.Port) {
		kubetest.Update(t, l.hub.API, l.lb, func(lb *clusterv1.LoadBalancer) {
			lb.Spec.SourceRanges = slices.Clone(ranges)
			lb.Spec.Ports = slices.Clone(ports)
		})
	}
	ports := slices.Clone(l.lb.Spec.Ports)

	t.Log("If HAProxy cannot reload, the load balancer serves nobody until it can.")
	open := waitForTargetVia(t, refused, l.at, target)
	valid := readFile(t, l.config)
	writeFile(t, l.config, valid+"  no-such-keyword\n")
	change(ranges, ports)
	l.waitForCondition(t, l.lb, clusterv1.ConditionProgrammed, metav1.ConditionFalse, "no-such-keyword")
	l.checkRefused(t, refused, open, target)

	writeFile(t, l.config, valid)
	l.waitForCondition(t, l.lb, clusterv1.ConditionProgrammed, metav1.ConditionTrue, "")
	waitForTargetVia(t, allowed, l.at, target).Close()
	l.checkRefused(t, refused, open, target)

	t.Log("If only a new port is rejected, the source ranges apply to the previous ones.")
	change(nil, ports)
	open = waitForTargetVia(t, refused, l.at, target)
	spared := waitForTargetVia(t, allowed, l.at, target)
	taken, err := net.Listen("tcp", netip.AddrPortFrom(l.at.Addr(), 7446).String())
	kubetest.Must(t, err)
	defer taken.Close()
	change(ranges, slices.Concat(ports, []clusterv1.Port{{Name: "taken", Port: 7446, TargetPort: targetPort}}))
	l.waitForCondition(t, l.lb, clusterv1.ConditionProgrammed, metav1.ConditionFalse, "is in use")
	l.checkRefused(t, refused, open, target)
	kubetest.Must(t, checkTarget(spared, target))
	spared.Close()
	waitForTargetVia(t, allowed, l.at, target).Close()

	change(nil, ports)
	waitForTargetVia(t, refused, l.at, target).Close()
}

// checkRefused verifies that neither a client's open connection nor a new one leads to the target.
func (l *lifecycle) checkRefused(t *testing.T, dial func(network, address string) (net.Conn, error), open net.Conn, target string) {
	t.Helper()
	if checkTarget(open, target) == nil {
		t.Error("a refused client kept its connection")
	}

	conn, err := dial("tcp", l.at.String())
	if err != nil {
		return
	}
	defer conn.Close()
	if checkTarget(conn, target) == nil {
		t.Error("a refused client opened a connection")
	}
}

func dialFrom(client netip.Addr) func(network, address string) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: ioTimeout, LocalAddr: &net.TCPAddr{IP: client.AsSlice()}}
	return dialer.Dial
}

// checkOutageAndRelease restarts HAProxy and deletes the LoadBalancer while the host is unreachable.
func (l *lifecycle) checkOutageAndRelease(t *testing.T) {
	kubetest.Must(t, l.host.Stop(t.Context()))
	kubetest.Must(t, l.haproxy.Restart(t.Context()))
	open := waitForTarget(t, l.at, l.targets[1])

	next := newLoadBalancer("next")
	l.hub.Delete(t, l.lb)
	l.hub.Create(t, next)
	l.waitForCondition(t, l.lb, clusterv1.ConditionReady, metav1.ConditionFalse, "HAProxy host is unreachable")
	l.waitForCondition(t, next, clusterv1.ConditionAddressAllocated, metav1.ConditionFalse, "has no free address")
	kubetest.Must(t, checkTarget(open, l.targets[1]))

	kubetest.Must(t, l.host.Start())
	l.hub.WaitDeleted(t, l.lb)
	if err := checkTarget(open, l.targets[1]); err == nil {
		t.Error("a connection outlived its load balancer")
	}
	l.waitForCondition(t, next, clusterv1.ConditionProgrammed, metav1.ConditionTrue, "")
	waitForTarget(t, l.at, l.targets[1]).Close()

	_, err := os.Stat(filepath.Join(l.dir, "fairlead-"+l.object.Spec.ID+".cfg"))
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file of the deleted load balancer: got %v, want it gone", err)
	}
}
