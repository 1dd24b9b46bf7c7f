//go:build long

package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/real/cluster"
)

const (
	// upstreamDir is where `make services-suite` builds the suite.
	upstreamDir    = "bin/services"
	upstreamSuite  = upstreamDir + "/suite"
	upstreamLogs   = upstreamDir + "/logs"
	upstreamReport = upstreamDir + "/report.txt"

	// upstreamSpecCount is the number of specs with the label Feature:LoadBalancer.
	upstreamSpecCount = 18
	// upstreamProcesses is the number of specs that run at once. With five, the short specs finish
	// while the two rolling updates wait.
	upstreamProcesses = 5
	// upstreamTimeout leaves time to print the logs before `go test` times out.
	upstreamTimeout = 35 * time.Minute

	specPassed = "passed"
)

// TestUpstreamLoadBalancers runs Kubernetes' own LoadBalancer tests on the client host, against the
// tenant cluster. It writes upstreamReport if all of them pass. FAIRLEAD_SERVICES_RUN is a pattern
// that selects specs by name. FAIRLEAD_SERVICES_PLUGIN is a cluster.CiliumMode for the tenant.
func TestUpstreamLoadBalancers(t *testing.T) {
	pattern := os.Getenv("FAIRLEAD_SERVICES_RUN")
	selection, err := regexp.Compile(pattern)
	if err != nil {
		t.Fatalf("FAIRLEAD_SERVICES_RUN: %v", err)
	}
	if err := os.RemoveAll(upstreamReport); err != nil {
		t.Fatal(err)
	}

	specs := listUpstreamSpecs(t)
	specs = slices.DeleteFunc(specs, func(s upstreamSpec) bool { return !selection.MatchString(s.name()) })
	if len(specs) == 0 {
		t.Fatalf("no spec matches %q", pattern)
	}

	plugin := os.Getenv("FAIRLEAD_SERVICES_PLUGIN")
	clusters := installed
	if plugin != "" {
		clusters = func() ([2]*cluster.Cluster, error) {
			return installWithCiliumTenant(t.Context(), cluster.CiliumMode(plugin))
		}
	}

	hub, tenant := setupWith(t, clusters)
	passed := passUpstreamSpecs(hub, tenant, specs)
	if len(passed) == upstreamSpecCount {
		writeUpstreamReport(t, plugin, passed)
	}
}

// passUpstreamSpecs runs the specs against the tenant, and returns their results. It ends the test unless all pass.
func passUpstreamSpecs(hub, tenant env, specs []upstreamSpec) []upstreamSpec {
	t := tenant.t
	tenant.loadUpstreamImages()
	tenant.serveClusterDNS()
	tenant.useRemoteClientAddress(slices.Concat(hub.Nodes, tenant.Nodes))

	passed := tenant.runUpstreamSpecs(specs)
	if len(passed) != len(specs) {
		if _, err := tenant.conformance("logs"); err != nil {
			t.Log(err)
		}
		t.Fatalf("%d of %d specs passed; their logs are in %s", len(passed), len(specs), upstreamLogs)
	}
	return passed
}

// installWithCiliumTenant gives the tenant's nodes no IPv6 addresses. The suite would connect to them from
// Pods, which get only IPv4 from Cilium.
func installWithCiliumTenant(ctx context.Context, mode cluster.CiliumMode) ([2]*cluster.Cluster, error) {
	c, err := create(network, cluster.Options{Families: cluster.IPv4Only})
	if err != nil {
		return c, err
	}
	if err := network.InstallCilium(ctx, c[1], mode); err != nil {
		return c, err
	}
	return c, installIn(c)
}

// upstreamSpec is an entry of Ginkgo's JSON report.
type upstreamSpec struct {
	ContainerHierarchyTexts []string
	LeafNodeType            string
	LeafNodeText            string
	State                   string
	Failure                 struct{ Message string }
}

// specTag matches the tags in the text of a spec, such as "[Slow]".
var specTag = regexp.MustCompile(`\[[^\]]*\]`)

// name returns the full text of the spec without its tags.
func (s upstreamSpec) name() string {
	text := strings.Join(s.ContainerHierarchyTexts, " ") + " " + s.LeafNodeText
	return strings.Join(strings.Fields(specTag.ReplaceAllString(text, "")), " ")
}

// isRollingUpdate reports whether the spec is one of the two that take 11 minutes. The others take
// less than two.
func (s upstreamSpec) isRollingUpdate() bool {
	return strings.Contains(s.LeafNodeText, "rolling update")
}

// runUpstreamSuite runs the LoadBalancer specs in one process, and returns the entries of its
// report. The output goes to base.log, and the report to base.json. A failed run also has entries.
func runUpstreamSuite(ctx context.Context, base string, flags ...string) ([]upstreamSpec, error) {
	log, err := os.Create(base + ".log")
	if err != nil {
		return nil, err
	}
	defer log.Close()

	args := []string{
		upstreamSuite,
		"-provider=skeleton",
		"-ginkgo.label-filter=Feature: containsAny LoadBalancer",
		"-ginkgo.json-report=" + base + ".json",
		"-ginkgo.no-color",
		"-ginkgo.silence-skips",
		"-ginkgo.v",
	}
	cmd := client.Command(ctx, append(args, flags...)...)
	cmd.Stdout, cmd.Stderr = log, log
	runErr := cmd.Run()

	data, err := os.ReadFile(base + ".json")
	if err != nil {
		return nil, errors.Join(runErr, err)
	}
	var reports []struct{ SpecReports []upstreamSpec }
	if err := json.Unmarshal(data, &reports); err != nil {
		return nil, errors.Join(runErr, err)
	}

	var specs []upstreamSpec
	for _, report := range reports {
		specs = append(specs, report.SpecReports...)
	}
	return specs, runErr
}

// listUpstreamSpecs returns the LoadBalancer specs, the longest first. It removes the logs of an earlier run.
func listUpstreamSpecs(t *testing.T) []upstreamSpec {
	t.Helper()
	if err := errors.Join(os.RemoveAll(upstreamLogs), os.MkdirAll(upstreamLogs, 0o755)); err != nil {
		t.Fatal(err)
	}

	base := filepath.Join(upstreamLogs, "list")
	all, err := runUpstreamSuite(t.Context(), base, "-ginkgo.dry-run")
	if err != nil {
		t.Fatalf("listing the specs: %v; see %s.log", err, base)
	}

	// A dry run reports the specs that it selects as passed.
	all = slices.DeleteFunc(all, func(s upstreamSpec) bool { return s.LeafNodeType != "It" || s.State != specPassed })
	if len(all) != upstreamSpecCount {
		t.Fatalf("the suite has %d LoadBalancer specs, want %d; see %s.log", len(all), upstreamSpecCount, base)
	}
	slices.SortFunc(all, compareSpecNames)

	var long, short []upstreamSpec
	for _, spec := range all {
		if spec.isRollingUpdate() {
			long = append(long, spec)
		} else {
			short = append(short, spec)
		}
	}
	return slices.Concat(long, short)
}

func compareSpecNames(a, b upstreamSpec) int { return strings.Compare(a.name(), b.name()) }

// runUpstreamSpecs starts the specs in order, each in its own process, and returns those that passed.
func (e env) runUpstreamSpecs(specs []upstreamSpec) []upstreamSpec {
	ctx, cancel := context.WithTimeout(e.t.Context(), upstreamTimeout)
	defer cancel()

	var (
		wg     sync.WaitGroup
		mu     sync.Mutex
		passed []upstreamSpec
	)
	slots := make(chan struct{}, upstreamProcesses)
	for i, spec := range specs {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			base := filepath.Join(upstreamLogs, fmt.Sprintf("%02d", i+1))
			fmt.Fprintf(e.t.Output(), "started %s.log: %s\n", base, spec.name())

			start := time.Now()
			result, err := e.runUpstreamSpec(ctx, base, spec)
			elapsed := time.Since(start).Round(time.Second)
			if err != nil {
				e.t.Errorf("%s: after %s: %v; see %s.log", spec.name(), elapsed, err, base)
				return
			}

			mu.Lock()
			defer mu.Unlock()
			passed = append(passed, result)
			fmt.Fprintf(e.t.Output(), "passed %d of %d in %s: %s\n", len(passed), len(specs), elapsed, spec.name())
		})
	}
	wg.Wait()
	return passed
}

// runUpstreamSpec returns the spec's entry in the report, or an error if it failed or was skipped.
func (e env) runUpstreamSpec(ctx context.Context, base string, spec upstreamSpec) (upstreamSpec, error) {
	limit := 10 * time.Minute
	if spec.isRollingUpdate() {
		limit = 25 * time.Minute
	}
	results, err := runUpstreamSuite(ctx, base,
		"-kubeconfig="+e.Kubeconfig,
		"-num-nodes="+strconv.Itoa(len(e.Nodes)),
		"-ginkgo.focus="+regexp.QuoteMeta(spec.LeafNodeText),
		"-ginkgo.timeout="+limit.String(),
	)

	i := slices.IndexFunc(results, func(s upstreamSpec) bool { return s.name() == spec.name() })
	if i < 0 {
		return upstreamSpec{}, errors.Join(errors.New("the suite reported no result"), err)
	}
	result := results[i]
	if result.State != specPassed {
		return upstreamSpec{}, fmt.Errorf("%s: %s", result.State, result.Failure.Message)
	}
	return result, err
}

// loadUpstreamImages gives the nodes the suite's images, under every name that the suite has for them.
func (e env) loadUpstreamImages() {
	e.t.Helper()
	archive, err := filepath.Abs(upstreamDir + "/agnhost.tar")
	if err != nil {
		e.t.Fatal(err)
	}

	script := []string{"ctr -n k8s.io images import " + strconv.Quote(archive)}
	for image := range strings.FieldsSeq(e.on(client, upstreamSuite+" -list-images")) {
		for _, program := range []string{"agnhost", "pause"} {
			if strings.Contains(image, "/"+program+":") {
				script = append(script, fmt.Sprintf("ctr -n k8s.io images tag --force test.invalid/%s:1 %s", program, image))
			}
		}
	}
	for _, node := range e.Nodes {
		e.on(node, strings.Join(script, "\n"))
	}
}

// serveClusterDNS lets Pods resolve the names of Services until the test ends. The server runs on
// the client host, behind the cluster IP that kubeadm configures in the kubelets.
func (e env) serveClusterDNS() {
	e.t.Helper()
	log, err := os.Create(filepath.Join(upstreamLogs, "dns.log"))
	if err != nil {
		e.t.Fatal(err)
	}
	defer log.Close()

	cmd := client.Command(context.Background(), "unshare", "--pid", "--fork", "bash", "test/real/cluster/testdata/dns.sh", client.IP().String())
	cmd.Env = append(cmd.Env, "KUBECONFIG="+e.Kubeconfig)
	cmd.Stdout, cmd.Stderr = log, log
	stdin, err := cmd.StdinPipe()
	if err != nil {
		e.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() {
		if err := errors.Join(stdin.Close(), cmd.Wait()); err != nil {
			e.t.Errorf("stopping the DNS server: %v", err)
		}
	})

	e.kubectl(`-n kube-system apply -f - <<END
apiVersion: v1
kind: Service
metadata: {name: kube-dns}
spec:
  clusterIP: 10.96.0.10
  ports: [{name: dns, protocol: UDP, port: 53}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: kube-dns, labels: {kubernetes.io/service-name: kube-dns}}
addressType: IPv4
ports: [{name: dns, protocol: UDP, port: 53}]
endpoints: [{addresses: [%s], conditions: {ready: true}}]
END`, client.IP())
	e.t.Cleanup(func() { e.kubectl("-n kube-system delete --ignore-not-found endpointslice/kube-dns service/kube-dns") })
}

// useRemoteClientAddress makes the client reach the load balancers from another network until the
// test ends. The suite takes every client address in the nodes' /16 for a masqueraded one.
func (e env) useRemoteClientAddress(nodes []cluster.Host) {
	e.t.Helper()
	const (
		remote = "198.51.100.2"
		pool   = "10.77.0.192/26" // contains addressRange
	)
	for _, node := range nodes {
		e.on(node, fmt.Sprintf("ip route add %s via %s", remote, client.IP()))
		e.t.Cleanup(func() { e.on(node, "ip route delete "+remote) })
	}

	// Like a router, the client sends ARP requests from its address in the subnet.
	e.on(client, "echo 2 >/proc/sys/net/ipv4/conf/eth0/arp_announce")
	e.on(client, fmt.Sprintf("ip address add %s/32 dev eth0", remote))
	e.on(client, fmt.Sprintf("ip route add %s dev eth0 src %s", pool, remote))
	e.t.Cleanup(func() {
		e.on(client, "ip route delete "+pool)
		e.on(client, fmt.Sprintf("ip address delete %s/32 dev eth0", remote))
	})
}

// writeUpstreamReport leaves out times, so that the report changes only with a version or a result.
func writeUpstreamReport(t *testing.T, plugin string, results []upstreamSpec) {
	t.Helper()
	version := func(dir string) string {
		data, err := os.ReadFile(filepath.Join(dir, "version"))
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(data))
	}

	var report strings.Builder
	fmt.Fprintf(&report, "Tests:    Kubernetes %s, test/e2e/network, label Feature:LoadBalancer\n", version(upstreamDir))
	fmt.Fprintf(&report, "Clusters: Kubernetes %s\n", version("bin/cluster"))
	if plugin != "" {
		fmt.Fprintf(&report, "Tenant:   Cilium %s, mode %s\n", version("bin/cilium"), plugin)
	}
	fmt.Fprintf(&report, "Result:   %d of %d passed\n\n", len(results), upstreamSpecCount)
	slices.SortFunc(results, compareSpecNames)
	for _, result := range results {
		fmt.Fprintf(&report, "%s  %s\n", result.State, result.name())
	}
	if err := os.WriteFile(upstreamReport, []byte(report.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}
