//go:build long

package install_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testUnit runs the builtin data plane's systemd unit on a simulated host. The proxy serves a
// privileged port and is then killed, restarted and decommissioned.
func testUnit(t *testing.T, hub *cluster) {
	const name, hostIP, target, assigned = "metal-1", "192.0.2.20", "192.0.2.30", "198.51.100.7"
	network := netns.New()
	t.Cleanup(network.Close)
	ns := network.Namespace(name)
	ns.Address("lo", hostIP+"/32", target+"/32")
	if err := network.Err(); err != nil {
		t.Fatal(err)
	}
	toHub, err := ns.Listen("tcp", hub.APIServerAddress().String())
	if err != nil {
		t.Fatal(err)
	}
	relay := fleet.NewRelay(toHub, hub.APIServerAddress())
	t.Cleanup(relay.Close)
	serveEcho(t, ns, target+":30080")

	host := newPlainHost(t, name, ns)
	program, err := os.ReadFile(fairlead)
	if err != nil {
		t.Fatal(err)
	}
	host.writeFile(t, "usr/local/bin/fairlead", program, 0o755, 0)
	kubeconfig, err := os.ReadFile(hub.account(t, "fairlead-proxies", name))
	if err != nil {
		t.Fatal(err)
	}
	host.writeFile(t, "etc/fairlead/hub.kubeconfig", kubeconfig, 0o640, host.user)
	host.writeFile(t, "etc/fairlead/proxy.env", []byte("POOL=metal\nADDRESS="+hostIP+"\n"), 0o644, 0)
	u := readUnit(t, "fairlead-proxy-builtin.service")
	for _, key := range []string{"AmbientCapabilities", "CapabilityBoundingSet"} { // Nothing is announced here.
		u[key] = strings.TrimSuffix(u[key], " CAP_NET_ADMIN CAP_NET_RAW")
	}

	for _, text := range []string{
		`{apiVersion: fairlead.dev/v1alpha1, kind: AddressPool, metadata: {name: metal}, spec: {proxyHosts: {pool: metal, ports: 1-1023}, allowedConsumers: {namespaceSelector: {matchLabels: {its: metal}}}}}`,
		`{apiVersion: fairlead.dev/v1alpha1, kind: LoadBalancerClass, metadata: {name: metal}, spec: {proxy: {pool: metal}, addressPools: [metal]}}`,
		`{apiVersion: fairlead.dev/v1alpha1, kind: AddressPool, metadata: {name: put}, spec: {ranges: [` + assigned + `/32], allowedConsumers: {namespaceSelector: {matchLabels: {its: metal}}}}}`,
		`{apiVersion: fairlead.dev/v1alpha1, kind: LoadBalancerClass, metadata: {name: put}, spec: {proxy: {pool: metal, announce: None, assignAddresses: true}, addressPools: [put]}}`,
		`{apiVersion: v1, kind: Namespace, metadata: {name: metal, labels: {its: metal}}}`,
		`{apiVersion: fairlead.dev/v1alpha1, kind: TargetGroup, metadata: {name: web, namespace: metal, labels: {app: web}}, spec: {targets: [{name: a, uid: a, addresses: [` + target + `]}]}}`,
	} {
		hub.create(t, text)
	}
	first := host.start(t, u)
	hub.create(t, `{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: web, namespace: metal}, spec: {role: Workload, className: metal, selector: {matchLabels: {app: web}}, ports: [{name: http, port: 80, targetPort: 30080}]}}`)
	hub.waitForProgrammed(t, "web")
	if got, want := procStatus(t, first, "Uid"), fmt.Sprint(host.user); got != want {
		t.Errorf("the proxy runs as user %s, want %s", got, want)
	}
	if got := procStatus(t, first, "CapEff"); got != "0000000000000400" || procStatus(t, first, "CapBnd") != got || procStatus(t, first, "NoNewPrivs") != "1" {
		t.Errorf("got capabilities %s, want only CAP_NET_BIND_SERVICE", got)
	}
	dialEcho(t, ns, hostIP+":80").roundTrip(t, "before")
	poll.Eventually(t, waitTimeout, "the proxy to be ready and serve metrics", func(ctx context.Context) error {
		if proxyStartTime(ctx, t, ns) == 0 {
			return errors.New("no process start time")
		}
		return nil
	})

	// Kill the proxy and restart it with the same state directory.
	if err := first.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, waitTimeout, "the proxy to accept connections again", func(ctx context.Context) error {
		c, err := ns.Dial(ctx, net.Dialer{}, "tcp", hostIP+":80")
		if err == nil {
			err = c.Close()
		}
		return err
	})

	// This LoadBalancer needs the proxy to add an address to the host, but the unit lacks
	// CAP_NET_ADMIN. The LoadBalancer's port status must say so.
	hub.create(t, `{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: put, namespace: metal}, spec: {role: Workload, className: put, selector: {matchLabels: {app: web}}, ports: [{name: http, port: 443, targetPort: 30080}]}}`)
	hub.waitForLoadBalancer(t, "put", func(l *clusterv1.LoadBalancer) error {
		if p := l.Status.Ports; len(p) != 1 || !strings.Contains(p[0].Message, "CAP_NET_ADMIN") {
			return fmt.Errorf("the status does not mention CAP_NET_ADMIN: %+v", l.Status)
		}
		return nil
	})
	for _, key := range []string{"AmbientCapabilities", "CapabilityBoundingSet"} {
		u[key] += " CAP_NET_ADMIN"
	}
	if err := first.Stop(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	second := host.start(t, u)
	hub.waitForProgrammed(t, "put")
	dialEcho(t, ns, assigned+":443").roundTrip(t, "on an assigned address")

	decommission := []string{"/usr/local/bin/fairlead", "proxy", "decommission", "--kubeconfig=/etc/fairlead/hub.kubeconfig", "--state-dir=/var/lib/fairlead", "--timeout=1s"}
	root := unit{"UMask": "0022", "StateDirectory": "fairlead"}
	if err := host.run(t, root, decommission...).Wait(timeoutContext(t)); err == nil || !strings.Contains(err.Error(), "run this command as that user") {
		t.Errorf("decommissioning as root: got %v, want an error about the wrong user", err)
	}
	if err := host.run(t, u, decommission...).Wait(timeoutContext(t)); err != nil {
		t.Errorf("decommissioning the proxy: %v", err)
	}
	if err := second.Wait(timeoutContext(t)); err != nil {
		t.Errorf("the decommissioned proxy failed, so systemd would restart it: %v", err)
	}
	if left, err := ns.Addresses(); err != nil || len(left) != 2 {
		t.Errorf("got host addresses %v (error: %v), want the original two", left, err)
	}
}

func timeoutContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// waitForProgrammed waits until a LoadBalancer is Programmed and has no port errors.
func (c *cluster) waitForProgrammed(t *testing.T, name string) {
	t.Helper()
	c.waitForLoadBalancer(t, name, func(l *clusterv1.LoadBalancer) error {
		if !meta.IsStatusConditionTrue(l.Status.Conditions, clusterv1.ConditionProgrammed) {
			return fmt.Errorf("unexpected status %+v", l.Status)
		}
		for _, p := range l.Status.Ports {
			if p.Error != "" {
				return fmt.Errorf("port %d: %s: %s", p.Port, p.Error, p.Message)
			}
		}
		return nil
	})
}

func (c *cluster) waitForLoadBalancer(t *testing.T, name string, check func(*clusterv1.LoadBalancer) error) {
	t.Helper()
	l := &clusterv1.LoadBalancer{}
	poll.Eventually(t, waitTimeout, "LoadBalancer "+name, func(ctx context.Context) error {
		if err := c.API.Get(ctx, client.ObjectKey{Namespace: "metal", Name: name}, l); err != nil {
			return err
		}
		return check(l)
	})
}

// procStatus returns a field of /proc/PID/status.
func procStatus(t *testing.T, p *testkit.Process, key string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("/proc", fmt.Sprint(p.PID()), "status"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if value, ok := strings.CutPrefix(line, key+":"); ok {
			return strings.Fields(value)[0]
		}
	}
	t.Fatalf("no %s in %s", key, b)
	return ""
}

// proxyStartTime returns the process start time from the metrics of the proxy in network namespace
// ns, or 0 if no proxy is ready.
func proxyStartTime(ctx context.Context, t *testing.T, ns *netns.Namespace) float64 {
	t.Helper()
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		return ns.Dial(ctx, net.Dialer{}, network, address)
	}}}
	var body []byte
	for _, path := range []string{"/readyz", "/metrics"} {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1:9443"+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := c.Do(req)
		if err != nil {
			return 0
		}
		body, err = io.ReadAll(res.Body)
		if err = errors.Join(err, res.Body.Close()); err != nil || res.StatusCode != http.StatusOK {
			return 0
		}
	}
	exported := exposition{}
	exported.add(t, body)
	return exported.value("process_start_time_seconds", nil)
}

func serveEcho(t *testing.T, ns *netns.Namespace, address string) {
	t.Helper()
	l, err := ns.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
}

type echo struct{ net.Conn }

func dialEcho(t *testing.T, ns *netns.Namespace, address string) echo {
	t.Helper()
	c, err := ns.Dial(timeoutContext(t), net.Dialer{}, "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return echo{c}
}

func (e echo) roundTrip(t *testing.T, what string) {
	t.Helper()
	deadline, _ := timeoutContext(t).Deadline()
	if err := e.SetDeadline(deadline); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(e, what); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	got := make([]byte, len(what))
	if _, err := io.ReadFull(e, got); err != nil || string(got) != what {
		t.Fatalf("%s: got %q, %v", what, got, err)
	}
}
