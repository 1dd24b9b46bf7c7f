//go:build long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/real/cluster"
)

// tunnelLab follows docs/guides/tunnel.md for one tenant. The labs of a test share the hub and the sites.
type tunnelLab struct {
	guideLab
	tenant env
	// name is the name of the Tenant and of its context.
	name string
}

// TestTunnelClusters serves two tenants behind NAT that have the same node and Pod ranges.
func TestTunnelClusters(t *testing.T) {
	labs := newTunnelLabs(t, cluster.Options{BehindNAT: true}, "prod-us")
	eu, us := labs[0], labs[1]
	if eu.tenant.PodCIDR != us.tenant.PodCIDR || eu.tenant.Nodes[0].IP() != us.tenant.Nodes[0].IP() {
		t.Fatal("the tenants have different addresses")
	}

	eu.step("joins", func(l *tunnelLab) { l.join("Join the cluster") })
	us.step("joins with Helm", func(l *tunnelLab) { l.join("Join with Helm instead") })
	for _, l := range labs {
		if !l.step("serves TCP", func(l *tunnelLab) { l.serve("Expose a Service", "service", 8080) }) {
			return
		}
		l.step("serves UDP", (*tunnelLab).checkUDP)
		l.step("serves an Ingress", func(l *tunnelLab) { l.serve("Serve an Ingress", "ingress", 80) })
		l.step("serves a Gateway", func(l *tunnelLab) { l.serve("Serve a Gateway", "gateway", 80) })
	}

	eu.step("has an authenticator and affinity", (*tunnelLab).checkAuthenticatorAndAffinity)
	eu.step("avoids a Pod that resets requests", (*tunnelLab).checkEjection)
	eu.step("has no node port", func(l *tunnelLab) { l.waitForNone(l.tenant, "services -A -o jsonpath='{..nodePort}'") })
	eu.step("sees Pod addresses in explain", func(l *tunnelLab) { l.expectPodAddresses("Inspect the targets") })
	eu.step("sees Pod addresses in logs", func(l *tunnelLab) {
		l.expectNoFailures(0, func() { l.expectPodAddresses("Watch requests") })
	})
	eu.step("fails no request in a rollout", func(l *tunnelLab) {
		l.expectNoFailures(5000, func() { l.run("Restart the connectors") })
		l.checkUDP()
	})
	eu.step("learns which port is blocked and recovers", (*tunnelLab).checkBlockedUDP)
	eu.step("is served after a restart of the proxy", (*tunnelLab).checkProxyRestart)
	eu.step("is suspended alone and resumes", (*tunnelLab).checkSuspension)
	eu.step("leaves alone", func(l *tunnelLab) { l.expectOthersUnaffected(l.leave) })
	us.step("leaves and frees the entry address", func(l *tunnelLab) {
		l.text = strings.Replace(l.text, "kubectl fairlead leave $TENANT --context hub --tenant-context $TENANT",
			"helm uninstall fairlead-agent -n fairlead --kube-context $TENANT\nkubectl fairlead leave $TENANT --context hub", 1)
		l.leave()
		l.waitForNone(l.env, "loadbalancers -A -o name")
	})
}

// TestTunnelConformance moves a routed tenant to the tunnel, runs the core HTTP tests of Gateway API, and moves it back.
func TestTunnelConformance(t *testing.T) {
	l := newTunnelLabs(t, cluster.Options{})[0]
	if !l.step("serves on the routed path", (*tunnelLab).serveRouted) {
		return
	}

	l.step("switches to the tunnel", func(l *tunnelLab) {
		held := l.hold(l.ownSite("service"))
		defer held.Close()
		l.switchPath(func() { l.join("Join the cluster") }, tunneledPath)
		if lost := held.Lost(); len(lost) > 0 {
			l.t.Errorf("open connections ended: %q", lost)
		}
	})
	l.step("passes the suite", (*tunnelLab).runCoreHTTPTests)
	l.step("deletes the suite", func(l *tunnelLab) {
		_, err := l.tenant.conformance("clean")
		kubetest.Must(l.t, err)
	})
	l.step("switches back", func(l *tunnelLab) {
		l.on(client, l.variables+`kubectl --context hub patch tenant $TENANT --type merge -p '{"spec": {"maxDrainTimeout": "10s"}}'`)
		l.switchPath(func() { l.run("Switch between the paths") }, routedPath)
	})
}

// newTunnelLabs installs a hub, and creates the clusters of prod-eu and more tenants. Each cluster has one node.
func newTunnelLabs(t *testing.T, tenantOptions cluster.Options, more ...string) []*tunnelLab {
	_, err := os.Stat("/dev/net/tun") // The nodes share this machine's /dev.
	kubetest.Must(t, err)
	text, err := os.ReadFile("docs/guides/tunnel.md")
	kubetest.Must(t, err)

	names := append([]string{"hub", "tenant"}, more...)
	c, errs := make([]*cluster.Cluster, len(names)), make([]error, len(names))
	var creating sync.WaitGroup
	creating.Go(func() { c[0], errs[0] = network.Create(t.Context(), "hub", 1) })
	for i := 1; i < len(names); i++ {
		creating.Go(func() { c[i], errs[i] = network.CreateWith(t.Context(), names[i], 1, tenantOptions) })
	}
	creating.Wait()
	kubetest.Must(t, errors.Join(errs...))

	hub := guideLab{
		guide:       gettingStarted(env{c[0], t, c[0]}, env{c[1], t, c[0]}),
		contexts:    append([]string{"hub", "prod-eu"}, more...),
		pollTimeout: time.Minute,
		sites:       map[string]labSite{},
	}
	hub.text = strings.NewReplacer(" --wait", " --wait --timeout=2m", "fairlead join", "fairlead join --timeout=3m").Replace(string(text))
	hub.sectionTimeout = 5 * time.Minute
	hub.variables += "WIREGUARD=userspace\n"
	for _, other := range c[2:] {
		hub.variables += "KUBECONFIG+=:" + other.Kubeconfig + "\n"
	}

	defer hub.logStateIfFailed(time.Now())
	hub.useControlPlaneNode()
	hub.on(client, hub.variables+`helm install fairlead bin/charts/fairlead -n fairlead --create-namespace --wait --timeout=170s \
		--set image=$IMAGE,manager.replicas=1,agent.replicas=1 --set 'addresses={10.77.0.110-10.77.0.250}'`)
	hub.run("Prepare the hub")

	var labs []*tunnelLab
	for i := 1; i < len(c); i++ {
		l := &tunnelLab{guideLab: hub, tenant: env{c[i], t, c[0]}, name: hub.contexts[i]}
		l.variables += "TENANT=" + l.name + "\n"
		l.tenant.useControlPlaneNode()
		kubetest.Must(t, testkit.InstallGatewayAPI(t.Context(), l.tenant.restConfig()))
		image := l.on(client, "sed -n 's/.*image: //p' examples/tunnel/shop.yaml | uniq")
		l.on(l.tenant.Nodes[0], "ctr -n k8s.io images tag "+cluster.EchoImage+" "+image)
		labs = append(labs, l)
	}
	return labs
}

func (l *tunnelLab) step(name string, run func(*tunnelLab)) bool {
	return l.t.Run(l.name+" "+name, func(t *testing.T) {
		lab := *l
		lab.t, lab.tenant.t = t, t
		defer lab.logStateIfFailed(time.Now())
		run(&lab)
	})
}

func (l *tunnelLab) join(heading string) {
	l.run(heading)
	l.tenant.kubectl("-n fairlead-system rollout status statefulset/fairlead-connector --timeout=1m")
	restricted := l.tenant.kubectl("get namespaces -l pod-security.kubernetes.io/enforce=restricted -o name")
	kubetest.Must(l.t, contains("the list of restricted namespaces", restricted, "fairlead-system"))
}

func (l *tunnelLab) leave() {
	l.run("Clean up")
	l.waitForNone(l.tenant, "statefulsets,pods,secrets -n fairlead-system -o name")
}

// waitForNone waits until `kubectl get` prints nothing.
func (l *tunnelLab) waitForNone(in env, args string) {
	l.soon("no "+args, func() error {
		if found := in.kubectl("get %s", args); found != "" {
			return fmt.Errorf("found %s", found)
		}
		return nil
	})
}

// serve runs a section of the guide, and records its site.
func (l *tunnelLab) serve(heading, kind string, port uint16) {
	l.run(heading)
	site := labSite{address: netip.AddrPortFrom(l.address(kind), port), host: "shop.example.com", pods: l.pods("metadata.name")}
	l.waitFor(site)
	l.sites[l.name+" "+kind] = site
}

func (l *tunnelLab) ownSite(kind string) labSite {
	return l.site(l.name + " " + kind)
}

func (l *tunnelLab) address(kind string) netip.Addr {
	ip, err := netip.ParseAddr(l.tenant.waitForAddress(kind + "/shop -n shop"))
	kubetest.Must(l.t, err)
	return ip
}

// pods returns a field of each Pod of the example.
func (l *tunnelLab) pods(field string) []string {
	return strings.Fields(l.tenant.kubectl("-n shop get pods -o jsonpath='{.items[*].%s}'", field))
}

func (l *tunnelLab) checkUDP() {
	site := l.ownSite("service")
	site.address = netip.AddrPortFrom(site.address.Addr(), 8081)
	l.soon("the UDP port answers", func() error { return site.getUDP(l.t.Context()) })
}

// checkAuthenticatorAndAffinity uses its own host, so that a failure does not affect later steps.
func (l *tunnelLab) checkAuthenticatorAndAffinity() {
	site := l.ownSite("ingress")
	for _, name := range []string{"staff", "login"} {
		l.tenant.kubectl("-n shop expose deployment shop --name=%s --port=80 --target-port=8080", name)
	}
	l.tenant.kubectl(`-n shop create ingress staff --class=fairlead --rule='staff.example.com/*=staff:80' \
		--annotation=nginx.ingress.kubernetes.io/{affinity=cookie,auth-url=http://login.shop.svc.cluster.local/authenticate/}`)

	const requests = 20
	// expect waits until all requests have a status, and a number of different Pods answer them.
	expect := func(what, flags, status string, pods int) {
		l.soon(what, func() error {
			out, err := shell(client, fmt.Sprintf(`curl -sS -m 5 --fail-early -w 'status %%{http_code}\n' %s \
				--resolve staff.example.com:80:%s 'http://staff.example.com/?[1-%d]'`, flags, site.address.Addr(), requests))
			if err != nil {
				return err
			}
			answered := slices.DeleteFunc(slices.Clone(site.pods), func(pod string) bool { return !strings.Contains(out, pod) })
			if strings.Count(out, "status "+status) != requests || len(answered) != pods {
				return fmt.Errorf("want status %s and %d Pods, got:\n%s", status, pods, out)
			}
			return nil
		})
	}
	expect("the authenticator refuses strangers", "", "401", 0)
	expect("both Pods answer a client that ignores cookies", "-b session=ann", "200", 2)
	expect("one Pod answers a client that keeps cookies", "-b session=ann -b /dev/null", "200", 1)
}

// checkEjection has one of six Pods reset its requests while it stays ready.
func (l *tunnelLab) checkEjection() {
	// The example's image is an alias of the test server, whose command apps can misbehave.
	const withFaults = `s#^( *)image: .*#&\n\1command: [/bin/testpod, apps]#`
	l.tenant.kubectl("create -f <(sed -E '%s' examples/balancing.yaml)", withFaults)
	defer l.tenant.kubectl("delete --timeout=2m -f examples/balancing.yaml")
	l.tenant.kubectl("rollout status deployment/catalog --timeout=2m")
	address := l.tenant.waitForAddress("ingress/catalog")
	bad := l.tenant.kubectl("get pods -l app=catalog -o jsonpath='{.items[0].metadata.name}'")

	const requests = 300
	post := func(flags string) string {
		const curl = `curl -s -m 5 --rate 100/s -X POST -w 'status %%{http_code}\n' -H 'Host: catalog.apps.example.com' \
			%s 'http://%s/?[1-%d]' || true`
		return l.on(client, fmt.Sprintf(curl, flags, address, requests))
	}
	l.soon("the Pod gets requests", func() error { return contains("the responses", post(""), bad) })

	// This control also lets a second pass. For that long after a change of the Pods, Envoy holds back an ejection.
	if served := strings.Count(post(""), "status 200"); served != requests {
		l.t.Fatalf("%d of %d requests succeeded without the fault", served, requests)
	}

	// Round robin would send 50 of the requests to the bad Pod.
	resets := "-H 'X-Reset-On: " + bad + "'"
	if failed := requests - strings.Count(post(resets), "status 200"); failed == 0 || failed > 20 {
		l.t.Errorf("%d of %d requests failed, want 1 to 20", failed, requests)
	}
	l.soon("explain names the Pod", func() error {
		post(resets)
		text := l.on(client, l.variables+"kubectl fairlead explain ingress catalog --context $TENANT || true")
		return contains("the output of explain", text, "has ejected the Pod "+bad)
	})
}

func (l *tunnelLab) expectPodAddresses(heading string) {
	out := l.run(heading)
	for _, ip := range l.pods("status.podIP") {
		if !strings.Contains(out, ip) {
			l.t.Errorf("the output lacks the Pod address %s", ip)
		}
	}
	if alias := regexp.MustCompile(`\b2[45]\d(\.\d+){3}|fd1b:7a4c:\S+`).FindString(out); alias != "" {
		l.t.Errorf("the output has the alias %s", alias)
	}
}

func (l *tunnelLab) expectOthersUnaffected(action func()) {
	others := l.guideLab
	others.sites = maps.Clone(l.sites)
	maps.DeleteFunc(others.sites, func(name string, _ labSite) bool { return strings.HasPrefix(name, l.name) })
	others.expectNoFailures(100, action)
}

func (l *tunnelLab) checkBlockedUDP() {
	node := l.tenant.Nodes[0]
	l.expectOthersUnaffected(func() {
		l.on(node, `nft 'table inet test { chain out { type filter hook forward priority 0; udp dport 7981 drop; }; }'`)
		defer l.on(node, "nft delete table inet test")
		l.soon("the Service names the port", func() error {
			return contains("the status", l.tenant.kubectl("-n shop get service shop -o jsonpath={.status}"), ":7981")
		})
		status := l.kubectl("get tenant %s -o jsonpath={.status.conditions}", l.name)
		kubetest.Must(l.t, contains("the Tenant's status", status, ":7981"))
		l.t.Log(l.on(client, l.variables+"! kubectl fairlead explain service shop -n shop --context $TENANT"))
	})
	l.waitUntilHealthy()
}

// checkProxyRestart allows an outage, because the only proxy runs WireGuard in user space.
func (l *tunnelLab) checkProxyRestart() {
	l.kubectl("-n fairlead-hosts rollout restart daemonset/fairlead-proxy")
	l.kubectl("-n fairlead-hosts rollout status daemonset/fairlead-proxy --timeout=2m")
	l.waitUntilHealthy()
}

func (l *tunnelLab) waitUntilHealthy() {
	for _, site := range l.sites {
		l.waitFor(site)
	}
	l.soon("check passes", func() error {
		_, err := shell(client, l.variables+"kubectl fairlead check --context hub --tenant-context $TENANT")
		return err
	})
}

func (l *tunnelLab) checkSuspension() {
	l.expectOthersUnaffected(func() {
		l.run("Suspend the tenant")
		defer l.kubectl(`patch tenant %s --type merge -p '{"spec": {"suspend": false}}'`, l.name)
		for name, site := range l.sites {
			if strings.HasPrefix(name, l.name) {
				l.waitUntilUnreachable(site, client)
			}
		}
	})
	l.waitUntilHealthy()
}

func (l *tunnelLab) waitUntilUnreachable(site labSite, from cluster.Host) {
	l.soon(site.address.String()+" is unreachable", func() error {
		ctx, cancel := context.WithTimeout(l.t.Context(), 3*time.Second)
		defer cancel()
		if site.get(ctx, from) == nil {
			return errors.New("it answers")
		}
		return nil
	})
}

// serveRouted serves the example through node ports.
func (l *tunnelLab) serveRouted() {
	l.on(client, l.variables+"kubectl fairlead join $TENANT --tenant-context $TENANT --ingress --timeout=170s")
	l.text = strings.Replace(l.text, "-f examples/tunnel/shop.yaml", "-f <(grep -v NodePorts: examples/tunnel/shop.yaml)", 1)
	l.serve("Expose a Service", "service", 8080)
	l.serve("Serve a Gateway", "gateway", 80)
	l.waitForPath(routedPath)
}

const (
	routedPath   = "the routed path"
	tunneledPath = "the tunnel"
)

func (l *tunnelLab) switchPath(action func(), path string) {
	l.expectNoFailures(1000, func() {
		action()
		l.waitForPath(path)
	})
	for _, kind := range []string{"service", "gateway"} {
		if got, want := l.address(kind), l.ownSite(kind).address.Addr(); got != want {
			l.t.Errorf("the %s moved from %s to %s", kind, want, got)
		}
	}
	l.checkUDP()
}

// waitForPath waits until requests take a path. Through the tunnel, Pods see a connector as their client.
func (l *tunnelLab) waitForPath(want string) {
	for name, site := range l.sites {
		l.soon(name+" uses "+want, func() error {
			fairleadPods := strings.Fields(l.tenant.kubectl("-n fairlead-system get pods -o jsonpath='{..podIPs[*].ip}'"))
			for range 10 {
				response, err := site.route().Request(l.t.Context(), "/")
				if err != nil {
					return err
				}
				source, err := netip.ParseAddrPort(response.Client)
				if err != nil {
					return err
				}

				got := routedPath
				if slices.Contains(fairleadPods, source.Addr().String()) {
					got = tunneledPath
				}
				if got != want {
					return fmt.Errorf("the Pod sees the client %s", source)
				}
			}
			return nil
		})
	}
}

// blockRoutedPath makes the tenant's node drop inbound connections, except to its API server, until the step ends.
func (l *tunnelLab) blockRoutedPath() {
	node, site := l.tenant.Nodes[0], l.ownSite("service")
	port := l.tenant.kubectl("-n shop get service shop -o jsonpath='{.spec.ports[0].nodePort}'")
	site.address = netip.MustParseAddrPort(node.IP().String() + ":" + port)
	kubetest.Must(l.t, site.get(l.t.Context(), l.Nodes[0]))

	l.on(node, `nft 'add table inet test; add chain inet test pre { type filter hook prerouting priority -150; }
		add rule inet test pre iifname eth0 meta l4proto { tcp, udp } th dport != 6443 ct direction original drop'`)
	l.t.Cleanup(func() { l.on(node, "nft delete table inet test") })
	l.waitUntilUnreachable(site, l.Nodes[0])
}

func (l *tunnelLab) runCoreHTTPTests() {
	l.blockRoutedPath()
	l.waitForPath(tunneledPath)

	// With an explicit feature, the suite adds only the profile's core features.
	out, err := l.tenant.conformance("run", ".", "-conformance-profiles=GATEWAY-HTTP", "-supported-features=Gateway", "-test.timeout=15m")
	kubetest.Must(l.t, err)

	const coreTests = 36 // As in docs/conformance/report.yaml. The suite also succeeds if it skips tests.
	if passed := strings.Count(out, " passed\n"); passed < coreTests {
		l.t.Errorf("%d tests passed, want %d", passed, coreTests)
	}
}
