package cli_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

// connectionCount is large enough that every Node gets a connection.
const connectionCount = 30

// openConnections connects to the Service "web" through the first proxy, and returns a function
// that closes the connections.
func (s *testEnv) openConnections(t *testing.T, a netip.Addr) (closeAll func()) {
	t.Helper()
	way := s.Proxies[0].Route(a, s.Network.Port(fleet.WebPort))
	var open []net.Conn
	closeAll = func() {
		for _, c := range open {
			_ = c.Close() // It may already be closed.
		}
	}
	t.Cleanup(closeAll)
	poll.Eventually(t, waitTimeout, "connections to reach a Pod", func(ctx context.Context) error {
		for len(open) < connectionCount {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", way.Address.String())
			if err != nil {
				return err
			}
			if err := upgradeConnection(c); err != nil {
				return errors.Join(err, c.Close())
			}
			open = append(open, c)
		}
		return nil
	})
	return closeAll
}

// upgradeConnection asks the Pod to keep c open and waits for its response.
func upgradeConnection(c net.Conn) error {
	if err := c.SetReadDeadline(time.Now().Add(waitTimeout / 6)); err != nil {
		return err
	}
	if _, err := fmt.Fprint(c, "GET /hold HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n"); err != nil {
		return err
	}
	r := bufio.NewScanner(c)
	for r.Scan() {
		var response testkit.Response
		if json.Unmarshal(r.Bytes(), &response) == nil && response.Pod != "" {
			return nil
		}
	}
	return errors.Join(errors.New("no response from a Pod"), r.Err())
}

// testDrainNode covers a dry run, a drain that waits for open connections, and an undo.
func testDrainNode(t *testing.T, s *testEnv) {
	web := s.address(t, s.tenant, "web")
	node := s.tenant.Nodes()[1].Name
	marked := func() bool {
		n := &corev1.Node{}
		if err := s.tenant.API.Get(t.Context(), types.NamespacedName{Name: node}, n); err != nil {
			t.Fatal(err)
		}
		_, marked := n.Annotations[clusterv1.DisabledAnnotation]
		return marked
	}
	out, code := s.run(t, s.tenantArgs("drain", "node", node, "--dry-run", "-o", "json")...)
	d := decodeOutput[drain.Result](t, out)
	i := slices.IndexFunc(d.LoadBalancers, func(l drain.LoadBalancerLine) bool { return l.Origin == "default/web" })
	if code != 0 || d.State != drain.Planned || i < 0 {
		t.Fatalf("%d\n%s", code, out)
	}
	if l := d.LoadBalancers[i]; l.Before != 3 || l.After != 2 || l.ShiftedPercent != 33 || l.DrainTimeout != "5m0s" {
		t.Errorf("%+v", l)
	}
	if marked() {
		t.Fatal("the dry run annotated the Node")
	}
	closeAll := s.openConnections(t, web)
	// The command times out while connections are open, but the drain continues.
	if out, code := s.run(t, s.tenantArgs("drain", "node", node, "--timeout", "5s")...); code != 1 || !marked() || !strings.Contains(out, "… Not drained yet") {
		t.Fatalf("%d\n%s", code, out)
	}
	s.eventually(t, s.tenantArgs("explain", "node", node), 1, "… edge-1 has ", " open connection", "edge-2 has finished draining", "--undo", "Not receiving new connections; see the \"drain\" line")
	c := exec.CommandContext(t.Context(), s.plugin, s.tenantArgs("drain", "node", node)...)
	c.Stderr = os.Stderr
	pipe, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	output := ""
	for r := bufio.NewScanner(pipe); r.Scan(); output += r.Text() + "\n" {
		if strings.Contains(r.Text(), "Waiting for proxies: edge-1 has open connections") {
			closeAll()
		}
	}
	if err := c.Wait(); err != nil || !strings.Contains(output, " open connection") || !strings.Contains(output, "✓ Drained: no proxy has open connections.") {
		t.Fatalf("%v\n%s", err, output)
	}
	if out, code := s.run(t, s.tenantArgs("drain", "node", node, "--undo")...); code != 0 || !strings.Contains(out, "Drain canceled") || strings.Contains(out, "drained") || marked() {
		t.Errorf("%d\n%s", code, out)
	}
	s.eventually(t, s.tenantArgs("explain", "node", node), 0, "Receiving new connections.")
}

// databases returns a user-managed TargetGroup and its LoadBalancer. The targets use the first
// tenant's Node addresses.
func (s *testEnv) databases(names ...string) (group, balancer *unstructured.Unstructured) {
	targets := []any{}
	for i, n := range s.tenant.Nodes() {
		if name := fmt.Sprintf("db-%d", i+1); slices.Contains(names, name) {
			targets = append(targets, map[string]any{"name": name, "uid": name, "addresses": []any{n.Address.String()}})
		}
	}
	group = &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": v1alpha1.GroupVersion.String(), "kind": "TargetGroup",
		"metadata": map[string]any{"namespace": s.tenant.Name(), "name": "databases", "labels": map[string]any{"app": "db"}},
		"spec":     map[string]any{"targets": targets},
	}}
	balancer = &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": clusterv1.GroupVersion.String(), "kind": "LoadBalancer",
		"metadata": map[string]any{"namespace": s.tenant.Name(), "name": "db"},
		"spec": map[string]any{
			"selector": map[string]any{"matchLabels": map[string]any{"app": "db"}},
			"ports":    []any{map[string]any{"port": int64(s.Network.Port(5432)), "targetPort": int64(s.tenant.KubeProxyPort())}},
		},
	}}
	return group, balancer
}

// testDrainTarget checks that a drain survives reapplying the TargetGroup, and that a later apply
// can still remove the target.
func testDrainTarget(t *testing.T, s *testEnv) {
	group, balancer := s.databases("db-1", "db-2", "db-3")
	if err := s.Hub.Apply(t.Context(), group, balancer); err != nil {
		t.Fatal(err)
	}
	in := []string{"-n", s.tenant.Name()}
	s.eventually(t, append(s.hubArgs("explain", "loadbalancer", "db"), in...), 0, "3 of 3 targets receive connections")
	if out, code := s.run(t, append(s.hubArgs("drain", "target", "databases", "db-2", "--dry-run"), in...)...); code != 0 || !strings.Contains(out, "33%") {
		t.Errorf("%d\n%s", code, out)
	}
	if out, code := s.run(t, append(s.hubArgs("drain", "target", "databases", "db-2"), in...)...); code != 0 || !strings.Contains(out, "✓ Drained") {
		t.Fatalf("%d\n%s", code, out)
	}
	s.eventually(t, append(s.hubArgs("explain", "loadbalancer", "db"), in...), 0, "2 of 3 targets receive connections", "edge-1 has finished draining; edge-2 has finished draining")
	state := func() (v1alpha1.TargetState, bool) {
		g := &v1alpha1.TargetGroup{}
		if err := s.Hub.API.Get(t.Context(), types.NamespacedName{Namespace: s.tenant.Name(), Name: "databases"}, g); err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(g.Spec.Targets, func(x v1alpha1.Target) bool { return x.Name == "db-2" })
		if i < 0 {
			return "", false
		}
		return g.Spec.Targets[i].State, true
	}
	group, _ = s.databases("db-1", "db-2", "db-3")
	if err := s.Hub.Apply(t.Context(), group); err != nil {
		t.Fatal(err)
	}
	if got, _ := state(); got != v1alpha1.TargetDraining {
		t.Errorf("state after reapplying the group = %s, want Draining", got)
	}
	if out, code := s.run(t, append(s.hubArgs("drain", "target", "databases", "db-2", "--undo"), in...)...); code != 0 {
		t.Errorf("%d\n%s", code, out)
	}
	if got, _ := state(); got != v1alpha1.TargetServing {
		t.Errorf("state after undo = %s, want Serving", got)
	}
	if out, code := s.run(t, append(s.hubArgs("drain", "target", "databases", "db-2", "--wait=false"), in...)...); code != 0 {
		t.Errorf("%d\n%s", code, out)
	}
	group, _ = s.databases("db-1", "db-3")
	if err := s.Hub.Apply(t.Context(), group); err != nil {
		t.Errorf("applying the group without the drained target: %v", err)
	}
	if _, there := state(); there {
		t.Error("the drained target still exists after the group was applied without it")
	}
}

// testDrainRejected checks that draining all targets of a LoadBalancer requires --force.
func testDrainRejected(t *testing.T, s *testEnv) {
	in := []string{"-n", s.tenant.Name()}
	drained := func() bool {
		g := &v1alpha1.TargetGroup{}
		if err := s.Hub.API.Get(t.Context(), types.NamespacedName{Namespace: s.tenant.Name(), Name: "databases"}, g); err != nil {
			t.Fatal(err)
		}
		return !slices.ContainsFunc(g.Spec.Targets, func(x v1alpha1.Target) bool { return x.State != v1alpha1.TargetDraining })
	}
	for _, dry := range [][]string{nil, {"--dry-run"}} {
		args := append(append(s.hubArgs("drain", "target", "databases"), in...), dry...)
		if out, code := s.run(t, args...); code != 1 || !strings.Contains(out, "✗ Rejected: no healthy target would remain for LoadBalancer "+s.tenant.Name()+"/db") || drained() {
			t.Errorf("%v: %d\n%s", args, code, out)
		}
	}
	if out, code := s.run(t, append(s.hubArgs("drain", "target", "databases", "--force"), in...)...); code != 0 || !drained() {
		t.Errorf("%d\n%s", code, out)
	}
	if out, code := s.run(t, append(s.hubArgs("drain", "target", "databases", "--undo"), in...)...); code != 0 || drained() {
		t.Errorf("%d\n%s", code, out)
	}
	for wantText, args := range map[string][]string{
		"use fairlead drain node " + s.tenant.Nodes()[0].Name:       {"drain", "target", s.nodeGroup(t), s.tenant.Nodes()[0].Name},
		"not found in spec.targets":                                 {"drain", "target", "databases", "db-9"},
		"namespace " + s.tenant.Name() + " has no TargetGroup none": {"drain", "target", "none"},
	} {
		if out, code := s.run(t, append(s.hubArgs(args...), in...)...); code != 2 || !strings.Contains(out, wantText) {
			t.Errorf("%v: exit code %d, want 2 and output containing %q:\n%s", args, code, wantText, out)
		}
	}
}

// testDrainWithoutAgent checks that the drain command reports that the agent is stopped, and that
// the drain completes after the agent restarts.
func testDrainWithoutAgent(t *testing.T, s *testEnv) {
	if err := s.tenant.Agent.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	node := s.tenant.Nodes()[2].Name
	if out, code := s.run(t, s.tenantArgs("drain", "node", node, "--timeout", "5s")...); code != 1 || !strings.Contains(out, "waiting for the agent to sync the drain to the hub") || !strings.Contains(out, "→ Check the tenant's agent") {
		t.Errorf("%d\n%s", code, out)
	}
	if out, code := s.run(t, s.tenantArgs("explain", "node", node)...); code != 1 || !strings.Contains(out, "waiting for the agent to set the state to Draining") {
		t.Errorf("%d\n%s", code, out)
	}
	if err := s.tenant.Agent.Start(); err != nil {
		t.Fatal(err)
	}
	if out, code := s.run(t, s.tenantArgs("drain", "node", node)...); code != 0 || !strings.Contains(out, "✓ Drained") {
		t.Errorf("%d\n%s", code, out)
	}
	if out, code := s.run(t, s.tenantArgs("drain", "node", node, "--undo")...); code != 0 {
		t.Errorf("%d\n%s", code, out)
	}
}
