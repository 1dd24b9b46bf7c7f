//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/real/cluster"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// cloudLab is a hub with two proxies behind an external load balancer. The hub is also one of the two tenants.
type cloudLab struct {
	guideLab
	tenant env
	api    kubernetes.Interface
	// cloud runs HAProxy. neighbor is in the nodes' subnet, and on no allow list.
	cloud, neighbor cluster.Host
	isHAProxy       bool
}

type cloudTenant struct {
	name, context string
	port          uint16
}

func cloudTenants() []cloudTenant {
	return []cloudTenant{{"prod-eu", "prod-eu", 7001}, {"local", "hub", 7002}}
}

// TestHubBehindLoadBalancer runs docs/guides/cloud-hub.md. Each of the two subtests can run alone.
func TestHubBehindLoadBalancer(t *testing.T) {
	lab := newCloudLab(t)
	t.Run("MetalLB", func(t *testing.T) {
		l := lab.in(t)
		l.startMetalLB()
		l.startRouter()
		l.followGuide("examples/cloud-hub/metallb.yaml")
	})
	t.Run("HAProxy", func(t *testing.T) {
		l := lab.in(t)
		l.isHAProxy = true
		l.startHAProxyCloud()
		l.followGuide("test/real/cluster/testdata/haproxy-cloud.yaml")
	})
}

func newCloudLab(t *testing.T) *cloudLab {
	var c [2]*cluster.Cluster
	var errs [2]error
	var creating sync.WaitGroup
	creating.Go(func() { c[0], errs[0] = network.Create(t.Context(), "hub", 2) })
	creating.Go(func() { c[1], errs[1] = network.Create(t.Context(), "tenant", 1) })
	creating.Wait()
	kubetest.Must(t, errors.Join(errs[:]...))

	hub, tenant := env{c[0], t, c[0]}, env{c[1], t, c[0]}
	for _, e := range []env{hub, tenant} {
		e.useControlPlaneNode()
		kubetest.Must(t, testkit.InstallGatewayAPI(t.Context(), e.restConfig()))
	}

	l := &cloudLab{
		guideLab: guideLab{guide: gettingStarted(hub, tenant), contexts: []string{"hub", "prod-eu"}, pollTimeout: timeout},
		tenant:   tenant,
		api:      kubernetes.NewForConfigOrDie(hub.restConfig()),
	}
	text, err := os.ReadFile("docs/guides/cloud-hub.md")
	kubetest.Must(t, err)
	// The guide's timeouts suit a real cloud.
	l.text = strings.NewReplacer("--wait --timeout=10m", "--wait --timeout=3m", "=10m", "=1m", "--retry 150", "--retry 20 --retry-max-time 40",
		" --wait", " --wait --timeout=170s", "drain proxy", "drain proxy --timeout=1m").Replace(string(text))
	// The client has no DNS server.
	l.variables += fmt.Sprintf("CLIENT=%s/32\ncurl() { command curl \"${@/%s/}\"; }\n", client.IP(), cloudDomain)
	l.sectionTimeout = 5 * time.Minute

	l.cloud, err = network.AddHost("cloud", 3)
	kubetest.Must(t, err)
	l.neighbor, err = network.AddHost("neighbor", 4)
	kubetest.Must(t, err)
	return l
}

// in returns a copy for a subtest.
func (l *cloudLab) in(t *testing.T) *cloudLab {
	lab := *l
	lab.t, lab.tenant.t = t, t
	return &lab
}

func (l *cloudLab) step(name string, run func(*cloudLab)) bool {
	return l.t.Run(name, func(t *testing.T) {
		lab := l.in(t)
		defer lab.logStateIfFailed(time.Now())
		run(lab)
	})
}

func (l *cloudLab) followGuide(values string) {
	l.sites = map[string]labSite{}
	l.variables += "VALUES=" + values + ",test/real/cluster/testdata/cloud-hub.yaml\n"
	defer l.step("removal leaves no load balancer", (*cloudLab).uninstall)
	if !l.step("install", func(l *cloudLab) { l.run("Install") }) {
		return
	}

	for _, tenant := range cloudTenants() {
		l.step(tenant.name+" gateway", func(l *cloudLab) { l.serve(tenant, "Serve a Gateway", "gateway", 80) })
		l.step(tenant.name+" service", func(l *cloudLab) { l.serve(tenant, "Expose a Service", "service", tenant.port) })
		l.step(tenant.name+" ingress", func(l *cloudLab) { l.serve(tenant, "Serve an Ingress", "ingress", 80) })
		if len(l.sites) == 0 {
			return
		}
	}
	l.step("tenants share load balancers", (*cloudLab).checkSharing)
	l.step("Fairlead announces nothing", (*cloudLab).checkNoAnnouncement)
	l.step("passwords and allow lists apply", (*cloudLab).checkIngressAccess)
	l.step("nobody can forge a client", (*cloudLab).checkForgery)
	l.step("source ranges apply or fail closed", (*cloudLab).checkSourceRanges)
	l.step("a UDP port breaks no other Service", (*cloudLab).checkUDP)
	l.step("an upgrade fails no request", (*cloudLab).upgrade)
	l.step("a drain fails no request", (*cloudLab).drain)
	l.step("control: without a drain, requests fail", (*cloudLab).stopWithoutDrain)
}

func (l *cloudLab) runFor(tenant cloudTenant, heading string) {
	g := l.guide
	g.variables += fmt.Sprintf("TENANT=%s CONTEXT=%s PORT=%d\n", tenant.name, tenant.context, tenant.port)
	g.run(heading)
}

// serve runs a section of the guide, and records its site.
func (l *cloudLab) serve(tenant cloudTenant, heading, kind string, port uint16) {
	l.runFor(tenant, heading)
	get := func(object, path string) string {
		return l.on(client, fmt.Sprintf("%skubectl --context %s get %s -o jsonpath='%s'", l.variables, tenant.context, object, path))
	}
	site := labSite{host: tenant.name + ".example.com", pods: []string{get("pods -l app=shop", "{.items[0].metadata.name}")}}

	field, addressType := "ip", "IPAddress"
	if l.isHAProxy {
		field, addressType = "hostname", "Hostname"
	}
	var address string
	switch kind {
	case "gateway":
		address = get("gateway/shop", `{.status.addresses[?(@.type=="`+addressType+`")].value}`)
	case "service":
		address = get("service/shop-tcp", "{.status.loadBalancer.ingress[*]."+field+"}")
	case "ingress":
		address = get("ingress/shop", "{.status.loadBalancer.ingress[*]."+field+"}")
		site.password = "secret"
	}
	ip, err := netip.ParseAddr(strings.TrimSuffix(address, cloudDomain))
	kubetest.Must(l.t, err)
	site.address = netip.AddrPortFrom(ip, port)

	l.waitFor(site)
	l.sites[tenant.name+" "+kind] = site
}

func (l *cloudLab) externalServices() []corev1.Service {
	services, err := l.api.CoreV1().Services("").List(l.t.Context(), metav1.ListOptions{LabelSelector: v1alpha1.LabelExternalLoadBalancer})
	kubetest.Must(l.t, err)
	return services.Items
}

func (l *cloudLab) checkSharing() {
	for _, kind := range []string{"service", "ingress"} {
		if a, b := l.site("local "+kind).address, l.site("prod-eu "+kind).address; a.Addr() != b.Addr() {
			l.t.Errorf("%s: the tenants have the addresses %s and %s", kind, a, b)
		}
	}

	want := 3 // One is shared, and each Gateway has its own.
	if l.isHAProxy {
		want++ // The PROXY protocol separates Ingresses from Services.
	}
	if got := len(l.externalServices()); got != want {
		l.t.Errorf("got %d external load balancers, want %d", got, want)
	}
}

func (l *cloudLab) checkNoAnnouncement() {
	if counts := l.kubectl("get proxies -o jsonpath='{..announcement.addresses}'"); strings.Trim(counts, "0 ") != "" {
		l.t.Errorf("the proxies announce %s addresses", counts)
	}
	for _, node := range l.Nodes {
		if found := regexp.MustCompile(`10\.77\.0\.1\d\d/`).FindString(l.on(node, "ip -brief address")); found != "" {
			l.t.Errorf("%s has the address %s", node.Name(), found)
		}
	}

	// This host has no route through the nodes, so it sends an ARP request.
	if site := l.site("prod-eu gateway"); !l.isHAProxy && site.get(l.t.Context(), l.cloud) == nil {
		l.t.Errorf("a node answers ARP requests for %s", site.address.Addr())
	}
}

// exposePort adds a Service to the shared load balancer until the step ends.
func (l *cloudLab) exposePort(name, protocol string, port uint16, sourceRanges string) labSite {
	site := l.site("prod-eu service")
	site.address = netip.AddrPortFrom(site.address.Addr(), port)
	l.tenant.kubectl(`expose deployment shop --type=LoadBalancer --target-port=8080 --name=%s --protocol=%s --port=%d \
		--overrides='{"spec": {"loadBalancerClass": "fairlead.dev/edge", "loadBalancerSourceRanges": [%s]}}'`,
		name, protocol, port, sourceRanges)
	l.t.Cleanup(func() { l.tenant.kubectl("delete service %s --timeout=1m", name) })
	return site
}

func (l *cloudLab) waitForRefusal(service, cause string) {
	l.soon("Service "+service+" reports the cause", func() error {
		return contains("the conditions", l.tenant.kubectl("get service %s -o jsonpath='{.status.conditions}'", service), cause)
	})
}

func (l *cloudLab) checkUDP() {
	l.expectNoFailures(0, func() {
		site := l.exposePort("udp", "UDP", 7053, "")
		if l.isHAProxy {
			l.waitForRefusal("udp", "mixed protocol")
		} else {
			l.soon("the UDP port answers", func() error { return site.getUDP(l.t.Context()) })
		}
		l.waitFor(l.exposePort("later", "TCP", 7054, ""))
	})
}

func (l *cloudLab) upgrade() {
	held := l.hold(l.site("prod-eu service"))
	defer held.Close()

	old := strings.Fields(l.kubectl("-n fairlead-hosts get pods -o name"))
	l.variables += "IMAGE=fairlead:next,envoy.podLabels.revision=next\n" // A new image alone would keep Envoy's Pods.
	l.expectNoFailures(5000, func() {
		l.run("Upgrade")
		l.kubectl("-n fairlead-hosts wait --for=delete --timeout=2m %s", strings.Join(old, " "))
		l.kubectl("-n fairlead-hosts rollout status daemonset --timeout=1m")
	})
	if lost := held.Lost(); len(lost) > 0 {
		l.t.Errorf("open connections ended: %q", lost)
	}
}

func (l *cloudLab) drain() {
	l.t.Cleanup(func() { l.mustRun("drain proxy hub-2 --undo") })
	l.waitUntilWorkerIsUsed()
	l.expectNoFailures(5000, func() {
		l.run("Drain a proxy")
		l.interruptWorker()
	})
}

func (l *cloudLab) stopWithoutDrain() {
	l.waitUntilWorkerIsUsed()
	if len(l.sendDuring(0, l.interruptWorker)) == 0 {
		l.t.Error("no request failed")
	}
}

// waitUntilWorkerIsUsed waits until the load balancer sends requests to hub-2.
func (l *cloudLab) waitUntilWorkerIsUsed() {
	site := l.site("prod-eu gateway")
	_, port := l.externalPort(site)
	defer l.filterWorker(fmt.Sprintf("tcp dport { %d, %d } counter", port.Port, port.NodePort))()
	l.soon("hub-2 gets requests", func() error {
		l.waitFor(site)
		if strings.Contains(l.on(l.Nodes[1], "nft list table ip test"), "packets 0 ") {
			return errors.New("it got no packet")
		}
		return nil
	})
}

// interruptWorker makes hub-2 appear stopped to the load balancer for some seconds. Its Pods keep running.
func (l *cloudLab) interruptWorker() {
	defer l.filterWorker("meta l4proto tcp reject with tcp reset")()
	<-time.After(3 * time.Second)
}

// filterWorker applies an nftables rule to the packets that hub-2 gets from the load balancer.
func (l *cloudLab) filterWorker(rule string) (remove func()) {
	l.on(l.Nodes[1], fmt.Sprintf(`nft 'add table ip test; add chain ip test pre { type filter hook prerouting priority -350; }
		add rule ip test pre ip saddr { %s, %s } %s'`, client.IP(), cloudSource, rule))
	return func() { l.on(l.Nodes[1], "nft delete table ip test") }
}

func (l *cloudLab) uninstall() {
	for _, tenant := range cloudTenants() {
		l.runFor(tenant, "Delete the example")
	}
	l.run("Uninstall")
	l.kubectl("wait --for=delete --timeout=1m namespace/fairlead-{system,hosts,proxies,local} namespace/prod-eu")
	l.kubectl("delete -k config/crd --ignore-not-found --timeout=1m")
	l.soon("the node is clean", l.checkHostIsClean)
}
