//go:build long

package tunnel_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// The other limits of a connector follow from its memory limit.
	connectorMemory  = 32 << 20
	connectionLimit  = 750
	flowLimit        = 512
	socketLimit      = connectorMemory / 5 * 4
	neighborRequests = 50
)

// noisyNeighbor has a Service named noisy, which echoes, beside the Service web and the Ingress shop.
type noisyNeighbor struct {
	*fixture
	site             *lan.Site
	noisy, web, shop traffic.Route
}

func TestNoisyNeighbor(t *testing.T) {
	base := start(t, nil)
	s, err := base.AddSiteWith(t.Context(), lan.SiteOptions{Name: "east", Classes: []string{"layer2"}, ConnectorMemory: connectorMemory})
	kubetest.Must(t, err)
	base.sites = append(base.sites, s)
	manifests := lan.Service("web", lan.HTTPPort, "", "") + lan.Service("noisy", lan.EchoPort, "", "") + lan.Ingress("shop", "/", "")
	kubetest.Must(t, s.Apply(t.Context(), manifests))
	f := noisyNeighbor{fixture: base, site: s, noisy: service(t, s, "noisy"), web: service(t, s, "web"), shop: ingress(t, s, "shop")}

	f.run(t, "EntrySourcePorts", f.entrySourcePorts)
	f.run(t, "Connector", func(t *testing.T) {
		kill(t, s.Connectors[1].Process) // Otherwise, the neighbors could use the other connector.
		waitForResponses(t, f.fromProxies(t, s, lan.HTTPPort)...)
		waitForResponses(t, f.web, f.shop)

		t.Run("Connections", f.connections)
		t.Run("Flows", f.flows)
		t.Run("SocketMemory", f.socketMemory)
	})
}

// entrySourcePorts sends a datagram from every port of one host to the proxy that does not have the entry address.
func (f noisyNeighbor) entrySourcePorts(t *testing.T) {
	peers, err := f.proxyPeers(t.Context())
	kubetest.Must(t, err)
	entry := netip.MustParseAddrPort(peers[0].Endpoint)
	owner, err := f.Owner(t.Context(), entry.Addr(), nil)
	kubetest.Must(t, err)
	if owner.Name() == peers[0].Name {
		entry = netip.MustParseAddrPort(peers[1].Endpoint)
	}

	send := func(from *netns.Namespace, firstPort, lastPort int) {
		kubetest.Must(t, from.Do(func() error {
			for port := firstPort; port <= lastPort; port++ {
				c, err := net.DialUDP("udp", &net.UDPAddr{Port: port}, net.UDPAddrFromAddrPort(entry))
				if err != nil {
					continue // Another socket has the port.
				}
				_, err = c.Write([]byte{0})
				if err := errors.Join(err, c.Close()); err != nil {
					return err
				}
			}
			return nil
		}))
	}
	flows := func() int {
		n, err := strconv.Atoi(strings.TrimSpace(shell(t, owner.Host,
			fmt.Sprintf("conntrack -L -p udp -d %s --dport %d 2>/dev/null | wc -l", entry.Addr(), entry.Port()))))
		kubetest.Must(t, err)
		return n
	}

	send(f.Remote, 1024, 65535)
	// A proxy without source ports gives up its address after about 10 seconds.
	for start := time.Now(); time.Since(start) < 15*time.Second; time.Sleep(time.Second) {
		current, err := f.Owner(t.Context(), entry.Addr(), nil)
		kubetest.Must(t, err)
		if current != owner {
			t.Fatalf("the entry address moved from %s to %s", owner.Name(), current.Name())
		}
	}

	// WireGuard answers no stranger, but the kernel keeps a conntrack entry only if it has found a source port.
	before := flows()
	send(f.Router, 20_000, 20_000+neighborRequests-1)
	t.Logf("the noisy client has %d flows", before)
	if added := flows() - before; added != neighborRequests || before < 45_000 || before > 55_000 {
		t.Errorf("%d of %d flows of another host passed beside %d", added, neighborRequests, before)
	}

	shell(t, owner.Host, fmt.Sprintf("conntrack -D -p udp -d %s >/dev/null 2>&1", entry.Addr()))
}

func (f noisyNeighbor) connections(t *testing.T) {
	first := f.dialNoisy(t, "tcp")
	kubetest.Must(t, echoByte(first))
	served := 1
	for range connectionLimit + 100 {
		if c, err := f.noisy.Dial(t.Context(), "tcp", f.noisy.Address.String()); err == nil {
			t.Cleanup(func() { c.Close() })
			if echoByte(c) == nil {
				served++
			}
		}
	}
	if served < connectionLimit*9/10 || served > connectionLimit {
		t.Errorf("the noisy Service got %d connections, want nearly all of %d", served, connectionLimit)
	}
	f.expectLimited(t, "connections")

	f.expectNeighborsServed(t)
	if err := echoByte(first); err != nil {
		t.Errorf("a connection from before the flood broke: %v", err)
	}

	poll.Eventually(t, timeout, "the noisy Service to show the cause", func(ctx context.Context) error {
		if got := f.conditions(t, "noisy"); !strings.Contains(got, clusterv1.ReasonConnectionLimitReached) || !strings.Contains(got, "connector") {
			return fmt.Errorf("conditions: %s", got)
		}
		return nil
	})
	t.Log(f.conditions(t, "noisy"))
	if got := f.conditions(t, "web"); strings.Contains(got, clusterv1.ReasonConnectionLimitReached) {
		t.Errorf("the neighbor has the conditions %s", got)
	}
}

func (f noisyNeighbor) flows(t *testing.T) {
	// An evicted flow would continue from another socket, so its Pod would see a new client.
	sockets := func() string {
		return shell(t, f.site.Connectors[0].Host, fmt.Sprintf("ss -Hun dport = :%d | awk '{print $3}' | sort", lan.HTTPPort))
	}
	var neighbors []*traffic.Flow
	for range neighborRequests {
		flow, err := f.web.OpenFlow(t.Context())
		kubetest.Must(t, err)
		t.Cleanup(flow.Close)
		_, err = flow.Request(t.Context(), "before")
		kubetest.Must(t, err)
		neighbors = append(neighbors, flow)
	}
	before := sockets()

	for range 2 * flowLimit {
		kubetest.Must(t, echoByte(f.dialNoisy(t, "udp")))
	}
	f.expectLimited(t, "flows")

	if after := sockets(); after != before || len(strings.Fields(before)) != neighborRequests {
		t.Errorf("the neighbor's flows had the sockets\n%s\nand now have\n%s", before, after)
	}
	for _, flow := range neighbors {
		_, err := flow.Request(t.Context(), "after")
		kubetest.Must(t, err)
	}
}

func (f noisyNeighbor) socketMemory(t *testing.T) {
	// Each of these clients sends without reading, so about 250 KiB of the echo wait in the connector's socket.
	const clients, smallBuffer = 200, 16 << 10
	data := make([]byte, 1<<20)
	var writers sync.WaitGroup
	for range clients {
		c := f.dialNoisy(t, "tcp").(*net.TCPConn)
		kubetest.Must(t, c.SetReadBuffer(smallBuffer))
		kubetest.Must(t, c.SetWriteBuffer(smallBuffer))
		kubetest.Must(t, c.SetDeadline(time.Now().Add(15*time.Second)))
		writers.Go(func() { _, _ = c.Write(data) })
	}
	writers.Wait()
	f.expectLimited(t, "socket_memory")

	poll.Eventually(t, timeout, "the sockets to fit into their budget", func(context.Context) error {
		var held int
		queues := regexp.MustCompile(`[(,][rw](\d+)`)
		for _, match := range queues.FindAllStringSubmatch(shell(t, f.site.Connectors[0].Host, "ss -Htnm"), -1) {
			bytes, _ := strconv.Atoi(match[1])
			held += bytes
		}
		t.Logf("the connector's sockets hold %d KiB", held>>10)
		if held > socketLimit {
			return fmt.Errorf("they hold %d bytes", held)
		}
		return nil
	})
	f.expectNeighborsServed(t)
}

func (f noisyNeighbor) dialNoisy(t *testing.T, network string) net.Conn {
	t.Helper()
	c, err := f.noisy.Dial(t.Context(), network, f.noisy.Address.String())
	kubetest.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func echoByte(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(traffic.Timeout)); err != nil {
		return err
	}
	if _, err := c.Write([]byte{1}); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, 1))
	return err
}

// expectLimited is the control: the connector has run out of the resource.
func (f noisyNeighbor) expectLimited(t *testing.T, resource string) {
	t.Helper()
	metrics, err := lan.Scrape(t.Context(), f.site.Connectors[0].Host, "/metrics")
	kubetest.Must(t, err)
	series := regexp.MustCompile(`fairlead_connector_limited_total\{namespace="default",resource="` + resource + `"\} \d+`)
	found := series.FindString(metrics)
	if found == "" {
		t.Errorf("the connector has not run out of %s", resource)
	}
	t.Log(found)
}

func (f noisyNeighbor) expectNeighborsServed(t *testing.T) {
	t.Helper()
	for _, route := range []traffic.Route{f.web, f.shop} {
		for i := range neighborRequests {
			if _, err := route.Request(t.Context(), "/"); err != nil {
				t.Fatalf("request %d of %d to %s failed: %v", i+1, neighborRequests, route.Name, err)
			}
		}
	}
}

func (f noisyNeighbor) conditions(t *testing.T, name string) string {
	t.Helper()
	service := &corev1.Service{}
	kubetest.Must(t, f.site.API.Get(t.Context(), client.ObjectKey{Namespace: "default", Name: name}, service))
	return fmt.Sprint(service.Status.Conditions)
}
