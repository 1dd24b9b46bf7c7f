package main

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"regexp"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/ptr"
)

const (
	kubeProxyDefault = "kube-proxy in iptables mode (default)"
	kubeProxyTuned   = "kube-proxy in nftables mode (tuned)"
	// withMasquerading is a suffix of a data plane's name. kube-proxy also masquerades external traffic by default.
	withMasquerading = "+masquerading"

	kubeProxyNode         = "node"
	kubeProxySetupTimeout = 10 * time.Minute
)

type kubeProxyMode struct {
	name string
	// listRules is a command, and address matches each load balancer address in its output.
	listRules []string
	address   *regexp.Regexp
}

var kubeProxyModes = map[string]kubeProxyMode{
	kubeProxyDefault: {
		name:      "iptables",
		listRules: []string{"iptables", "-t", "nat", "-S", "KUBE-SERVICES"},
		address:   regexp.MustCompile(`-d ([0-9.]+)/32 .* -j KUBE-EXT-`),
	},
	kubeProxyTuned: {
		name:      "nftables",
		listRules: []string{"nft", "list", "map", "ip", "kube-proxy", "service-ips"},
		address:   regexp.MustCompile(`([0-9.]+) \. \w+ \. \d+ [^:]*: goto external-`),
	},
}

// measureKubeProxy compares the nftables data plane with kube-proxy, which is MetalLB's data path.
func (b *bench) measureKubeProxy(ctx context.Context) error {
	const own = nftablesPlane + withMasquerading
	return b.withTraffic(ctx, []string{own, kubeProxyDefault, kubeProxyTuned}, func(t *traffic) error {
		for _, peer := range []string{kubeProxyDefault, kubeProxyTuned} {
			failures := 0
			for _, m := range workloads {
				x, failed, err := t.compare(ctx, own, peer, m, b.rounds, kubeProxyBounds)
				if err != nil {
					return err
				}
				failures += failed
				b.results.AddRatio(m.name+": nftables relative to "+peer, x, kubeProxyBounds, "")
			}
			b.results.Add("failed requests through nftables and "+peer, "", float64(failures), report.None(), "")
		}
		return nil
	})
}

// installKubeProxyRules runs kube-proxy on lb until it has written its rules, and selects the Service to measure.
//
// In iptables mode, a new connection walks a chain of all Services, so the one in the middle has the average
// cost. Each sync shuffles that chain. kube-proxy is therefore stopped first, which leaves its rules in place.
func (t *traffic) installKubeProxyRules(ctx context.Context, lb *balancer, targets []netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, kubeProxySetupTimeout)
	defer cancel()
	binary, err := filepath.Abs(t.kubeProxy)
	if err != nil {
		return err
	}

	cluster, err := testkit.Start(ctx, testkit.Options{NodesHost: lb.Namespace})
	if err != nil {
		return err
	}
	defer cluster.Stop(context.WithoutCancel(ctx))
	if err := t.createNodeAndServices(ctx, cluster, lb, targets); err != nil {
		return err
	}
	listener, err := lb.Listen("tcp", cluster.APIServerAddress().String())
	if err != nil {
		return err
	}
	relay := fleet.NewRelay(listener, cluster.APIServerAddress())
	defer relay.Close()

	mode := kubeProxyModes[lb.Name()]
	process, err := cluster.StartKubeProxy(ctx, testkit.KubeProxy{
		Node:   kubeProxyNode,
		Host:   lb.Namespace,
		Mode:   mode.name,
		Binary: binary,
	})
	if err != nil {
		return err
	}
	syncErr := poll.Until(ctx, time.Second, "the rules of kube-proxy", func(ctx context.Context) error {
		_, err := mode.middleAddress(ctx, lb, t.frontends)
		return err
	})
	if err := process.Kill(); err != nil {
		return err
	}
	if syncErr != nil {
		return fmt.Errorf("%w; log tail:\n%s", syncErr, process.LogTail())
	}

	address, err := mode.middleAddress(ctx, lb, t.frontends)
	if err != nil {
		return err
	}
	t.targets[lb.Name()] = []netip.AddrPort{netip.AddrPortFrom(address, servicePort)}
	return lb.setSysctls(conntrackSysctls)
}

// middleAddress returns the load balancer address in the middle of the rules. It fails if Services are missing.
func (m kubeProxyMode) middleAddress(ctx context.Context, lb *balancer, services int) (netip.Addr, error) {
	var rules []byte
	err := lb.Do(func() (err error) {
		rules, err = exec.CommandContext(ctx, m.listRules[0], m.listRules[1:]...).CombinedOutput()
		return err
	})
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%s: %w: %s", m.listRules[0], err, rules)
	}

	matches := m.address.FindAllSubmatch(rules, -1)
	if len(matches) != services {
		return netip.Addr{}, fmt.Errorf("found rules for %d of %d Services", len(matches), services)
	}
	return netip.ParseAddr(string(matches[services/2][1]))
}

func (t *traffic) createNodeAndServices(ctx context.Context, cluster *testkit.ControlPlane, lb *balancer, targets []netip.Addr) error {
	api, err := kubernetes.NewForConfig(cluster.RESTConfig())
	if err != nil {
		return err
	}
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: kubeProxyNode}}
	node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: lb.gateway().String()}}
	if _, err := api.CoreV1().Nodes().Create(ctx, node, metav1.CreateOptions{}); err != nil {
		return err
	}

	address := lb.service
	for i := range t.frontends {
		if err := createService(ctx, api, fmt.Sprint("web-", i), address, targets); err != nil {
			return err
		}
		address = address.Next()
	}
	return nil
}

func createService(ctx context.Context, api kubernetes.Interface, name string, address netip.Addr, targets []netip.Addr) error {
	services := api.CoreV1().Services(metav1.NamespaceDefault)
	service, err := services.Create(ctx, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Ports: []corev1.ServicePort{{Port: servicePort}}},
	}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: address.String()}}
	if _, err := services.UpdateStatus(ctx, service, metav1.UpdateOptions{}); err != nil {
		return err
	}

	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: name, Labels: map[string]string{discoveryv1.LabelServiceName: name}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Port: ptr.To[int32](httpPort)}},
	}
	for _, target := range targets {
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{Addresses: []string{target.String()}})
	}
	_, err = api.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Create(ctx, slice, metav1.CreateOptions{})
	return err
}
