//go:build long

package faults

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// extraProxy is an additional proxy on loopback. It reaches the hub through a relay that tests can
// pause.
type extraProxy struct {
	*fleet.Relay
	name string
	// block is the second octet of the addresses that the proxy binds.
	block   byte
	command testkit.Command
	process *testkit.Process
	metrics *fleet.Proxy
	state   string
}

// Route returns the client route to an allocated address through this proxy.
func (x *extraProxy) Route(a netip.Addr, port uint16) traffic.Route {
	return traffic.Route{Name: x.name, Address: netip.AddrPortFrom(x.bindAddress(a), port)}
}

func (x *extraProxy) bindAddress(a netip.Addr) netip.Addr {
	b := a.As4()
	b[1] = x.block
	return netip.AddrFrom4(b)
}

// startExtraProxy starts a proxy with the given name. Test cleanup kills the process and deletes
// its Proxy object.
func (w *fixture) startExtraProxy(t *testing.T, name string, block byte) *extraProxy {
	t.Helper()
	account := &v1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: name}}
	kubetest.Must(t, client.IgnoreAlreadyExists(w.Hub.API.Create(t.Context(), account)))
	kubeconfig, err := w.Hub.ServiceAccountKubeconfig(t.Context(), account.Namespace, account.Name)
	kubetest.Must(t, err)
	state, err := os.MkdirTemp(w.Dir, name+"-")
	kubetest.Must(t, err)
	metrics := netip.AddrPortFrom(w.hubAddress(block), 9400)
	relayed := filepath.Join(state, "kubeconfig")
	x := &extraProxy{Relay: startRelay(t, netip.MustParseAddrPort("127.0.0.1:0"), w.Hub.APIServerAddress()), name: name, block: block, state: state, metrics: &fleet.Proxy{Component: &fleet.Component{Name: name}, Metrics: metrics}}
	served := w.Network.PoolRange()
	kubetest.Must(t, x.Kubeconfig(kubeconfig, relayed))
	x.command = testkit.Command{
		Name: name, Path: w.binary, Log: filepath.Join(w.Dir, fmt.Sprintf("%s-%d.log", name, block)),
		Args: []string{"proxy", "--announce=false", "--name=" + name, "--pool=" + fleet.ProxyPool, "--kubeconfig=" + relayed, "--state-dir=" + x.state,
			"--dataplane=builtin", "--http-dataplane=builtin",
			"--metrics-address=" + metrics.String(), fmt.Sprintf("--bind-as=%s=%s", served, netip.PrefixFrom(x.bindAddress(served.Addr()), served.Bits()))},
	}
	x.process, err = testkit.StartProcess(x.command)
	kubetest.Must(t, err)
	t.Cleanup(func() {
		if err := x.process.Kill(); err != nil {
			t.Error(err)
		}
		if err := client.IgnoreNotFound(w.Hub.API.Delete(context.Background(), &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: name}})); err != nil {
			t.Error(err)
		}
	})
	return x
}

// waitForCheckpoint waits until the configuration that the proxy saves to disk contains the
// address.
func (x *extraProxy) waitForCheckpoint(t *testing.T, a netip.Addr) {
	t.Helper()
	poll.Eventually(t, waitTimeout, "the checkpoint of "+x.name+" to contain "+a.String(), func(context.Context) error {
		text, err := os.ReadFile(filepath.Join(x.state, x.name+".checkpoint"))
		if err == nil && !strings.Contains(string(text), fmt.Sprintf(`"address":%q`, a)) {
			err = errors.New("the address is not in the checkpoint")
		}
		return err
	})
}

func (w *fixture) hubAddress(host byte) netip.Addr {
	b := w.Hub.Subnet().Addr().As4()
	b[3] = host
	return netip.AddrFrom4(b)
}

// waitForWeb waits until both tenants' web Services respond through the given proxies.
func (w *fixture) waitForWeb(t *testing.T, proxies ...entryPoint) {
	t.Helper()
	for i, tenant := range w.Tenants {
		waitForResponses(t, tenant, w.web[i], proxies...)
	}
}
