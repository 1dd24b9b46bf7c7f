package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/model/placement"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/yaml"
)

const (
	hubNodeRounds = 10
	// hubNodeSettleTime covers the status updates that follow a change.
	hubNodeSettleTime = 3 * time.Second
	hubNodeIdleTime   = 10 * time.Second
	// firstHubNode keeps the Nodes' addresses apart from those of the Lab's other hosts.
	firstHubNode = 100
	// maxHubNodeProxies protects the machine from a manager that chooses too many Nodes.
	maxHubNodeProxies = 10
)

// sizedHub is a hub with Node objects, and a real proxy for each Node that the manager has chosen.
type sizedHub struct {
	*lan.Lab
	nodes int
	// These have one sample for each round. idleCPU is in percent of a core per proxy.
	writes, idleCPU []float64
}

// measureHubNodes compares the cost of the default installation on 100 eligible Nodes with that on 3.
// The proxies run nftables in network namespaces and exchange heartbeats, which requires root.
func measureHubNodes(ctx context.Context, o options) error {
	if os.Geteuid() != 0 {
		return errors.New("comparing hubs with 3 and 100 nodes requires root")
	}
	ctrllog.SetLogger(logr.Discard()) // controller-runtime prints a stack trace if no logger is set.
	dir, err := os.MkdirTemp("", "fairlead-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	small := &sizedHub{nodes: 3}
	large := &sizedHub{nodes: 100}
	hubs := []*sizedHub{small, large}
	for _, h := range hubs {
		logf("starting a hub with %d nodes", h.nodes)
		if err := h.start(ctx, filepath.Join(dir, fmt.Sprint(h.nodes))); err != nil {
			return err
		}
		defer h.Close()
		if err := h.startProxies(ctx); err != nil {
			return err
		}
	}

	verdicts := func() []report.Verdict {
		return []report.Verdict{
			hubNodeWritesBounds.EvaluateRatios(large.writes, small.writes),
			hubNodeCPUBounds.EvaluateRatios(large.idleCPU, small.idleCPU),
		}
	}
	for round := 0; report.NeedsRound(round, hubNodeRounds, verdicts()...); round++ {
		logf("measuring both hubs, round %d of at least %d", round+1, hubNodeRounds)
		if err := measureHubRound(ctx, hubs, fmt.Sprint("web-", round)); err != nil {
			return err
		}
		for _, h := range hubs {
			logf("  %d nodes: %.0f API writes, %.2f%% of a core per idle proxy", h.nodes, h.writes[round], h.idleCPU[round])
		}
	}

	b := &bench{options: o}
	b.results.Note("100 eligible nodes: proxies", "", float64(len(large.Proxies)), "")
	b.addHubNodeRatio("API writes per new LoadBalancer", "", large.writes, small.writes, hubNodeWritesBounds)
	b.addHubNodeRatio("idle CPU per proxy", "% of a core", large.idleCPU, small.idleCPU, hubNodeCPUBounds)
	return errors.Join(small.checkProxies(ctx), large.checkProxies(ctx), b.results.Print(os.Stdout, o.output, nil), b.saveResults(), b.results.Err())
}

func (b *bench) addHubNodeRatio(name, unit string, large, small []float64, bounds report.Bounds) {
	ratio := stats.IntervalOf(stats.Ratios(large, small))
	details := fmt.Sprintf("%.3g against %.3g%s", stats.Median(large), stats.Median(small), unit)
	b.results.AddRatio("100 eligible nodes: "+name+", relative to 3 nodes", ratio, bounds, details)
}

func (h *sizedHub) start(ctx context.Context, dir string) (err error) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	h.Lab, err = lan.Start(ctx, dir, lan.Options{
		// The Nodes must stay ready without kubelets.
		Hub:          testkit.Options{Audit: true, ControllerFlags: []string{"--node-monitor-grace-period=1h"}},
		Prepare:      func(lab *lan.Lab) error { return prepareHubNodes(ctx, lab, h.nodes) },
		ManagerFlags: []string{"--daemonset=fairlead-proxy"},
	})
	return err
}

// prepareHubNodes creates the proxies' DaemonSet, and Nodes in three zones that it selects.
func prepareHubNodes(ctx context.Context, lab *lan.Lab, count int) error {
	root, err := testkit.ModuleRoot()
	if err != nil {
		return err
	}
	manifests, err := os.ReadFile(filepath.Join(root, "config/proxy/proxy.yaml"))
	if err != nil {
		return err
	}
	for manifest := range strings.SplitSeq(string(manifests), "\n---\n") {
		line, err := yaml.YAMLToJSON([]byte(manifest))
		if err != nil {
			return err
		}
		if err := lab.Apply(ctx, string(line)); err != nil {
			return err
		}
	}

	for i := range count {
		if err := lab.API.Create(ctx, newHubNode(firstHubNode+i)); err != nil {
			return err
		}
	}
	return rbac.InstallProxyPlacement(ctx, lab.Hub.RESTConfig())
}

// newHubNode returns the Node for the host of lan.Lab.StartProxy.
func newHubNode(number int) *corev1.Node {
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{
			Name:   fmt.Sprint("edge-", number),
			Labels: map[string]string{"fairlead.dev/proxy-pool": "edge", corev1.LabelTopologyZone: fmt.Sprint("zone-", number%3)},
		},
		Status: corev1.NodeStatus{
			Addresses:  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: fmt.Sprint("10.1.0.", 10+number)}},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		},
	}
}

// chosenNodes returns the numbers of the Nodes on which the DaemonSet would run a Pod.
func (h *sizedHub) chosenNodes(ctx context.Context) ([]int, error) {
	nodes := &corev1.NodeList{}
	if err := h.API.List(ctx, nodes); err != nil {
		return nil, err
	}

	var numbers []int
	for i := range nodes.Items { // The list is ordered by name, and thus by number.
		if placement.StateOf(&nodes.Items[i]) != placement.Standby {
			numbers = append(numbers, firstHubNode+i)
		}
	}
	if len(numbers) > maxHubNodeProxies {
		return nil, fmt.Errorf("%d of %d Nodes would run a proxy", len(numbers), h.nodes)
	}
	return numbers, nil
}

// startProxies does the work of the DaemonSet controller and the kubelets.
func (h *sizedHub) startProxies(ctx context.Context) error {
	// The default installation has only a layer 2 class.
	for _, name := range []string{"bgp", "manual"} {
		class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}}
		if err := h.API.Delete(ctx, class); client.IgnoreNotFound(err) != nil {
			return err
		}
	}

	err := lan.Wait(ctx, "the manager has chosen the Nodes", func() error {
		_, err := h.chosenNodes(ctx)
		return err
	})
	if err != nil {
		return err
	}
	backoff.Sleep(ctx, hubNodeSettleTime)

	numbers, err := h.chosenNodes(ctx)
	if err != nil {
		return err
	}
	for _, number := range numbers {
		if err := h.StartProxy(ctx, number, "nftables"); err != nil {
			return err
		}
	}

	if _, err := h.Expose(ctx, h.Router, "warm-up", "className: layer2"); err != nil {
		return err
	}
	for _, proxy := range h.Proxies {
		if err := h.WaitForProxy(ctx, proxy, h.seesAllPeers); err != nil {
			return err
		}
	}
	backoff.Sleep(ctx, hubNodeSettleTime)
	return ctx.Err()
}

func (h *sizedHub) seesAllPeers(proxy *v1alpha1.Proxy) bool {
	if proxy.Status.Announcement == nil {
		return false
	}
	for _, subnet := range proxy.Status.Announcement.Subnets {
		if len(subnet.Announcers) == len(h.Proxies) {
			return true
		}
	}
	return false
}

// checkProxies returns an error unless a proxy still runs for each chosen Node.
func (h *sizedHub) checkProxies(ctx context.Context) error {
	numbers, err := h.chosenNodes(ctx)
	if err != nil {
		return err
	}
	if len(numbers) != len(h.Proxies) {
		return fmt.Errorf("measured %d proxies, but the manager has chosen %d Nodes", len(h.Proxies), len(numbers))
	}

	for _, proxy := range h.Proxies {
		if !proxy.Running() {
			return fmt.Errorf("proxy %s exited: %s", proxy.Name(), proxy.LogTail())
		}
	}
	return nil
}

// measureHubRound adds a LoadBalancer to each hub, and then measures all hubs during one idle period.
func measureHubRound(ctx context.Context, hubs []*sizedHub, loadBalancer string) error {
	for _, h := range hubs {
		if err := h.measureWrites(ctx, loadBalancer); err != nil {
			return err
		}
	}

	var before []time.Duration
	for _, h := range hubs {
		before = append(before, h.cpuPerProxy())
	}
	backoff.Sleep(ctx, hubNodeIdleTime)
	for i, h := range hubs {
		used := h.cpuPerProxy() - before[i]
		h.idleCPU = append(h.idleCPU, 100*used.Seconds()/hubNodeIdleTime.Seconds())
	}
	return ctx.Err()
}

// measureWrites counts the writes of the manager and the proxies, except those of Leases.
func (h *sizedHub) measureWrites(ctx context.Context, loadBalancer string) error {
	_, offset, err := h.Hub.Writes(0)
	if err != nil {
		return err
	}
	if _, err := h.Expose(ctx, h.Router, loadBalancer, "className: layer2"); err != nil {
		return err
	}
	backoff.Sleep(ctx, hubNodeSettleTime)

	requests, _, err := h.Hub.Writes(offset)
	if err != nil {
		return err
	}
	count := 0
	for _, request := range requests {
		byFairlead := strings.HasSuffix(request.User, ":fairlead-manager") || strings.HasPrefix(request.User, v1alpha1.ProxyUserPrefix)
		if byFairlead && request.Resource != "leases" {
			count++
		}
	}
	h.writes = append(h.writes, float64(count))
	return nil
}

func (h *sizedHub) cpuPerProxy() time.Duration {
	var total time.Duration
	for _, proxy := range h.Proxies {
		total += processCPUTime(proxy.PID())
	}
	return total / time.Duration(len(h.Proxies))
}
