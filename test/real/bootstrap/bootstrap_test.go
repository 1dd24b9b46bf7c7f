//go:build long

package bootstrap_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/real/cluster"
	"k8s.io/client-go/rest"
)

const (
	private, public          = "10.77.0.200", "10.77.0.201"
	internalName, publicName = "api-int.demo.example.com", "api.demo.example.com"
	timeout                  = 8 * time.Minute
	// gracePeriod is how long a silent node stays Ready.
	gracePeriod = 40 * time.Second
)

// lab holds the machines that both tests use. The second worker is also the workstation.
type lab struct {
	*cluster.Namespaces
	*testing.T
	root, kubeconfig, kubeadm string
	bootstrap, workstation    cluster.Host
	controlPlane, workers     []cluster.Host
	// installed is true once stage 3 is complete.
	installed bool
}

var shared lab

func TestMain(m *testing.M) {
	err := os.Chdir("../../..")
	if err == nil {
		shared.root, err = os.Getwd()
	}
	if err == nil {
		shared.Namespaces, err = cluster.NewNamespaces(shared.root)
	}
	if err == nil {
		m.Run()
		err = shared.Close()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// open returns the lab with a running DNS server. The zone is kept between tests.
func open(t *testing.T) *lab {
	l := &shared
	l.T = t
	if l.bootstrap == nil {
		c, config, err := l.Boot(t.Context(), "demo", 5, 3)
		kubetest.Must(t, err)
		l.bootstrap, l.controlPlane, l.workers, l.workstation, l.kubeconfig, l.kubeadm = c.Nodes[0], c.Nodes[1:3], c.Nodes[3:], c.Nodes[4], c.Kubeconfig, config
		l.on(l.Client(), `cd "$HOME"
			echo MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY= >tsig.key
			printf '%s\n' '@ 5 SOA ns admin 1 60 60 600 5' '@ 5 NS ns' 'ns 5 A 10.77.0.2' >zone
			cat >named.conf <<END
options { directory "$HOME"; pid-file none; session-keyfile none; recursion no; notify no; dnssec-validation no; };
controls {};
key fairlead { algorithm hmac-sha256; secret "$(cat tsig.key)"; };
zone example.com { type primary; file "zone"; allow-update { key fairlead; }; };
END`)
		for _, h := range c.Nodes {
			l.on(h, "echo nameserver 10.77.0.2 >/etc/resolv.conf")
		}
	} else if !l.installed {
		t.Fatal("an earlier test failed to install the cluster")
	}
	named := l.Client().Command(t.Context(), "named", "-f", "-n1", "-c", filepath.Join(filepath.Dir(l.kubeconfig), "named.conf"))
	kubetest.Must(t, named.Start())
	t.Cleanup(func() { _ = named.Wait() }) // The end of the test's context kills it.
	l.eventually("BIND answers", "getent hosts ns.example.com")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := l.try(l.controlPlane[0], "export KUBECONFIG=/etc/kubernetes/admin.conf; kubectl --server https://$(hostname -i):6443 get nodes,pods,services,lb,proxies -A -o wide; tail -n 20 /var/log/pods/fairlead-hosts*/*/*.log /var/log/kubelet.log")
			t.Log(out)
		}
	})
	return l
}

// try runs a script in the repository's directory, with the variables of the guides.
func (l *lab) try(h cluster.Host, script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	variables := fmt.Sprintf("cd %s; export KUBECONFIG=%s; IMAGE=fairlead:latest BOOTSTRAP=%s BOOTSTRAP_NODE=%s PRIVATE=%s PUBLIC=%s DNS_SERVER=10.77.0.2:53 TSIG_KEY_FILE=$HOME/tsig.key; exec 2>&1\n",
		l.root, l.kubeconfig, l.bootstrap.IP(), l.bootstrap.Name(), private, public)
	return cluster.Run(ctx, h, "", "bash", "-eo", "pipefail", "-c", variables+script)
}

func (l *lab) on(h cluster.Host, script string) string {
	l.Helper()
	out, err := l.try(h, script)
	kubetest.Must(l.T, err)
	return out
}

func (l *lab) fails(script, want string) {
	l.Helper()
	if out, err := l.try(l.workstation, script); err == nil || !strings.Contains(out, want) {
		l.Fatalf("%s: got %q and %v, want an error with %q", script, out, err, want)
	}
}

func (l *lab) eventually(what, script string) {
	l.Helper()
	start := time.Now()
	poll.Every(l.T, time.Second, timeout, what, func(context.Context) error {
		_, err := l.try(l.workstation, script)
		return err
	})
	l.Logf("%s after %s", what, time.Since(start).Round(time.Second))
}

func (l *lab) read(path string) string {
	b, err := os.ReadFile(path)
	kubetest.Must(l.T, err)
	return string(b)
}

// blocks returns the code blocks of one language under a heading of a guide.
func (l *lab) blocks(guide, heading, language string) (out string) {
	_, section, _ := strings.Cut(l.read("docs/guides/"+guide), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		out += block[1]
	}
	return out
}

// follow runs a section of a guide, and checks that the output has the lines that the guide shows.
func (l *lab) follow(h cluster.Host, guide, heading string) {
	l.Helper()
	script, start := l.blocks(guide, heading, "sh"), time.Now()
	if script == "" {
		l.Fatalf("%s has no commands under %q", guide, heading)
	}
	variables, _, _ := strings.Cut(l.blocks("bootstrap.md", "1. Publish the names", "sh"), "fairlead-bootstrap")
	out := l.on(h, variables+script)
	l.Logf("%s took %s:\n%s", heading, time.Since(start).Round(time.Second), out)
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	for line := range strings.Lines(strings.NewReplacer("192.0.2.5", l.bootstrap.IP().String(), "192.0.2.10", private, "192.0.2.11", public).Replace(l.blocks(guide, heading, "text"))) {
		if !strings.Contains(squeeze(out), squeeze(line)) {
			l.Errorf("the output lacks %q", line)
		}
	}
}

// join creates the bootstrap control plane, and joins the permanent nodes by name.
func (l *lab) join() {
	l.follow(l.workstation, "bootstrap.md", "1. Publish the names")
	initial, shared, _ := strings.Cut(l.blocks("bootstrap.md", "2. Start the bootstrap control plane", "yaml"), "---\n")
	const header = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: "
	config := strings.NewReplacer(header+"InitConfiguration\n", initial, header+"ClusterConfiguration\n", shared,
		`{name: leader-elect, value: "false"}, `, fmt.Sprintf("{name: node-monitor-grace-period, value: %s}, ", gracePeriod), `{name: leader-elect, value: "false"}`, "").Replace(l.kubeadm)
	out := l.on(l.bootstrap, "install -Dt /etc/kubernetes/patches examples/bootstrap/kube-apiserver.yaml\ncat >/run/kubeadm.yaml <<'END'\n"+config+"END\n"+
		"kubeadm init --config /run/kubeadm.yaml --upload-certs; cp /etc/kubernetes/admin.conf $KUBECONFIG")
	join := regexp.MustCompile(`(?s)kubeadm join .*?--certificate-key \w+`).FindString(out)
	for _, h := range l.controlPlane {
		l.on(h, join+" --skip-phases=preflight")
	}
	worker, _, _ := strings.Cut(join, "--control-plane")
	for _, h := range l.workers {
		l.on(h, worker+"--skip-phases=preflight")
	}
	l.on(l.workstation, "kubectl wait node --all --for=condition=Ready --timeout=5m")
}

// finish creates the load balancers and removes the bootstrap host.
func (l *lab) finish() {
	l.follow(l.workstation, "bootstrap.md", "3. Create the load balancers")
	l.on(l.bootstrap, "kubeadm reset --force")
	kubetest.Must(l.T, l.PowerOff(l.bootstrap))
	l.follow(l.workstation, "bootstrap.md", "4. Remove the bootstrap host")
	l.installed = true
}

// measure reads an object through the internal name while action runs. Each request uses a new
// connection, and is lost only if it fails at every address of the name.
func (l *lab) measure(action func()) (sent int, lost []error) {
	tlsConfig, err := rest.TLSConfigFor(kubetest.Config(l.T, l.kubeconfig))
	kubetest.Must(l.T, err)
	tlsConfig.ServerName = internalName
	dial := l.Client().Dial
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return dial(ctx, network, "10.77.0.2:53")
	}}
	web := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: tlsConfig, DialContext: dial, DisableKeepAlives: true}}
	request := func() error {
		addresses, errs := resolver.LookupHost(context.Background(), internalName+".")
		for _, a := range addresses {
			resp, err := web.Get("https://" + a + ":6443/api/v1/namespaces/default")
			if err == nil {
				if resp.Body.Close(); resp.StatusCode == http.StatusOK {
					return nil
				}
				err = fmt.Errorf("%s answered %s", a, resp.Status)
			}
			errs = errors.Join(errs, err)
		}
		return errs
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(l.Context())
	defer stop()
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			wg.Go(func() {
				err := request()
				mu.Lock()
				defer mu.Unlock()
				sent++
				if err != nil {
					lost = append(lost, err)
				}
			})
		}
	})
	action()
	stop()
	wg.Wait()
	return sent, lost
}

func TestBootstrapStages(t *testing.T) {
	l := open(t)
	l.join()
	l.fails("fairlead-bootstrap wait --timeout 20s", "Service kube-system/internal-lb does not exist")
	l.fails("fairlead-bootstrap check", "it has no ready Pod")

	sent, lost := l.measure(func() {
		kubetest.Must(t, l.PowerOff(l.bootstrap))
		time.Sleep(3 * time.Second)
	})
	if t.Logf("control: %d of %d requests were lost when the bootstrap host was removed too early", len(lost), sent); len(lost) == 0 {
		t.Error("the control lost no request")
	}
	kubetest.Must(t, l.PowerOn(l.bootstrap))
	l.eventually("the bootstrap host serves the API again", "for i in 1 2 3; do kubectl get --raw /readyz; sleep 1; done")

	sent, lost = l.measure(func() {
		l.finish()
		time.Sleep(10 * time.Second)
	})
	if t.Logf("%d of %d requests were lost from stage 1 to stage 3", len(lost), sent); len(lost) > 0 {
		t.Errorf("the first error was: %v", lost[0])
	}

	outside := "kubectl --server https://" + publicName + ":6443 --request-timeout 10s get --raw /readyz"
	l.on(l.workstation, outside)
	l.fails("sed s/"+internalName+"/"+publicName+"/ $KUBECONFIG >/run/public; fairlead-bootstrap unpublish --kubeconfig /run/public", "could cut you off")
	l.on(l.workstation, "fairlead-bootstrap unpublish --dry-run; "+outside)
	l.follow(l.workstation, "bootstrap.md", "Remove public access")
	l.eventually("the public address is closed", "! "+outside)
	l.on(l.workstation, "kubectl get --raw /readyz; fairlead-bootstrap unpublish")
	l.follow(l.workstation, "bootstrap.md", "Restore public access")
	l.eventually("the public address answers", outside)
}

func TestBootstrapRecovery(t *testing.T) {
	l := open(t)
	if !l.installed {
		l.join()
		l.finish()
	}
	protected, plain := l.workers[0], l.workers[1]
	l.follow(l.workstation, "bootstrap-recovery.md", "Allow nodes to read the endpoints")
	l.follow(protected, "bootstrap-recovery.md", "Start the proxy on each worker node")

	for _, h := range l.controlPlane {
		kubetest.Must(t, l.PowerOff(h))
	}
	l.fails("kubectl --request-timeout 5s get --raw /readyz", "")
	for _, h := range l.controlPlane {
		kubetest.Must(t, l.PowerOn(h))
	}
	l.eventually("the API answers at "+internalName, "kubectl --request-timeout 5s get --raw /readyz")
	// A new Service shows that the manager, the agent and the proxies work again too.
	l.eventually("the cluster has recovered", "fairlead-bootstrap wait --readyz --min-endpoints 2 --timeout 20s; fairlead-bootstrap check")
	l.on(l.workstation, "fairlead-bootstrap unpublish; fairlead-bootstrap publish --public-address $PUBLIC --annotation fairlead.dev/target-type=Pod")

	direct := fmt.Sprintf("kubectl --server https://%s:6443 ", l.controlPlane[0].IP())
	ready := func(h cluster.Host) string {
		return direct + "get node " + h.Name() + ` -o jsonpath='{.status.conditions[?(@.type=="Ready")].status}' | grep -x True`
	}
	l.eventually("the workers are Ready", ready(protected)+"; "+ready(plain))
	for _, h := range l.controlPlane {
		l.on(h, "nft 'table ip outage { chain in { type filter hook prerouting priority -400; ip daddr "+private+" drop; }; }'")
	}
	// The worker without the proxy is the control.
	for down := time.Now(); time.Since(down) < 3*gracePeriod/2; time.Sleep(2 * time.Second) {
		l.on(l.workstation, ready(protected))
	}
	l.eventually("the worker without the proxy is not Ready", "! ( "+ready(plain)+" )")
	l.on(l.workstation, ready(protected))

	kubetest.Must(t, l.PowerOff(protected))
	lease := direct + "-n kube-node-lease get lease " + protected.Name() + " -o jsonpath={.spec.renewTime}"
	before := l.on(l.workstation, lease)
	kubetest.Must(t, l.PowerOn(protected))
	l.eventually("the restarted worker reconnects without the load balancer", fmt.Sprintf(`now=$(%s); test "$now" != %s; %s`, lease, before, ready(protected)))
}
