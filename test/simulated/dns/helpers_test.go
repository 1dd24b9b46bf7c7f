//go:build long

package dns_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	fooconfig "fairlead.dev/fairlead/examples/foo-provider/config"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	"github.com/miekg/dns"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestMain(m *testing.M) {
	ctrl.SetLogger(logr.Discard())
	os.Exit(m.Run())
}

// startHub is like startHubWithoutManager, but also runs a manager with the given flags.
func startHub(t *testing.T, flags ...string) *kubetest.Cluster {
	h := startHubWithoutManager(t)
	h.StartManager(t, append(flags, "--leader-elect=false")...)
	return h
}

// startHubWithoutManager starts a hub with the Foo provider, and a Cluster whose LoadBalancer is
// my-cluster-api.
func startHubWithoutManager(t *testing.T) *kubetest.Cluster {
	h := kubetest.StartHub(t, testkit.Options{Name: "hub"}, rbac.InstallClusterAPI, rbac.InstallDNS)
	h.GrantKubeconfigAccess(t)
	h.InstallClusterAPIKinds(t, "Cluster", "Machine")
	kubetest.Must(t, testkit.Create(t.Context(), h.RESTConfig(), fooconfig.Manifests))
	run(t, kubetest.Build(t, "examples/foo-provider"), "--kubeconfig="+h.KubeconfigFor(t, "foo-provider-system", "foo-provider"), "--addresses="+netip.PrefixFrom(h.Address(200), 29).String())
	apply(t, h.API, cluster)
	return h
}

const cluster = `{apiVersion: cluster.x-k8s.io/v1beta2, kind: Cluster, metadata: {name: my-cluster, namespace: default, annotations: {loadbalancer.cluster.x-k8s.io/name: my-cluster-api}},
  spec: {clusterNetwork: {serviceDomain: cluster.local}}}`

func run(t *testing.T, path string, args ...string) *testkit.Process {
	return kubetest.StartProcess(t, testkit.Command{Name: filepath.Base(path), Path: program(t, path), Args: args})
}

func program(t *testing.T, name string) string {
	path, err := exec.LookPath(name)
	if err != nil {
		path, err = exec.LookPath("/usr/sbin/" + name)
	}
	kubetest.Must(t, err)
	return path
}

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", "PATH=$PATH:/usr/sbin\n"+script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func write(t *testing.T, dir, name, content string) string {
	kubetest.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	return filepath.Join(dir, name)
}

// example returns an example manifest after replacing pairs of strings.
func example(t *testing.T, name string, replacements ...string) string {
	b, err := os.ReadFile("../../../examples/" + name)
	kubetest.Must(t, err)
	return strings.NewReplacer(replacements...).Replace(string(b))
}

// apply applies manifests, including their status, and returns the last object.
func apply(t *testing.T, api client.Client, manifests string) (o *unstructured.Unstructured) {
	t.Helper()
	for manifest := range strings.SplitSeq(manifests, "\n---\n") {
		o = kubetest.Parse(t, manifest)
		status := o.DeepCopy()
		kubetest.Must(t, api.Apply(t.Context(), client.ApplyConfigurationFromUnstructured(o), client.FieldOwner("test"), client.ForceOwnership))
		if status.Object["status"] != nil {
			kubetest.Must(t, api.Status().Apply(t.Context(), client.ApplyConfigurationFromUnstructured(status), client.FieldOwner("test"), client.ForceOwnership))
		}
	}
	return o
}

func setSecret(t *testing.T, api client.Client, key, value string) {
	apply(t, api, fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {name: fairlead-dns, namespace: fairlead-system}, stringData: {%s: %q}}`, key, value))
}

func loadBalancer(name string) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
}

func zone(name string) *v1alpha1.DNSZone {
	return &v1alpha1.DNSZone{ObjectMeta: metav1.ObjectMeta{Name: name}}
}

func record(name string) *v1alpha1.DNSRecord {
	return &v1alpha1.DNSRecord{ObjectMeta: metav1.ObjectMeta{Name: name}}
}

// waitFor waits for a condition that is written as Type=Status/Reason and has text in its message.
func waitFor(t *testing.T, api client.Client, o client.Object, want, text string) {
	t.Helper()
	kubetest.Wait(t, api, o, want+" "+text, func(o client.Object) error {
		var parsed struct {
			Status struct {
				Conditions []metav1.Condition `json:"conditions"`
			} `json:"status"`
		}
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
		kubetest.Must(t, err)
		kubetest.Must(t, runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &parsed))
		kind, _, _ := strings.Cut(want, "=")
		if c := meta.FindStatusCondition(parsed.Status.Conditions, kind); c == nil || fmt.Sprintf("%s=%s/%s", c.Type, c.Status, c.Reason) != want || !strings.Contains(c.Message, text) {
			return fmt.Errorf("the conditions are %+v", parsed.Status.Conditions)
		}
		return nil
	})
}

func lookup(server, name string) (addresses []string, ttl uint32, err error) {
	reply, _, err := (&dns.Client{Net: "tcp"}).Exchange(new(dns.Msg).SetQuestion(name+".", dns.TypeA), server)
	if err != nil {
		return nil, 0, err
	}
	for _, rr := range reply.Answer {
		if a, ok := rr.(*dns.A); ok {
			addresses, ttl = append(addresses, a.A.String()), a.Hdr.Ttl
		}
	}
	return addresses, ttl, nil
}

func waitForAnswer(t *testing.T, server, name string, want ...string) {
	t.Helper()
	poll.Eventually(t, kubetest.Timeout, fmt.Sprint(name, " to resolve to ", want), func(context.Context) error {
		got, _, err := lookup(server, name)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("got %v", got)
		}
		return err
	})
}

// freePort returns a port on 127.0.0.1 outside the ephemeral range, so that no outgoing connection
// takes it before a server does. Each caller has its own first candidate.
func freePort(t *testing.T, first int) string {
	for port := first; port < first+100; port++ {
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			l.Close()
			return fmt.Sprint(port)
		}
	}
	t.Fatalf("no free port from %d", first)
	return ""
}

const tsigKey = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="

// startBIND serves example.com, with a wildcard and with a record that Fairlead does not own. It
// accepts updates with the TSIG key fairlead or from fairlead@EXAMPLE.COM.
func startBIND(t *testing.T, dir, port, options string) {
	write(t, dir, "zone", "@ 30 SOA ns admin 1 60 60 600 30\n@ 30 NS ns\nns 30 A 127.0.0.1\ntaken 30 A 192.0.2.1\n* 30 A 192.0.2.2\n")
	config := write(t, dir, "named.conf", fmt.Sprintf(`
		options { directory %q; pid-file none; session-keyfile none; listen-on port %s { 127.0.0.1; }; listen-on-v6 { none; }; recursion no; notify no; dnssec-validation no; %s };
		controls {};
		key fairlead { algorithm hmac-sha256; secret %q; };
		zone example.com { type primary; file "zone"; update-policy { grant fairlead zonesub A AAAA CNAME TXT; grant "fairlead@EXAMPLE.COM" zonesub A AAAA CNAME TXT; }; };`, dir, port, options, tsigKey))
	kubetest.StartProcess(t, testkit.Command{Name: "named", Path: program(t, "named"), Args: []string{"-g", "-n1", "-c", config}, Env: []string{"KRB5_CONFIG=" + dir + "/krb5.conf", "KRB5RCACHEDIR=" + dir}})
	waitForAnswer(t, "127.0.0.1:"+port, "taken.example.com", "192.0.2.1")
}

// addMachine creates a control plane Machine of my-cluster.
func addMachine(t *testing.T, api client.Client, name, address string) {
	apply(t, api, fmt.Sprintf(`{apiVersion: cluster.x-k8s.io/v1beta2, kind: Machine,
  metadata: {name: %s, namespace: default, labels: {cluster.x-k8s.io/cluster-name: my-cluster, cluster.x-k8s.io/control-plane: ""}},
  spec: {clusterName: my-cluster, bootstrap: {dataSecretName: none}, infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: DevMachine, name: x}},
  status: {addresses: [{type: InternalIP, address: %s}]}}`, name, address))
}

// step runs a subtest. Later steps depend on it, so a failure ends the test.
func step(t *testing.T, name string, f func(*testing.T)) {
	if !t.Run(name, f) {
		t.FailNow()
	}
}
