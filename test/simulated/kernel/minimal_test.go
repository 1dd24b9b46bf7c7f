//go:build long

package kernel_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"github.com/go-logr/logr"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	// removedModules lists what Talos or Flatcar lacks, and xt_TEE, which the test restores after its control.
	removedModules = "nft_socket,nft_synproxy,nft_dup_ipv4,nft_dup_ipv6,nft_tproxy,nft_fib_netdev,xt_TEE"

	connectionsPerAddress = 5
	exchangeTimeout       = 30 * time.Second
)

const ingressManifest = `
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: default}
spec:
  ingressClassName: fairlead
  defaultBackend: {service: {name: web, port: {name: tcp}}}`

// TestMinimalKernel serves a Service and an Ingress on a kernel that lacks optional modules.
func TestMinimalKernel(t *testing.T) {
	ctrllog.SetLogger(logr.Discard())
	path := os.Getenv(settingsEnv)
	if path == "" {
		self, err := os.Executable()
		kubetest.Must(t, err)
		runInGuest(t, fmt.Sprintf("%s=%q %q", settingsEnv, startHub(t), self), t.Name(), machine{removedModules: removedModules})
		return
	}

	g := startNodes(t, path)
	for _, host := range g.nodes {
		host.Sysctl("ipv4/conf/all/rp_filter", "1")
	}
	kubetest.Must(t, g.network.Err())
	addresses := g.exposeIngress(t)

	t.Run("control without any relay", func(t *testing.T) {
		g.expectMissingFeatures(t, "Relay", "SYNProxy")
		if lost, want := g.lostInDrain(t, addresses), connectionsPerAddress*len(addresses); len(lost) != want {
			t.Errorf("the drain lost %d connections, want all %d: %v", len(lost), want, lost)
		}
	})

	shell(t, g.fabric, `/busybox umount "$(/module-file xt_TEE)"`)
	for _, proxy := range g.proxies {
		kubetest.Must(t, proxy.Kill())
		kubetest.Must(t, proxy.Start())
	}
	g.expectMissingFeatures(t, "SYNProxy")

	t.Run("drain", func(t *testing.T) {
		for _, host := range g.nodes {
			waitForOutput(t, host, "nft list chain ip fairlead_relay_10.3.0.0_24 pass || true", "drop")
			waitForOutput(t, host, "nft list chain ip6 fairlead_relay_fd03.._64 pass || true", "drop")
		}
		if lost := g.lostInDrain(t, addresses); len(lost) > 0 {
			t.Errorf("the drain lost %d connections: %v", len(lost), lost)
		}
	})
	t.Run("host ports", func(t *testing.T) { g.testHostPorts(t, addresses[:2]) })
}

// exposeIngress returns the two addresses of an Ingress, followed by those of its Service.
func (g *guest) exposeIngress(t *testing.T) []netip.Addr {
	service := kubetest.Parse(t, fmt.Sprintf(serviceManifest, "web", ""))
	service.SetAnnotations(map[string]string{"fairlead.dev/target-type": "Pod"})
	routes := g.exposeService(t, service)

	manifest := kubetest.Parse(t, ingressManifest)
	kubetest.Must(t, g.api.Create(t.Context(), manifest))
	ingress := &networkingv1.Ingress{}
	eventually(t, "the Ingress to get an address", func(ctx context.Context) error {
		err := g.api.Get(ctx, client.ObjectKeyFromObject(manifest), ingress)
		if err == nil && len(ingress.Status.LoadBalancer.Ingress) != 2 {
			return fmt.Errorf("want two addresses in %+v", ingress.Status)
		}
		return err
	})

	var addresses []netip.Addr
	for _, published := range ingress.Status.LoadBalancer.Ingress {
		addresses = append(addresses, netip.MustParseAddr(published.IP))
	}
	for _, r := range routes {
		addresses = append(addresses, r.Address.Addr())
	}
	return addresses
}

func (g *guest) expectMissingFeatures(t *testing.T, want ...string) {
	for n := range g.nodes {
		eventually(t, fmt.Sprint(n.name(), " to serve without ", want), func(ctx context.Context) error {
			proxy := &v1alpha1.Proxy{}
			if err := g.api.Get(ctx, client.ObjectKey{Name: n.name()}, proxy); err != nil {
				return err
			}
			var got []string
			for _, f := range proxy.Status.MissingKernelFeatures {
				got = append(got, f.Name)
			}
			if !slices.Equal(got, want) || proxy.Status.KernelCanRelay() == slices.Contains(want, "Relay") {
				return fmt.Errorf("it lacks %v", got)
			}
			return kubetest.CheckCondition(proxy.Status.Conditions, v1alpha1.ConditionReady, metav1.ConditionTrue, "")
		})
	}
}

// lostInDrain opens connections through node 1, drains it, and returns an error for each that has failed.
func (g *guest) lostInDrain(t *testing.T, addresses []netip.Addr) (lost []error) {
	for _, a := range addresses {
		g.openEcho(t, a).Close() // This creates the neighbor entries that move watches.
	}
	g.move(t, addresses, 2, 1)
	var connections []net.Conn
	for _, a := range slices.Repeat(addresses, connectionsPerAddress) {
		connections = append(connections, g.openEcho(t, a))
	}

	g.move(t, addresses, 1, 2)
	for _, c := range connections {
		if err := echo(c); err != nil {
			lost = append(lost, err)
		}
		c.Close()
	}
	return lost
}

// move leaves one node drained, and waits until the client sends to the other.
func (g *guest) move(t *testing.T, addresses []netip.Addr, from, to node) {
	for _, n := range []node{to, from} {
		proxy := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: n.name()}}
		kubetest.Update(t, g.api, proxy, func(p *v1alpha1.Proxy) { p.Spec.Draining = n == from })
	}
	for _, a := range addresses {
		waitForOutput(t, g.client, "ip neighbor show dev vlan100 to "+a.String(), vlanMAC(int(to)))
	}
}

func (g *guest) dial(ctx context.Context, a netip.Addr, port uint16) (net.Conn, error) {
	return g.client.Dial(ctx, net.Dialer{Timeout: exchangeTimeout}, "tcp", netip.AddrPortFrom(a, port).String())
}

// openEcho is like traffic.Hold, whose timeouts are too short for the emulated CPU.
func (g *guest) openEcho(t *testing.T, a netip.Addr) (c net.Conn) {
	eventually(t, "a Pod to answer at "+a.String(), func(ctx context.Context) (err error) {
		c, err = g.dial(ctx, a, 80)
		if err != nil {
			return err
		}
		if err := upgrade(c); err != nil {
			c.Close()
			return err
		}
		return nil
	})
	return c
}

func upgrade(c net.Conn) error {
	c.SetDeadline(time.Now().Add(exchangeTimeout))
	io.WriteString(c, "GET /hold HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	r := bufio.NewReader(c)
	response, err := http.ReadResponse(r, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusSwitchingProtocols {
		return fmt.Errorf("got status %s", response.Status)
	}
	if _, err := r.ReadString('\n'); err != nil {
		return err
	}
	return echo(c)
}

func echo(c net.Conn) error {
	c.SetDeadline(time.Now().Add(exchangeTimeout))
	if _, err := c.Write([]byte("?")); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}

// testHostPorts kills the proxies with their HTTP listeners, and lets daemons take the ports.
func (g *guest) testHostPorts(t *testing.T, ingress []netip.Addr) {
	for _, proxy := range g.proxies {
		kubetest.Must(t, proxy.Kill())
	}
	host := g.nodes[1]

	ports := []uint16{22, 80, hostports.DefaultFirstPort + 80}
	for _, port := range ports {
		daemon, err := host.Listen("tcp", fmt.Sprint(":", port))
		kubetest.Must(t, err)
		t.Cleanup(func() { daemon.Close() })
	}
	for _, a := range ingress {
		shell(t, g.client, fmt.Sprintf("ip neighbor replace %s dev vlan100 lladdr %s", a, vlanMAC(1)))
		for _, port := range ports {
			if _, err := g.dial(t.Context(), a, port); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("port %d of %s: got %v, want a refusal", port, a, err)
			}
		}
	}

	shell(t, host, "nft 'delete table ip fairlead_ports_node-1; delete table ip6 fairlead_ports_node-1'")
	for _, a := range ingress {
		c, err := g.dial(t.Context(), a, 80)
		if err != nil {
			t.Fatalf("control: the daemon on the private port does not answer without the socket match: %v", err)
		}
		c.Close()
	}
}
