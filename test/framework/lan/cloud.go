package lan

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// CloudSettings is the spec.externalLoadBalancer of an AddressPool for the cloud of Options.Cloud.
const CloudSettings = "{clientAddress: Preserved, mixedProtocols: true, deregistrationSeconds: 5}"

const cloudObjects = `
{kind: AddressPool, metadata: {name: cloud}, spec: {allowedConsumers: {namespaceSelector: {}}, ` +
	`ranges: [198.19.0.1-198.19.0.50, "fd19::1-fd19::50"], externalLoadBalancer: ` + CloudSettings + `}}
{kind: LoadBalancerClass, metadata: {name: cloud}, spec: {proxy: {pool: edge}, addressPools: [cloud]}}`

// cloudKeyAccess is needed because the manager takes a proxy with a Node for a Pod.
// It would give the keys to another identity.
const cloudKeyAccess = `
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: cloud-keys}, ` +
	`roleRef: {kind: ClusterRole, name: fairlead-proxy-keys}, subjects: [{kind: Group, name: "` + v1alpha1.ProxyGroup + `"}]}`

// The cloud stops using a Node after cloudFall failed health checks in a row.
const (
	cloudInterval = time.Second
	cloudFall     = 2
)

// cloud imitates a load balancer that keeps the clients' addresses, with NAT rules on the Router. Like a real one,
// it knows only the Services' node ports, and the health checks that the real kube-proxy answers on each proxy's host.
type cloud struct {
	*Lab
	services []corev1.Service
	assigned int
	// failures counts the consecutive failed health checks of each Node's health check node port.
	failures map[netip.AddrPort]int
	rules    string
}

func (l *Lab) startCloud(ctx context.Context) error {
	for _, p := range l.Proxies {
		if err := l.API.Create(ctx, readyNode(p.Name(), lanAddress(p.hostNumber, false), lanAddress(p.hostNumber, true))); err != nil {
			return err
		}
		if err := l.startKubeProxy(ctx, l.Hub, testkit.KubeProxy{Node: p.Name(), Host: p.Host}); err != nil {
			return err
		}
		// A later Apply, such as that of Drain, would remove an applied annotation.
		onNode := fmt.Appendf(nil, `{"metadata": {"annotations": {%q: %q}}}`, v1alpha1.AnnotationNode, p.Name())
		proxy := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: p.Name()}}
		if err := l.API.Patch(ctx, proxy, client.RawPatch(types.MergePatchType, onNode)); err != nil {
			return err
		}
	}

	c := &cloud{Lab: l}
	running, stop := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		for ticks := time.Tick(cloudInterval); running.Err() == nil; <-ticks {
			c.sync(running)
		}
	})
	l.Defer(func() {
		stop()
		done.Wait()
	})
	return l.Apply(ctx, cloudObjects+cloudKeyAccess)
}

func readyNode(name string, addresses ...netip.Addr) *corev1.Node {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	for _, a := range addresses {
		node.Status.Addresses = append(node.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: a.String()})
	}
	return node
}

func (l *Lab) startKubeProxy(ctx context.Context, cluster *fleet.Cluster, k testkit.KubeProxy) error {
	process, err := cluster.StartKubeProxy(ctx, k)
	if err == nil {
		l.OnStop(process.Kill)
	}
	return err
}

// sync keeps the last known Services while the hub is down. It repeats whatever fails in the next interval.
func (c *cloud) sync(ctx context.Context) {
	c.readServices(ctx)
	c.checkNodes(ctx)

	var rules strings.Builder
	for _, s := range c.services {
		c.writeRules(&rules, &s)
	}
	if rules.String() == c.rules {
		return
	}

	const script = "nft -f - <<END\ntable inet cloud\nflush table inet cloud\n" +
		"table inet cloud { chain in { type nat hook prerouting priority -100\n%s}; }\nEND"
	if _, err := Shell(c.Router, fmt.Sprintf(script, &rules)); err != nil {
		return
	}
	if c.Router.Do(c.moveUDPFlows) == nil {
		c.rules = rules.String()
	}
}

// moveUDPFlows forgets the UDP flows through unhealthy Nodes, so that their next datagrams go to healthy ones. The
// load balancers of AWS, Azure and Google Cloud do the same. TCP connections stay.
func (c *cloud) moveUDPFlows() error {
	unhealthy := udpPaths{}
	for _, s := range c.services {
		usable := c.usableNodes(&s)
		for _, p := range c.Proxies {
			node := lanAddress(p.hostNumber, isIPv6(&s))
			unhealthy[udpPath{s.Status.LoadBalancer.Ingress[0].IP, node.String()}] = !slices.Contains(usable, p)
		}
	}

	_, err4 := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, unhealthy)
	_, err6 := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET6, unhealthy)
	return errors.Join(err4, err6)
}

// udpPath holds the IP addresses of a load balancer and of one of its Nodes.
type udpPath struct{ loadBalancer, node string }

// udpPaths selects conntrack entries.
type udpPaths map[udpPath]bool

func (paths udpPaths) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	return f.Forward.Protocol == unix.IPPROTO_UDP && paths[udpPath{f.Forward.DstIP.String(), f.Reverse.SrcIP.String()}]
}

func (c *cloud) readServices(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cloudInterval/2)
	defer cancel()
	list := &corev1.ServiceList{}
	if c.API.List(ctx, list, client.HasLabels{v1alpha1.LabelExternalLoadBalancer}) != nil {
		return
	}

	c.services = nil
	for _, s := range list.Items {
		if len(s.Status.LoadBalancer.Ingress) > 0 {
			c.services = append(c.services, s)
			continue
		}

		c.assigned++
		address := fmt.Sprintf("10.8.%d.%d", c.assigned/200, 1+c.assigned%200)
		if isIPv6(&s) {
			address = fmt.Sprint("fd08::", c.assigned)
		}
		s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: address, IPMode: new(corev1.LoadBalancerIPModeProxy)}}
		_ = c.API.Status().Update(ctx, &s)
	}
}

func isIPv6(s *corev1.Service) bool { return s.Spec.IPFamilies[0] == corev1.IPv6Protocol }

func healthCheckOf(p *Proxy, s *corev1.Service) netip.AddrPort {
	return netip.AddrPortFrom(lanAddress(p.hostNumber, isIPv6(s)), uint16(s.Spec.HealthCheckNodePort))
}

func (c *cloud) checkNodes(ctx context.Context) {
	var mu sync.Mutex
	var checks sync.WaitGroup
	failures := map[netip.AddrPort]int{}
	for _, s := range c.services {
		for _, p := range c.Proxies {
			checks.Go(func() {
				if err := c.CheckHealth(ctx, p, &s); err != nil {
					mu.Lock()
					defer mu.Unlock()
					failures[healthCheckOf(p, &s)] = c.failures[healthCheckOf(p, &s)] + 1
				}
			})
		}
	}
	checks.Wait()
	c.failures = failures
}

// CheckHealth runs the cloud's health check of a proxy's Node for one of the hub's Services.
func (l *Lab) CheckHealth(ctx context.Context, p *Proxy, s *corev1.Service) error {
	ctx, cancel := context.WithTimeout(ctx, cloudInterval*4/5)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/healthz", healthCheckOf(p, s)), nil)
	if err != nil {
		return err
	}
	response, err := HTTPClient(l.Router).Do(request)
	if err != nil {
		return err
	}
	response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

// usableNodes returns a Service's healthy Nodes, or all Nodes if none is healthy.
func (c *cloud) usableNodes(s *corev1.Service) []*Proxy {
	nodes := slices.DeleteFunc(slices.Clone(c.Proxies), func(p *Proxy) bool { return c.failures[healthCheckOf(p, s)] >= cloudFall })
	if len(nodes) == 0 {
		return c.Proxies
	}
	return nodes
}

// writeRules spreads a Service's connections over its usable Nodes.
func (c *cloud) writeRules(rules *strings.Builder, s *corev1.Service) {
	nodes := c.usableNodes(s)
	family := "ip"
	if isIPv6(s) {
		family = "ip6"
	}

	for _, port := range s.Spec.Ports {
		for i, p := range nodes {
			to := netip.AddrPortFrom(lanAddress(p.hostNumber, isIPv6(s)), uint16(port.NodePort))
			fmt.Fprintf(rules, "%[1]s daddr %[2]s %[3]s dport %[4]d numgen random mod %[5]d 0 dnat %[1]s to %[6]s\n",
				family, s.Status.LoadBalancer.Ingress[0].IP, strings.ToLower(string(port.Protocol)), port.Port, len(nodes)-i, to)
		}
	}
}
