//go:build long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
)

// hostPool is a hub, and a pool of proxies that their hosts start.
type hostPool struct {
	env
	network *cluster.Namespaces
	hubNode cluster.Host
	// endpoint is the address of the LoadBalancer api, and served the cluster behind it.
	endpoint string
	served   *cluster.Cluster
}

// newHostPool creates a hub from the chart, without proxies.
func newHostPool(t *testing.T) *hostPool {
	network := newPrivateNetwork(t)
	e, _ := setupWith(t, func() ([2]*cluster.Cluster, error) {
		c, err := network.CreateWith(t.Context(), "hub", 1, cluster.Options{Families: cluster.IPv4Only})
		return [2]*cluster.Cluster{c, c}, err
	})
	e.on(client, "helm install fairlead charts/fairlead -n fairlead --create-namespace --wait --kubeconfig "+e.Kubeconfig+
		" --set image=fairlead:latest --set proxy.enabled=false --set agent.enabled=false")
	return &hostPool{env: e, network: network, hubNode: e.Nodes[0]}
}

// sshFunction returns a shell function that stands in for ssh. It reaches the hosts by name or by address.
func sshFunction(hosts ...cluster.Host) string {
	text := "ssh() { local host=$1; shift; case $host in\n"
	for _, h := range hosts {
		enter := strings.Join(h.Command(context.Background()).Args, " ")
		text += fmt.Sprintf("root@%s | root@%s) %s env -u KUBECONFIG sh -c \"$*\" ;;\n", h.Name(), h.IP(), enter)
	}
	return text + "*) echo \"unknown host $host\" >&2; return 255 ;;\nesac; }\n"
}

// followGuide starts the proxies with one of the guide's sections, and creates the class.
func (p *hostPool) followGuide(section string, hosts ...cluster.Host) {
	text, err := os.ReadFile("docs/guides/control-plane-proxies.md")
	kubetest.Must(p.t, err)

	var names []string
	for _, h := range hosts {
		names = append(names, h.Name())
	}
	variables := fmt.Sprintf("export KUBECONFIG=%s HOSTS=%q ADDRESSES=%s IMAGE=fairlead:latest\n", p.Kubeconfig, strings.Join(names, " "), addressRange)

	g := guide{env: p.env, text: string(text), variables: variables + sshFunction(hosts...)}
	g.run(section)
	g.run("Create the class")
}

// serve gives the API server of c an endpoint in the guide's class, and waits until it responds.
func (p *hostPool) serve(c *cluster.Cluster) {
	p.served = c
	p.endpoint = p.exposeAPIServer(c, `
  role: ControlPlane
  className: control-planes
  healthCheck: {type: HTTPS, path: /readyz}`)
	p.eventually("the endpoint responds", p.request)
}

func (p *hostPool) request() error { return requestAPIServer(p.served, p.endpoint) }

// expectNoFailures sends requests from before action until some seconds after it.
func (p *hostPool) expectNoFailures(action func()) {
	p.t.Helper()
	stop, result := make(chan struct{}), make(chan error, 1)
	sent := 0
	go func() {
		var err error
		for {
			select {
			case <-stop:
				result <- err
				return
			case <-time.After(500 * time.Millisecond):
				sent++
				err = errors.Join(err, p.request())
			}
		}
	}()

	func() {
		defer close(stop)
		action()
		time.Sleep(10 * time.Second)
	}()
	kubetest.Must(p.t, <-result)
	p.t.Logf("none of %d requests failed", sent)
}

func (p *hostPool) powerOff(hosts ...cluster.Host) {
	time.Sleep(5 * time.Second) // The proxies save the last change.
	for _, h := range hosts {
		kubetest.Must(p.t, p.network.PowerOff(h))
	}
}

// boot turns hosts on, and waits until their proxies have installed their rules.
func (p *hostPool) boot(hosts ...cluster.Host) {
	for _, h := range hosts {
		kubetest.Must(p.t, p.network.PowerOn(h))
	}
	for _, h := range hosts {
		p.eventually("the proxy on "+h.Name()+" runs", func() error {
			_, err := shell(h, "nft list table inet fairlead")
			return err
		})
	}
}

// bootHub turns the hub on, and waits until the proxies on the given hosts follow it.
func (p *hostPool) bootHub(hosts ...cluster.Host) {
	kubetest.Must(p.t, p.network.PowerOn(p.hubNode))
	for _, h := range hosts {
		p.awaitRenewal(h)
	}
}

// awaitRenewal waits until the proxy on a host renews its Lease.
func (p *hostPool) awaitRenewal(h cluster.Host) {
	since := time.Now()
	p.eventually("the proxy on "+h.Name()+" renews its Lease", func() error {
		const script = "kubectl get lease -A --field-selector metadata.name=%s -o jsonpath='{.items[0].spec.renewTime}' --request-timeout=3s --kubeconfig %s"
		text, err := shell(client, fmt.Sprintf(script, h.Name(), p.Kubeconfig))
		if err != nil {
			return err
		}
		renewed, err := time.Parse(time.RFC3339, text)
		if err == nil && renewed.Before(since) {
			err = fmt.Errorf("the last renewal was at %s", text)
		}
		return err
	})
}

// watchARP starts to record on the client whether a host claims the endpoint's address.
func (p *hostPool) watchARP(name, mac string) (hasClaimed func() bool) {
	const rules = `nft 'table arp %s { chain input { type filter hook input priority 0; arp saddr ip %s arp saddr ether %s counter; }; }'`
	p.on(client, fmt.Sprintf(rules, name, p.endpoint, mac))
	return func() bool { return !strings.Contains(p.on(client, "nft list table arp "+name), "packets 0 ") }
}

// askForEndpoint makes the client send ARP requests for the endpoint's address for 15 seconds.
func (p *hostPool) askForEndpoint() {
	p.on(client, fmt.Sprintf("for i in {1..15}; do ip neighbor flush %[1]s; echo >/dev/udp/%[1]s/9 || true; sleep 1; done", p.endpoint))
}

// TestColdStartWithoutHub runs a pool as static Pods on the nodes of the cluster that it serves.
func TestColdStartWithoutHub(t *testing.T) {
	p := newHostPool(t)
	served, err := p.network.CreateWith(t.Context(), "lb", 3, cluster.Options{Families: cluster.IPv4Only})
	kubetest.Must(t, err)
	first, second, third := served.Nodes[0], served.Nodes[1], served.Nodes[2]
	macOf := func(h cluster.Host) string { return p.on(h, "cat /sys/class/net/eth0/address") }
	firstMAC, secondMAC, thirdMAC := macOf(first), macOf(second), macOf(third)
	p.followGuide("Or start them as static Pods", served.Nodes...)
	p.serve(served)
	p.awaitCheckpoints(p.endpoint, served.Nodes...)

	t.Log("All power returns, but the hub and one proxy stay off.")
	p.powerOff(p.hubNode, first, second, third)
	p.boot(first, second)
	p.eventually("the endpoint responds without the hub", p.request)
	p.expectNoFailures(func() { p.bootHub(first, second) })

	t.Log("The third host is fenced while it is off, and its address goes to another LoadBalancer.")
	_, err = p.fairlead("fence " + third.Name() + " --reason test")
	kubetest.Must(t, err)
	released := p.endpoint
	p.kubectl("delete lb api --timeout=2m")
	p.kubectl("wait address/%s --for=delete --timeout=2m", released)
	p.serve(served)
	if p.endpoint != released {
		t.Fatalf("the new LoadBalancer has %s, want %s", p.endpoint, released)
	}
	p.powerOff(p.hubNode, first, second)

	fencedHasClaimed := p.watchARP("third", thirdMAC)
	firstHasClaimed, secondHasClaimed := p.watchARP("first", firstMAC), p.watchARP("second", secondMAC)
	for _, step := range []struct {
		name   string
		change func()
	}{
		{"alone", func() { p.boot(third) }},
		{"beside its peers", func() {
			p.boot(first, second)
			p.eventually("the endpoint responds", p.request)
		}},
		{"after its peers have stopped", func() { p.powerOff(first, second) }},
	} {
		step.change()
		p.askForEndpoint()
		if fencedHasClaimed() {
			t.Fatalf("the fenced host has answered for %s %s", p.endpoint, step.name)
		}
	}
	if !firstHasClaimed() && !secondHasClaimed() {
		t.Error("the client has recorded no ARP packet of the other hosts either")
	}

	t.Log("The fenced host is decommissioned, and stays clean after a reboot.")
	p.bootHub()
	p.eventually("the hub responds", func() error {
		_, err := shell(client, "kubectl get --raw /readyz --request-timeout=3s --kubeconfig "+p.Kubeconfig)
		return err
	})
	p.on(third, `rm /etc/kubernetes/manifests/fairlead-proxy.yaml
		while pgrep -x fairlead; do sleep 1; done
		fairlead proxy decommission --kubeconfig /etc/fairlead/hub.kubeconfig --state-dir /var/lib/fairlead`)
	p.powerOff(third)
	kubetest.Must(t, p.network.PowerOn(third))
	p.askForEndpoint()
	if tables := p.on(third, "nft list tables"); strings.Contains(tables, "fairlead") {
		t.Errorf("the decommissioned host has the tables %s", tables)
	}
}

// TestProxyUnderSystemd installs a pool's only proxy on a host whose init process is systemd.
func TestProxyUnderSystemd(t *testing.T) {
	p := newHostPool(t)
	served, err := p.network.CreateWith(t.Context(), "workload", 1, cluster.Options{Families: cluster.IPv4Only})
	kubetest.Must(t, err)
	host, err := p.network.BootSystemdHost(t.Context(), "lb-1", 3)
	kubetest.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			out, err := shell(host, "journalctl --no-pager --lines=60")
			t.Log(out, err)
		}
	})
	process := func() string { return p.on(host, "systemctl show --property=MainPID --value fairlead-proxy") }

	p.followGuide("Start the proxies with systemd", host)
	p.serve(served)

	t.Log("The running proxy picks up new credentials.")
	before := process()
	p.expectNoFailures(func() {
		_, err := p.fairlead("token revoke proxy lb-1")
		kubetest.Must(t, err)
		time.Sleep(15 * time.Second) // The API server remembers a valid token for ten seconds.
		token, err := p.fairlead("token create proxy lb-1 --pool control-planes")
		kubetest.Must(t, err)
		_, err = cluster.Run(t.Context(), host, token, "fairlead", "proxy", "join")
		kubetest.Must(t, err)
		p.awaitRenewal(host)
	})
	if after := process(); after != before {
		t.Errorf("the proxy has restarted: its PID was %s, and is %s", before, after)
	}

	for _, command := range []string{"systemctl restart fairlead-proxy", "systemctl kill --signal=KILL fairlead-proxy"} {
		t.Log(command)
		before := process()
		p.expectNoFailures(func() {
			p.on(host, command)
			p.awaitRenewal(host)
		})
		if after := process(); after == before || after == "0" {
			t.Errorf("the proxy has not restarted: its PID was %s, and is %s", before, after)
		}
	}

	t.Log("The host reboots while the hub is off.")
	p.on(host, "sysctl net.ipv4.ip_forward=0") // The network namespace outlives the host.
	p.powerOff(p.hubNode, host)
	if p.request() == nil {
		t.Fatal("the endpoint responds while its only proxy is off")
	}
	p.boot(host)
	p.eventually("the endpoint responds without the hub", p.request)
	p.expectNoFailures(func() { p.bootHub(host) })
}
