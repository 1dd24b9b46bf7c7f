//go:build long

package capi_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	testcluster "fairlead.dev/fairlead/test/real/cluster"
	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

// These ranges are in the nodes' subnet.
const (
	nodeSubnet        = "10.77.0.0/24"
	haproxyRange      = "10.77.0.128/27"
	controlPlaneRange = "10.77.0.192/28"
	serviceRange      = "10.77.0.224/28"
)

// labHosts is enough for a worker and two generations of three control plane Machines.
const labHosts = 7

const labPollInterval = 2 * time.Second

// lab is a management cluster with the hosts for a real workload cluster. All share one subnet:
//
//	.3        the test, the management cluster and all controllers
//	.4, .5    nftables proxies, which announce their addresses by ARP
//	.6        HAProxy
//	.11-.17   hosts for Machines
type lab struct {
	*hub
	network *testcluster.Namespaces
	// running returns the hosts that are in use, by the name of their InfraMachine.
	running func() map[string]*instance
	// failed is canceled, with the cause, when a Machine cannot boot.
	failed context.Context
	began  time.Time
	// dir holds my-cluster.yaml, the workload cluster's kubeconfig and HAProxy's files.
	dir        string
	relay      *fleet.Relay
	proxyHosts []testcluster.Host
	// template is the original my-cluster.yaml.
	template string
	// placeholders replaces the example values of the guides.
	placeholders *strings.Replacer
}

// startLab starts the network and an empty cluster.
func startLab(t *testing.T) *lab {
	t.Helper()
	ctrllog.SetLogger(logr.Discard()) // Avoid controller-runtime's warning about an unset logger.
	l := &lab{began: time.Now(), dir: t.TempDir()}

	var err error
	l.network, err = testcluster.NewNamespaces(root(t))
	kubetest.Must(t, err)
	t.Cleanup(func() { kubetest.Must(t, l.network.Close()) })
	address, err := l.network.Connect(t.Context(), 3)
	kubetest.Must(t, err)

	l.hub = startHubWith(t, testkit.Options{Name: "hub", ExternalAddress: address}, t.TempDir())
	server := netip.AddrPortFrom(address, apiServerPort).String()
	listener, err := net.Listen("tcp", server)
	kubetest.Must(t, err)
	l.relay = fleet.NewRelay(listener, l.APIServerAddress())
	t.Cleanup(l.relay.Close)

	l.placeholders = strings.NewReplacer(
		"my-cluster.yaml", filepath.Join(l.dir, "my-cluster.yaml"),
		"prod-us", "my-cluster",
		"203.0.113.0/28", controlPlaneRange,
		"10.0.0.0/24", nodeSubnet,
		"192.0.2.64/27", haproxyRange,
		"hub.example.com:6443", server,
		"DNS:haproxy.example.com", "IP:10.77.0.6",
		"haproxy.example.com", "10.77.0.6",
		"helm upgrade", "helm upgrade --no-hooks", // The management cluster has no nodes to run Jobs.
	)
	return l
}

// forTest returns a copy of l that reports failures to t.
func (l *lab) forTest(t *testing.T) *lab {
	same := *l
	same.hub = l.hub.forTest(t)
	return &same
}

// startClusterAPI starts Cluster API without an infrastructure provider.
func (l *lab) startClusterAPI() {
	l.t.Helper()
	l.installCRDs(filepath.Join(root(l.t), "bin", "capi", "crd"))
	l.startSelectedProviders(providers[:3])
}

// bootHosts starts hosts that can run control plane Machines.
func (l *lab) bootHosts(name string, count int) *testcluster.Cluster {
	l.t.Helper()
	hosts, kubeadm, err := l.network.Boot(l.t.Context(), name, count, count)
	kubetest.Must(l.t, err)
	l.logf("%d hosts are running", count)

	// Cluster API has no fields for the kubelet and kube-proxy settings that these hosts need.
	components := kubeadm[strings.Index(kubeadm, "---\napiVersion: kubelet"):]
	for _, host := range hosts.Nodes {
		_, err := testcluster.Run(l.t.Context(), host, components, "tee", "/etc/kubernetes/components.yaml")
		kubetest.Must(l.t, err)
	}
	return hosts
}

// startMachineProvider boots the hosts, writes my-cluster.yaml for them and runs the provider.
func (l *lab) startMachineProvider(hostCount int) []testcluster.Host {
	l.t.Helper()
	l.installCRDs(filepath.Join("testdata", "kubeadm", "crd"))
	hosts := l.bootHosts("host", hostCount)

	variables := strings.NewReplacer("$VERSION", l.read("bin/cluster/version"), "$POD_CIDR", hosts.PodCIDR.String())
	l.template = variables.Replace(l.read("test/real/capi/testdata/kubeadm/my-cluster.yaml"))
	l.write("my-cluster.yaml", l.template)

	failed, fail := context.WithCancelCause(context.Background())
	l.failed = failed
	provider := &machineProvider{
		api:       l.API,
		network:   l.network,
		logf:      l.logf,
		fail:      fail,
		free:      hosts.Nodes,
		instances: map[string]*instance{},
	}
	l.running = provider.running
	kubetest.Run(l.t, "the infrastructure provider", provider.run)
	return hosts.Nodes
}

// clusterManifest returns the original my-cluster.yaml, with pairs of old and new texts replaced.
func (l *lab) clusterManifest(replacements ...string) string {
	l.t.Helper()
	for pair := range slices.Chunk(replacements, 2) {
		if !strings.Contains(l.template, pair[0]) {
			l.t.Fatalf("my-cluster.yaml does not contain %q", pair[0])
		}
	}
	return strings.NewReplacer(replacements...).Replace(l.template)
}

// startManager runs the manager as a local process, with the arguments of its Deployment.
func (l *lab) startManager() {
	l.t.Helper()
	const name = "fairlead-manager"
	deployment := &appsv1.Deployment{}
	kubetest.Must(l.t, l.API.Get(l.t.Context(), client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: name}, deployment))

	kubeconfig := l.KubeconfigFor(l.t, v1alpha1.SystemNamespace, name)
	args := append(deployment.Spec.Template.Spec.Containers[0].Args, "--kubeconfig="+kubeconfig, "--leader-elect=false")
	kubetest.StartProcess(l.t, testkit.Command{Name: "manager", Path: l.program, Args: args})
}

func (l *lab) startProxies() {
	l.t.Helper()
	for i, name := range []string{"edge-1", "edge-2"} {
		host, err := l.network.AddHost(name, 4+i)
		kubetest.Must(l.t, err)
		l.proxyHosts = append(l.proxyHosts, host)

		kubeconfig := filepath.Join(l.dir, name+".kubeconfig")
		kubetest.Must(l.t, l.relay.Kubeconfig(l.ProxyKubeconfig(l.t, name), kubeconfig))
		l.startOn(host, name, l.program, "proxy", "--name="+name, "--pool=edge", "--http-dataplane=builtin", "--wireguard=userspace",
			"--kubeconfig="+kubeconfig, "--state-dir="+filepath.Join(l.state, name))
	}
}

// startHAProxy sets up an HAProxy host, its provider and the class "haproxy".
func (l *lab) startHAProxy() {
	l.t.Helper()
	host, err := l.network.AddHost("haproxy", 6)
	kubetest.Must(l.t, err)
	_, err = testcluster.Run(l.t.Context(), host, "", "ip", "route", "replace", "local", haproxyRange, "dev", "lo")
	kubetest.Must(l.t, err)

	issue := l.block("guides/haproxy.md", "1. Build the provider and issue certificates", "sh")
	l.sh("cd " + l.dir + "; mkdir fairlead.d\n" + regexp.MustCompile(`(?m)^(make|scp) .*`).ReplaceAllString(issue, ""))
	config := l.write("haproxy.cfg", "global\n  nbthread 1\n  maxconn 1000\n  stats socket "+filepath.Join(l.dir, "stats")+"\n")

	program := kubetest.Build(l.t, "providers/haproxy/cmd/fairlead-haproxy")
	dir, socket := filepath.Join(l.dir, "fairlead.d"), filepath.Join(l.dir, "master")
	l.startOn(host, "HAProxy", "haproxy", "-W", "-S", socket, "-f", config, "-f", dir)
	l.startOn(host, "fairlead-haproxy host", program, "host", "--cert-dir", filepath.Join(l.dir, "host"),
		"--config", config, "--dir", dir, "--master-socket", socket, "--addresses", haproxyRange)

	l.sh("kubectl apply --server-side -k providers/haproxy/config")
	l.sh("kubectl wait --for=condition=Established -f providers/haproxy/config/infrastructure.cluster.x-k8s.io_haproxyloadbalancertemplates.yaml")
	l.apply(l.placeholders.Replace(l.read("providers/haproxy/examples/class.yaml")))
	kubetest.StartProcess(l.t, testkit.Command{Name: "fairlead-haproxy controller", Path: program, Args: []string{
		"controller", "--leader-elect=false", "--cert-dir", filepath.Join(l.dir, "controller"),
		"--kubeconfig", l.KubeconfigFor(l.t, "fairlead-haproxy-system", "fairlead-haproxy"),
	}})
}

func (l *lab) startOn(host testcluster.Host, name string, args ...string) {
	l.t.Helper()
	cmd := host.Command(l.t.Context(), args...)
	kubetest.StartProcess(l.t, testkit.Command{Name: name, Path: cmd.Path, Args: cmd.Args[1:], Env: cmd.Env})
}

func (l *lab) logf(format string, args ...any) {
	l.t.Helper()
	l.t.Logf("%s: %s", time.Since(l.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// read returns a file of the repository.
func (l *lab) read(path string) string {
	l.t.Helper()
	text, err := os.ReadFile(filepath.Join(root(l.t), path))
	kubetest.Must(l.t, err)
	return string(text)
}

// write creates a file in l.dir and returns its path.
func (l *lab) write(name, text string) string {
	l.t.Helper()
	path := filepath.Join(l.dir, name)
	kubetest.Must(l.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// try runs a script in the repository's directory, and returns its output. The contexts are "hub",
// which is the current one, and later "my-cluster".
func (l *lab) try(script string) (string, error) { return l.tryWithin(machineTimeout, script) }

func (l *lab) tryWithin(timeout time.Duration, script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", script)
	cmd.Dir = root(l.t)
	cmd.WaitDelay = time.Second // A command of the script may outlive the timeout.
	cmd.Env = append(os.Environ(),
		"HOME="+l.dir,
		"KUBECONFIG="+l.Kubeconfig()+":"+filepath.Join(l.dir, "my-cluster.kubeconfig"),
		fmt.Sprintf("PATH=%[1]s/bin/cluster/bin:%[1]s/bin:%s", cmd.Dir, os.Getenv("PATH")),
	)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (l *lab) sh(script string) string {
	l.t.Helper()
	out, err := l.try(script)
	kubetest.Must(l.t, err)
	return out
}

func (l *lab) apply(manifest string) {
	l.t.Helper()
	l.sh("kubectl apply -f - <<'END'\n" + manifest + "\nEND")
}

// block returns the first code block of a language below a heading of a page in docs, with the lab's values.
func (l *lab) block(page, heading, language string) string {
	l.t.Helper()
	_, section, _ := strings.Cut(l.read("docs/"+page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	match := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(section)
	if match == nil {
		l.t.Fatalf("%s has no %s block under %q", page, language, heading)
	}
	return l.placeholders.Replace(match[1])
}

// follow runs the first commands below a heading.
func (l *lab) follow(page, heading string) {
	l.t.Helper()
	l.followWithin(machineTimeout, page, heading)
}

func (l *lab) followWithin(timeout time.Duration, page, heading string) {
	l.t.Helper()
	out, err := l.tryWithin(timeout, l.block(page, heading, "sh"))
	kubetest.Must(l.t, err)
	l.logf("%s:\n%s", heading, out)
}

// await waits until check succeeds. It gives up as soon as a Machine cannot boot.
func (l *lab) await(timeout time.Duration, what string, check func(context.Context) error) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.failed, timeout)
	defer cancel()
	kubetest.Must(l.t, poll.Until(ctx, labPollInterval, what, check))
	l.logf("done waiting for %s", what)
}

// dumpOnFailure logs the objects and the hosts' logs if the test fails. Call it after everything
// has started, so that it runs before anything stops.
func (l *lab) dumpOnFailure() {
	l.t.Cleanup(func() {
		if !l.t.Failed() {
			return
		}

		out, _ := l.try(`set +e
			kubectl get clusters,kubeadmcontrolplanes,machines,tenants,proxies -A -o wide
			kubectl get lb,clusters,machines,dnsrecords -A -o yaml
			kubectl events --types=Warning
			kubectl --context my-cluster --request-timeout=10s get nodes,pods -A -o wide`)
		l.t.Log(out)

		const logs = `cd /var/log; tail -n 15 cloud-init-output.log kubelet.log pods/*{etcd,apiserver,fairlead}*/*/*.log | cut -c-300`
		for _, host := range l.running() {
			out, _ := testcluster.Run(context.Background(), host, "", "bash", "-c", logs)
			l.t.Logf("logs of %s:\n%s", host.Name(), out)
		}
	})
}
