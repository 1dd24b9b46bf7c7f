package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/cli/check"
	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// waitTimeout is a generous limit for polling, not a latency requirement.
const waitTimeout = 3 * time.Minute

// testEnv is a running hub, tenants and proxies, with the CLI installed as a kubectl plugin.
type testEnv struct {
	*fleet.Fleet
	plugin, completion string
	// tenant is the tenant under test. other is a second tenant, whose Service must stay hidden from
	// the first.
	tenant, other *fleet.Tenant
}

// privateService is the name of the other tenant's Service.
const privateService = "payroll"

// TestCommandsEndToEnd runs the CLI against a hub, a manager, two tenants and two proxies.
func TestCommandsEndToEnd(t *testing.T) {
	s := startTestEnv(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *testEnv)
	}{
		{"check passes", testCheckHealthy},
		{"check --connectivity", testCheckConnectivity},
		{"explain reports healthy objects", testExplainHealthy},
		{"tenants cannot see each other", testTenantIsolation},
		{"shell completion", testCompletion},
		{"check finds a missing permission", testCheckPermissions},
		{"drain node", testDrainNode},
		{"drain target", testDrainTarget},
		{"draining all targets is rejected", testDrainRejected},
		{"drain reports a stopped agent", testDrainWithoutAgent},
		{"traffic failures are reported and cleared", testTrafficFailures},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, s) })
	}
}

func startTestEnv(t *testing.T) *testEnv {
	t.Helper()
	dir := t.TempDir()
	s := &testEnv{plugin: filepath.Join(dir, "kubectl-fairlead"), completion: filepath.Join(dir, "kubectl_complete-fairlead")}
	self := kubetest.Build(t, "cmd/fairlead")
	for _, link := range []string{s.plugin, s.completion} {
		kubetest.Must(t, os.Symlink(self, link))
	}
	s.Fleet = kubetest.StartFleet(t, fleet.Options{Binary: self, Tenants: 2})
	s.tenant, s.other = s.Tenants[0], s.Tenants[1]
	web, err := s.Network.Example("web.yaml")
	kubetest.Must(t, err)
	kubetest.Must(t, s.tenant.Apply(t.Context(), web...))
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: privateService},
		Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Selector: map[string]string{"app": "web"},
			Ports: []corev1.ServicePort{{Name: "http", Port: int32(s.Network.Port(9443)), TargetPort: intstr.FromInt32(8080)}}},
	}
	kubetest.Must(t, s.other.API.Create(t.Context(), service))
	s.address(t, s.tenant, "web")
	s.address(t, s.other, privateService)
	return s
}

// address waits for a Service to get an address and returns it.
func (s *testEnv) address(t *testing.T, tenant *fleet.Tenant, name string) netip.Addr {
	t.Helper()
	var a netip.Addr
	poll.Eventually(t, waitTimeout, "the address of Service "+name, func(ctx context.Context) (err error) {
		a, err = tenant.ServiceAddress(ctx, name)
		return err
	})
	return a
}

// nodeGroup returns the name of the first TargetGroup of the tenant's Nodes.
func (s *testEnv) nodeGroup(t *testing.T) string {
	t.Helper()
	g, err := s.NodesGroup(t.Context(), s.tenant)
	kubetest.Must(t, err)
	return g.Name
}

// run runs the CLI and returns its combined output and exit code.
func (s *testEnv) run(t *testing.T, args ...string) (string, int) {
	t.Helper()
	if args[0] == "check" {
		// The API server validates every CRD for this command, which exceeds the default on a busy machine.
		args = slices.Insert(slices.Clone(args), 1, "--timeout="+waitTimeout.String())
	}
	return runCommand(t, exec.CommandContext(t.Context(), s.plugin, args...))
}

func runCommand(t *testing.T, c *exec.Cmd) (string, int) {
	t.Helper()
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	err := c.Run()
	var ended *exec.ExitError
	if err != nil && !errors.As(err, &ended) {
		t.Fatal(err)
	}
	return out.String(), c.ProcessState.ExitCode()
}

// hubArgs appends the flag for the hub administrator's kubeconfig.
func (s *testEnv) hubArgs(args ...string) []string {
	return append(args, "--kubeconfig", s.Hub.Kubeconfig())
}

// tenantArgs is like hubArgs, but also appends the flags for the tenant under test.
func (s *testEnv) tenantArgs(args ...string) []string {
	return append(s.hubArgs(args...), "--tenant", s.tenant.Name(), "--tenant-kubeconfig", s.tenant.Kubeconfig())
}

// eventually runs the CLI until it exits with code and prints all of the given strings.
func (s *testEnv) eventually(t *testing.T, args []string, code int, wantText ...string) {
	t.Helper()
	poll.Eventually(t, waitTimeout, strings.Join(args, " "), func(context.Context) error {
		out, got := s.run(t, args...)
		missing := slices.DeleteFunc(slices.Clone(wantText), func(x string) bool { return strings.Contains(out, x) })
		if got != code || len(missing) > 0 {
			return fmt.Errorf("exit code %d, want %d; missing %q in output:\n%s", got, code, missing, out)
		}
		return nil
	})
}

// decodeOutput decodes the CLI's JSON output and rejects unknown fields.
func decodeOutput[T any](t *testing.T, out string) T {
	t.Helper()
	var v T
	d := json.NewDecoder(strings.NewReader(out))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v in\n%s", err, out)
	}
	return v
}

// unexpectedResult describes the first check that should have passed.
func unexpectedResult(r check.Report) error {
	for _, c := range r.Checks {
		// The test API servers run without API Priority and Fairness, the fleet opts in to the
		// Service backend, and its Nodes have loopback addresses, so these warnings are expected.
		expected := strings.HasPrefix(c.Object, "PriorityLevelConfiguration") || c.Object == "ClusterRoleBinding fairlead-service-backend" ||
			strings.Contains(c.Message, "has loopback")
		if c.State != output.OK && !(c.State == output.Warning && expected) {
			return fmt.Errorf("%+v", c)
		}
	}
	return nil
}

func testCheckHealthy(t *testing.T, s *testEnv) {
	s.eventually(t, s.tenantArgs("check"), 0, "Checks passed with 4 warnings", "resource versions are ordered integers", "Proxy edge-1: live", "Tenant "+s.other.Name()+": agent connected", "the Tenant is bound to this cluster", "no failed health checks (2 live proxies, 3 targets)")

	// The proxies report closed node ports while the Pods start.
	var r check.Report
	poll.Eventually(t, waitTimeout, "all checks to pass", func(context.Context) error {
		out, _ := s.run(t, s.tenantArgs("check", "-o", "json")...)
		r = decodeOutput[check.Report](t, out)
		return unexpectedResult(r)
	})

	lease := &coordinationv1.Lease{}
	if err := s.Hub.API.Get(t.Context(), types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-manager"}, lease); err != nil || lease.Annotations[v1alpha1.AnnotationVersion] == "" {
		t.Errorf("the manager's Lease has no version annotation: %v, %v", lease.Annotations, err)
	}
	areas := map[string]int{}
	for _, c := range r.Checks {
		areas[c.Area]++
	}
	for _, area := range []string{"hub", "crds", "roles", "versions", "manager", "proxies", "agents", "nodes", "security", "tenant"} {
		if areas[area] == 0 {
			t.Errorf("no checks in area %s", area)
		}
	}
	// A user without permissions gets an error instead of a passing result.
	nobody, err := s.Hub.UserKubeconfig("nobody")
	kubetest.Must(t, err)
	if out, code := s.run(t, "check", "--kubeconfig", nobody); code != 2 || !strings.Contains(out, "no permission to list LoadBalancers") {
		t.Errorf("%d\n%s", code, out)
	}
	// Passing the other tenant's kubeconfig causes a cluster UID mismatch.
	args := append(s.hubArgs("check"), "--tenant", s.tenant.Name(), "--tenant-kubeconfig", s.other.Kubeconfig())
	s.eventually(t, args, 1, "bound to cluster", "Check --tenant-kubeconfig", "\n1 of ", " checks failed.")
	// --management fails for the tenant cluster, which lacks the CRDs and roles, and for the hub,
	// which already runs a manager.
	s.eventually(t, s.tenantArgs("check", "--management"), 1, "this cluster is separate from the hub, as --management requires", "Cluster, Machine: these Cluster API CRDs are not installed", "ClusterRole fairlead-management-endpoints: not found", "clusterendpoints.cluster.x-k8s.io: not found", "config/rbac/management")
	args = append(s.hubArgs("check"), "--management", "--tenant", s.tenant.Name(), "--tenant-kubeconfig", s.Hub.Kubeconfig())
	s.eventually(t, args, 1, "this cluster is the hub", "is the leader (Lease renewed", "Run the agent without --management.")
}

func testExplainHealthy(t *testing.T, s *testEnv) {
	node, address := s.tenant.Nodes()[0].Name, s.address(t, s.tenant, "web").String()
	for _, query := range []struct {
		args     []string
		kind     string
		wantText []string
	}{
		{s.tenantArgs("explain", "service", "web"), "Service", []string{"Served."}},
		{s.hubArgs("explain", "service", "web", "--tenant-kubeconfig", s.tenant.Kubeconfig()), "Service", []string{"Served."}},
		{s.tenantArgs("explain", "node", node), "Node", []string{"addresses " + s.tenant.Nodes()[0].Address.String(), "Service default/web", "Receiving new connections."}},
		{s.hubArgs("explain", "address", address), "Address", []string{"allocated to " + s.tenant.Name() + "/web-", "edge-2: live", "Served."}},
		{s.hubArgs("explain", "proxy", "edge-1"), "Proxy", []string{"data plane builtin", "the proxy is synced with this hub", "Serving the current configuration."}},
	} {
		s.eventually(t, query.args, 0, query.wantText...)
		for _, form := range []string{"json", "yaml"} {
			out, code := s.run(t, append(query.args, "-o", form)...)
			b, err := yaml.YAMLToJSON([]byte(out))
			kubetest.Must(t, err)
			if e := decodeOutput[explain.Explanation](t, string(b)); e.Kind != query.kind || !e.Served || len(e.Stages) == 0 || code != 0 {
				t.Errorf("%v: %d %+v", query.args, code, e)
			}
		}
	}
	for _, query := range [][]string{
		s.tenantArgs("explain", "node", "node-x"), s.hubArgs("explain", "address", "203.0.113.9"), s.hubArgs("explain", "proxy", "edge-9"),
	} {
		if out, code := s.run(t, query...); code != 1 || !strings.Contains(out, "→ ") {
			t.Errorf("%v: %d\n%s", query, code, out)
		}
	}
}

// testTenantIsolation checks that commands run with a tenant's credentials reveal nothing about
// other tenants.
func testTenantIsolation(t *testing.T, s *testEnv) {
	own, err := s.Hub.ServiceAccountKubeconfig(t.Context(), s.tenant.Name(), v1alpha1.AgentServiceAccount)
	kubetest.Must(t, err)
	theirs := s.address(t, s.other, privateService).String()
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "wanting", Annotations: map[string]string{v1alpha1.AnnotationAddresses: theirs}},
		Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Selector: map[string]string{"app": "web"},
			Ports: []corev1.ServicePort{{Name: "http", Port: int32(s.Network.Port(9443))}}},
	}
	kubetest.Must(t, s.tenant.API.Create(t.Context(), service))
	mine := func(args ...string) []string {
		return append(args, "--kubeconfig", own, "--hub-namespace", s.tenant.Name())
	}
	s.eventually(t, mine("explain", "service", "wanting"), 1, "AddressInUse", "held by another tenant")
	s.eventually(t, mine("explain", "address", theirs), 1, "AddressInUse", "held by another tenant")
	for _, query := range []struct {
		args []string
		code int
	}{
		{mine("explain", "service", "web"), 0},
		{mine("explain", "service", "wanting"), 1},
		{mine("explain", "service", privateService), 1},
		{mine("explain", "node", s.tenant.Nodes()[0].Name), 0},
		{mine("explain", "address", s.address(t, s.tenant, "web").String()), 0},
		{mine("explain", "address", theirs), 1},
		{mine("drain", "node", s.tenant.Nodes()[0].Name, "--dry-run"), 0},
		{[]string{"explain", "proxy", "edge-1", "--kubeconfig", own}, 2},
		{[]string{"explain", "address", theirs, "--kubeconfig", own}, 2},
		{[]string{"explain", "service", privateService, "--hub-namespace", s.other.Name(), "--kubeconfig", own}, 2},
		{[]string{"status", "--kubeconfig", own}, 2},
		{[]string{"check", "--kubeconfig", own}, 2},
	} {
		for _, form := range []string{"", "json"} {
			args := query.args
			if form != "" {
				args = append(args, "-o", form)
			}
			out, code := s.run(t, args...)
			if code != query.code {
				t.Errorf("%v: exit code %d\n%s", args, code, out)
			}
			// A name that the user passed as an argument is not a leak, so ignore it in the output.
			redacted := out
			for _, a := range args {
				if a == privateService || a == s.other.Name() {
					redacted = strings.ReplaceAll(strings.ReplaceAll(redacted, privateService, ""), s.other.Name(), "")
				}
			}
			if strings.Contains(redacted, privateService) || strings.Contains(redacted, s.other.Name()) {
				t.Errorf("%v reveals another tenant:\n%s", args, out)
			}
		}
	}
	kubetest.Must(t, s.tenant.API.Delete(t.Context(), service))
}

func testCompletion(t *testing.T, s *testEnv) {
	node, address := s.tenant.Nodes()[0].Name, s.address(t, s.tenant, "web").String()
	for want, args := range map[string][]string{
		node:            {"explain", "node", "--tenant", s.tenant.Name(), "--kubeconfig", s.Hub.Kubeconfig(), ""},
		address:         {"explain", "address", "--kubeconfig", s.Hub.Kubeconfig(), ""},
		"edge-1":        {"explain", "proxy", "--kubeconfig", s.Hub.Kubeconfig(), ""},
		"web":           {"explain", "service", "--tenant", s.tenant.Name(), "--kubeconfig", s.Hub.Kubeconfig(), ""},
		s.nodeGroup(t):  {"drain", "target", "-n", s.tenant.Name(), "--kubeconfig", s.Hub.Kubeconfig(), ""},
		s.tenant.Name(): {"check", "--kubeconfig", s.Hub.Kubeconfig(), "--tenant", ""},
	} {
		out, code := runCommand(t, exec.CommandContext(t.Context(), s.completion, args...))
		if lines := strings.Split(out, "\n"); code != 0 || !slices.Contains(lines, want) || !slices.Contains(lines, ":4") {
			t.Errorf("%v: exit code %d, want completion %q in:\n%s", args, code, want, out)
		}
	}
}

// testCheckPermissions removes a verb from the proxy's ClusterRole and expects check to report it
// with a fix.
func testCheckPermissions(t *testing.T, s *testEnv) {
	role := &rbacv1.ClusterRole{}
	kubetest.Must(t, s.Hub.API.Get(t.Context(), types.NamespacedName{Name: "fairlead-proxy"}, role))
	i := slices.IndexFunc(role.Rules, func(r rbacv1.PolicyRule) bool { return slices.Contains(r.Resources, "proxies/status") })
	role.Rules[i].Verbs = []string{"update", "patch"}
	kubetest.Must(t, s.Hub.API.Update(t.Context(), role))
	s.eventually(t, s.hubArgs("check"), 1, "lacks permission to get proxies/status", "→ helm upgrade fairlead ", "ClusterRole fairlead-proxy: differs from this version's manifest")
	after := &rbacv1.ClusterRole{}
	kubetest.Must(t, s.Hub.API.Get(t.Context(), types.NamespacedName{Name: "fairlead-proxy"}, after))
	if after.ResourceVersion != role.ResourceVersion {
		t.Error("check modified the ClusterRole")
	}
	kubetest.Must(t, rbac.InstallHub(t.Context(), s.Hub.RESTConfig()))
	s.eventually(t, s.hubArgs("check"), 0, "Checks passed with 4 warnings")
}

// testTrafficFailures checks how a Service that cannot carry traffic is reported. It uses the
// second tenant's Service, which starts without Pods.
func testTrafficFailures(t *testing.T, s *testEnv) {
	explainArgs := s.hubArgs("explain", "service", privateService, "--tenant", s.other.Name(), "--tenant-kubeconfig", s.other.Kubeconfig())
	expect := func(status metav1.ConditionStatus, reason, hubReason, fix string) {
		t.Helper()
		poll.Eventually(t, waitTimeout, "reason "+reason, func(ctx context.Context) error {
			got := &corev1.Service{}
			if err := s.other.API.Get(ctx, types.NamespacedName{Namespace: "default", Name: privateService}, got); err != nil {
				return err
			}
			if len(got.Status.Conditions) == 0 {
				return fmt.Errorf("status is %+v", got.Status)
			}
			if c := got.Status.Conditions[0]; c.Status != status || c.Reason != reason || len(got.Status.LoadBalancer.Ingress) == 0 {
				return fmt.Errorf("status is %+v", got.Status)
			}
			return nil
		})
		if status == metav1.ConditionFalse {
			s.eventually(t, s.hubArgs("status"), 1, hubReason, fix)
			s.eventually(t, explainArgs, 1, reason, hubReason, "→ "+fix)
		}
	}
	exclude := func(value string) {
		t.Helper()
		patch := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"metadata":{"labels":{%q:%s}}}`, corev1.LabelNodeExcludeBalancers, value))
		for _, n := range s.other.Nodes() {
			kubetest.Must(t, s.other.API.Patch(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: n.Name}}, patch))
		}
	}
	expect(metav1.ConditionFalse, "NoReadyPods", "TargetsUnreachable", "Check that the Service has ready Pods")
	exclude(`""`)
	expect(metav1.ConditionFalse, "NoTargets", "NoTargets", "Remove the label "+corev1.LabelNodeExcludeBalancers)
	exclude("null")
	web, err := s.Network.Example("web.yaml")
	if err == nil {
		err = s.other.Apply(t.Context(), web...)
	}
	kubetest.Must(t, err)
	expect(metav1.ConditionTrue, "Programmed", "", "")
}
