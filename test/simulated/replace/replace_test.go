//go:build long

package replace

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/cli/replace"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (f *fixture) replaceCommand(from, to *cluster, flags ...string) *exec.Cmd {
	args := []string{"replace", f.tenant, "--to-kubeconfig=" + to.Kubeconfig(), "--timeout=2m"}
	args = append(args, "--target-cidr="+to.nodeRange()) // A join grants no loopback addresses by itself.
	if from != nil {
		args = append(args, "--from-kubeconfig="+from.Kubeconfig())
	}
	return f.InstallCommand(f.t.Context(), append(args, flags...)...)
}

// replace runs the command, and checks the state of its result.
func (f *fixture) replace(from, to *cluster, want replace.State, flags ...string) *replace.Result {
	f.t.Helper()
	command := f.replaceCommand(from, to, append(flags, "-o", "json")...)
	command.Stderr = f.t.Output()
	out, runErr := command.Output()

	result := &replace.Result{}
	if err := json.Unmarshal(out, result); err != nil || result.State != want || result.Succeeded() != (runErr == nil) {
		f.t.Fatalf("got the error %v and this result, want the state %s:\n%s", errors.Join(runErr, err), want, out)
	}
	return result
}

func expectText(t *testing.T, texts []string, want string) {
	t.Helper()
	if !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, want) }) {
		t.Errorf("got %q, want a text with %q", texts, want)
	}
}

// serveIngress adds an Ingress for the application "shop" to both clusters. Its backend has no node port.
func (f *fixture) serveIngress() {
	ingress, err := f.ServeIngress(f.t.Context(), f.old.Tenant)
	kubetest.Must(f.t, err)
	kubetest.Must(f.t, f.ApplyExample(f.t.Context(), f.next.Cluster, "ingress.yaml"))
	f.waitForPods(f.next, "shop")
	f.routes["shop Ingress"] = ingress.Routes
}

func (f *fixture) serveAdmin() {
	f.deploy(f.old, "admin", adminPort, 2)
	f.deploy(f.next, "admin", shopPort, 2)
	address, err := f.old.ServiceAddress(f.t.Context(), "admin")
	kubetest.Must(f.t, err)
	f.routes["admin"] = f.Routes(address, f.Network.Port(fleet.WebPort))
	f.waitUntilServedBy(f.old, "admin")
}

func (f *fixture) expectAllServedBy(c *cluster) {
	f.t.Helper()
	for name := range f.routes {
		kubetest.Must(f.t, f.checkServedBy(f.t.Context(), c, name))
	}
}

// addUnreachableNode adds a ready Node to the new cluster, on whose address nothing listens.
func (f *fixture) addUnreachableNode() {
	address := f.next.Nodes()[2].Address.Next()
	node := kubetest.Parse(f.t, fmt.Sprintf(`{apiVersion: v1, kind: Node, metadata: {name: unreachable},
		status: {addresses: [{type: InternalIP, address: %s}], conditions: [{type: Ready, status: "True"}]}}`, address))
	kubetest.Must(f.t, f.next.API.Create(f.t.Context(), node))
}

func (f *fixture) waitUntilGone(api client.Client, o client.Object) {
	f.t.Helper()
	poll.Eventually(f.t, waitTimeout, o.GetName()+" to be deleted", func(ctx context.Context) error {
		if err := api.Get(ctx, client.ObjectKeyFromObject(o), o); !apierrors.IsNotFound(err) {
			return fmt.Errorf("got the error %w", err)
		}
		return nil
	})
}

func (f *fixture) setDrainTimeout(timeout string) {
	f.patch(f.Hub.API, &v1alpha1.Tenant{Name: f.tenant}, fmt.Sprintf(`{"spec":{"maxDrainTimeout":%q}}`, timeout))
}

// interrupt kills a command as soon as it prints a line that starts with step.
func (f *fixture) interrupt(command *exec.Cmd, step string) {
	f.t.Helper()
	progress, err := command.StderrPipe()
	kubetest.Must(f.t, err)
	kubetest.Must(f.t, command.Start())

	var printed []string
	lines := bufio.NewScanner(progress)
	for lines.Scan() {
		printed = append(printed, lines.Text())
		if strings.HasPrefix(strings.TrimSpace(lines.Text()), step) {
			kubetest.Must(f.t, command.Process.Kill())
			f.t.Logf("interrupted after %q: %v", lines.Text(), command.Wait())
			return
		}
	}
	f.t.Fatalf("the command ended with %v before %q: %q", command.Wait(), step, printed)
}

// expectNothingLeftOf checks that neither the hub nor a replaced cluster has a trace of its agent.
func (f *fixture) expectNothingLeftOf(old, current *cluster) {
	f.t.Helper()
	tenant := f.readTenant()
	if want := []string{current.nodeRange()}; !slices.Equal(tenant.Spec.TargetCIDRs, want) {
		f.t.Errorf("got the target CIDRs %v, want %v", tenant.Spec.TargetCIDRs, want)
	}

	uid, err := old.UID(f.t.Context())
	kubetest.Must(f.t, err)
	objects := []any{tenant.Spec, tenant.Annotations}
	for _, list := range []client.ObjectList{&v1alpha1.TargetGroupList{}, &v1alpha1.RouteList{}, &clusterv1.LoadBalancerList{}} {
		kubetest.Must(f.t, f.Hub.API.List(f.t.Context(), list, client.InNamespace(f.tenant)))
		objects = append(objects, list)
	}
	text, err := json.Marshal(objects)
	kubetest.Must(f.t, err)
	for _, trace := range []string{uid, string(clusterid.FromUID(uid)), old.Nodes()[0].Address.String() + `"`, "replace-check"} {
		if strings.Contains(string(text), trace) {
			f.t.Errorf("the hub still names %s: %s", trace, text)
		}
	}
}

func TestReplaceContinuesAfterEachInterruption(t *testing.T) {
	f := newFixture(t, fleet.Options{Ingress: true})
	f.serveAdmin()
	f.serveIngress()

	from, to := f.old, f.next
	f.expectNoFailures(4, func() {
		for _, step := range []string{"Checking", "Bound", "Revoked", "Installing", "Installed", "Moved", "Bound"} {
			f.interrupt(f.replaceCommand(from, to), step)
			f.replace(from, to, replace.Moved)
			f.expectAllServedBy(to)
			from, to = to, from
		}
	})

	poll.Eventually(t, waitTimeout, "the old agent to report its rejected credentials", func(context.Context) error {
		log, err := f.old.agent.Log()
		lastStart := max(strings.LastIndex(log, "applied hub object"), 0)
		if err == nil && !strings.Contains(log[lastStart:], "the hub rejected the token") {
			err = errors.New("its log ends with " + log[max(len(log)-1000, 0):])
		}
		return err
	})

	f.setDrainTimeout("45s")
	f.expectNoFailures(4, func() {
		f.interrupt(f.replaceCommand(f.old, f.next, "--finish"), "Removing the agent")
		f.replace(f.old, f.next, replace.Finished, "--finish")
		f.replace(f.old, f.next, replace.Finished, "--finish")
	})
	f.expectNothingLeftOf(f.old, f.next)

	service, err := f.old.Service(t.Context(), "admin")
	kubetest.Must(t, err)
	if len(service.Finalizers) > 0 || len(service.Status.LoadBalancer.Ingress) > 0 {
		t.Errorf("the old Service still has the finalizers %v and the status %v", service.Finalizers, service.Status)
	}
}

func TestReplaceRefusesAndThenWaitsForMissingPods(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(0)

	for _, flags := range [][]string{{"--dry-run"}, nil} {
		result := f.replace(f.old, f.next, replace.Refused, flags...)
		expectText(t, result.Objects[0].Blockers, "Service default/admin has no ready endpoint")
	}
	if tenant := f.readTenant(); tenant.Generation != 1 || len(tenant.Annotations[v1alpha1.AnnotationReplacement]) > 0 {
		t.Fatalf("a refused move changed the Tenant to %+v", tenant)
	}

	f.expectNoFailures(0, func() {
		f.replace(f.old, f.next, replace.Incomplete, "--force")
		f.waitForStatus("Service default/admin")
		f.replace(f.old, f.next, replace.Incomplete, "--finish")

		t.Log("The old cluster replaces its Pods.")
		f.patch(f.old.API, &appsv1.Deployment{Namespace: v1.NamespaceDefault, Name: "admin"},
			`{"spec":{"template":{"metadata":{"annotations":{"version":"2"}}}}}`)
		f.waitForPods(f.old, "admin")

		t.Log("No timeout switches the Service. The longest wait for a node port is 30 seconds.")
		for range 35 {
			kubetest.Must(t, f.checkServedBy(t.Context(), f.old, "admin"))
			time.Sleep(time.Second)
		}
	})

	t.Log("A stricter restriction applies at once.")
	f.patch(f.next.API, &v1.Service{Namespace: v1.NamespaceDefault, Name: "admin"}, `{"spec":{"loadBalancerSourceRanges":["192.0.2.0/24"]}}`)
	f.waitForStatus()
	poll.Eventually(t, waitTimeout, "the proxies to refuse the client", func(ctx context.Context) error {
		for _, route := range f.routes["admin"] {
			if response, err := route.Request(ctx, "/"); err == nil {
				return fmt.Errorf("got a response from %v", response.Identity)
			}
		}
		return nil
	})
}

func TestReplaceMovesServiceWithoutPodsInEitherCluster(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(0)
	f.scale(f.old, "admin", 0)
	poll.Eventually(t, waitTimeout, "a dry run to pass", func(context.Context) error { return f.replaceCommand(f.old, f.next, "--dry-run").Run() })

	f.replace(f.old, f.next, replace.Moved)
	f.scale(f.next, "admin", 1)
	f.waitUntilServedBy(f.next, "admin")
}

func TestReplaceRefusesUnreachableNodes(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(1)
	f.addUnreachableNode()

	result := f.replace(f.old, f.next, replace.Refused)
	expectText(t, result.Blockers, "of unreachable in the new cluster")
	if got, want := f.readTenant().Spec.TargetCIDRs, []string{f.old.nodeRange()}; !slices.Equal(got, want) {
		t.Errorf("got the target CIDRs %v, want %v", got, want)
	}
	f.expectAllServedBy(f.old)
}

func TestForcedMoveNeedsOneReachableNode(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(1)
	for _, n := range f.next.Nodes() {
		f.patch(f.next.API, &v1.Node{Name: n.Name}, fmt.Sprintf(`{"metadata":{"labels":{%q:""}}}`, v1.LabelNodeExcludeBalancers))
	}
	expectText(t, f.replace(f.old, f.next, replace.Refused, "--dry-run").Blockers, "No Node of the new cluster can be a target")

	f.addUnreachableNode()
	expectText(t, f.replace(f.old, f.next, replace.Refused, "--force").Conflicts, "of unreachable in the new cluster")
	f.expectAllServedBy(f.old)
}

// TestDeletedServiceStaysWithClusterThatServesIt deletes a Service in the cluster that does not get its traffic.
func TestDeletedServiceStaysWithClusterThatServesIt(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(0)
	f.replace(f.old, f.next, replace.Incomplete, "--force")
	result := f.replace(f.old, f.next, replace.Incomplete, "--dry-run")
	expectText(t, result.Objects[0].Blockers, "no ready endpoint")
	explained := f.run(f.Command(t.Context(), "explain", "service", "admin", "--tenant", f.tenant, "--connect=false"))
	expectText(t, []string{explained}, "previous cluster still gets the traffic")

	admin := &v1.Service{Namespace: v1.NamespaceDefault, Name: "admin"}
	shop := &v1.Service{Namespace: v1.NamespaceDefault, Name: "shop"}
	f.expectNoFailures(0, func() {
		kubetest.Must(t, f.next.API.Delete(t.Context(), admin))
		f.waitUntilGone(f.next.API, admin)
		f.waitForStatus("Service default/admin")

		t.Log("The Tenant goes back to a cluster in which a Service is terminating.")
		kubetest.Must(t, f.old.API.Delete(t.Context(), shop))
		f.replace(f.next, f.old, replace.Incomplete, "--force")
		f.waitUntilGone(f.old.API, shop)
		f.waitForStatus("Service default/shop")
	})
	kubetest.Must(t, errors.Join(f.checkServedBy(t.Context(), f.old, "admin"), f.checkServedBy(t.Context(), f.next, "shop")))
}

// TestFinishLeavesHelmReleaseUninstallable makes the old agent look like one that Helm has installed.
func TestFinishLeavesHelmReleaseUninstallable(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(1)
	f.replace(f.old, f.next, replace.Moved)

	account := &v1.ServiceAccount{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-agent"}
	for _, o := range []client.Object{account, &appsv1.Deployment{Namespace: account.Namespace, Name: account.Name}} {
		f.patch(f.old.API, o, `{"metadata":{"annotations":{"meta.helm.sh/release-name":"agent","meta.helm.sh/release-namespace":"fairlead"}}}`)
	}
	f.setDrainTimeout("1s")
	for range 2 {
		expectText(t, f.replace(f.old, f.next, replace.Finished, "--finish").NextSteps, "helm uninstall agent")
		kubetest.Must(t, f.old.API.Get(t.Context(), client.ObjectKeyFromObject(account), account))
	}
}

func TestReplaceDeadCluster(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(1)
	f.deploy(f.old, "forgotten", 30103, 1)
	_, err := f.WaitForService(t.Context(), f.old.Tenant, "forgotten")
	kubetest.Must(t, err)
	forgotten, err := f.LoadBalancerFor(t.Context(), f.old.Tenant, "forgotten")
	kubetest.Must(t, err)
	kubetest.Must(t, f.old.Stop(t.Context()))

	result := f.replace(f.old, f.next, replace.Refused)
	expectText(t, result.Notes, "The old cluster cannot be reached")
	expectText(t, result.Notes, "were not compared")

	f.replace(f.old, f.next, replace.Incomplete, "--force")
	f.waitUntilServedBy(f.next, "shop")
	f.waitUntilServedBy(f.next, "admin")
	f.waitForStatus("Service default/forgotten")

	f.setDrainTimeout("1s")
	f.replace(nil, f.next, replace.Finished, "--finish", "--force")
	f.waitUntilGone(f.Hub.API, forgotten)
	f.waitForStatus()
}

// TestRestoredHubNeverMisroutes restores the hub from a backup that was taken halfway through a move.
func TestRestoredHubNeverMisroutes(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(0)
	f.replace(f.old, f.next, replace.Incomplete, "--force")
	saved, err := f.Hub.SaveSnapshot()
	kubetest.Must(t, err)

	f.expectNoFailures(4, func() {
		f.scale(f.next, "admin", 1)
		f.waitUntilServedBy(f.next, "admin")

		kubetest.Must(t, f.Hub.Restore(t.Context(), saved, 1000))
		f.waitForStatus()
		f.replace(f.old, f.next, replace.Moved)
		f.expectAllServedBy(f.next)
	})
}

func TestReplaceAutomaticallyJoinedTenant(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.run(f.Command(t.Context(), "leave", f.tenant, "--tenant-kubeconfig="+f.old.Kubeconfig()))
	clusters := f.startAutomaticJoins()

	// The manager would create this Tenant, but grants no loopback addresses by itself.
	f.tenant = "default-blue"
	joined := &v1alpha1.Tenant{Name: f.tenant, Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Cluster/default/blue"}}
	joined.Spec.TargetCIDRs = []string{f.old.nodeRange()}
	kubetest.Must(t, f.Hub.API.Create(t.Context(), joined))
	f.patch(f.Hub.API, clusters[f.old], `{"metadata":{"labels":{"fairlead.dev/join":"true"}}}`)
	f.serveShopAndAdmin(1)

	f.expectNoFailures(0, func() {
		f.replace(f.old, f.next, replace.Moved)
		f.setDrainTimeout("1s")
		f.replace(f.old, f.next, replace.Finished, "--finish")

		t.Log("A restarted manager installs the agent of each Cluster again.")
		agent := &appsv1.Deployment{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-agent"}
		f.patch(f.Hub.API, &appsv1.Deployment{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-manager"},
			`{"spec":{"template":{"spec":{"containers":[{"name":"manager","image":"fairlead:next"}]}}}}`)
		kubetest.Must(t, f.Manager.Restart(t.Context()))
		kubetest.Wait(t, f.next.API, agent, "the upgrade", func(d *appsv1.Deployment) error {
			if image := d.Spec.Template.Spec.Containers[0].Image; image != "fairlead:next" {
				return fmt.Errorf("got the image %s", image)
			}
			return nil
		})
		if err := f.old.API.Get(t.Context(), client.ObjectKeyFromObject(agent), agent); !apierrors.IsNotFound(err) {
			t.Errorf("reading the old cluster's agent: got the error %v, want NotFound", err)
		}

		kubetest.Must(t, f.Hub.API.Delete(t.Context(), clusters[f.old]))
	})

	tenants := &v1alpha1.TenantList{}
	kubetest.Must(t, f.Hub.API.List(t.Context(), tenants))
	if len(tenants.Items) != 1 || tenants.Items[0].Name != f.tenant || tenants.Items[0].DeletionTimestamp != nil {
		t.Fatalf("got the Tenants %+v, want only %s", tenants.Items, f.tenant)
	}

	t.Log("The Tenant is deleted with the new Cluster.")
	kubetest.Must(t, f.Hub.API.Delete(t.Context(), clusters[f.next]))
	f.waitUntilGone(f.Hub.API, &v1alpha1.Tenant{Name: f.tenant})
}

// startAutomaticJoins restarts the manager with automatic joins, and returns a Cluster object for each cluster. They
// have no join label yet. Cluster API's controllers do not run.
func (f *fixture) startAutomaticJoins() map[*cluster]client.Object {
	t, hub := f.t, &kubetest.Cluster{ControlPlane: f.Hub.ControlPlane, API: f.Hub.API}
	hub.InstallClusterAPIKinds(t, "Cluster")
	hub.Install(t, rbac.InstallClusterAPI, rbac.InstallAutoJoin)
	hub.GrantKubeconfigAccess(t)
	hub.Create(t, kubetest.Parse(t, `{apiVersion: apps/v1, kind: Deployment,
		metadata: {name: fairlead-manager, namespace: fairlead-system}, spec: {replicas: 0, selector: {matchLabels: {a: b}},
		template: {metadata: {labels: {a: b}}, spec: {containers: [{name: manager, image: "fairlead:test"}]}}}}`))

	objects := map[*cluster]client.Object{}
	for c, name := range map[*cluster]string{f.old: "blue", f.next: "green"} {
		kubeconfig, err := os.ReadFile(c.Kubeconfig())
		kubetest.Must(t, err)
		server := c.APIServerAddress()
		objects[c] = kubetest.Parse(t, fmt.Sprintf(`{apiVersion: cluster.x-k8s.io/v1beta2, kind: Cluster,
			metadata: {name: %s, namespace: default, finalizers: [cluster.cluster.x-k8s.io]},
			spec: {controlPlaneEndpoint: {host: %s, port: %d}}}`, name, server.Addr(), server.Port()))
		hub.Create(t, objects[c], &v1.Secret{Namespace: v1.NamespaceDefault, Name: name + "-kubeconfig", Data: map[string][]byte{"value": kubeconfig}})
	}

	kubetest.Must(t, f.RestartManagerWith(t.Context(), "--auto-join-server="+f.Hub.RESTConfig().Host, "--auto-join-namespaces=default",
		"--auto-join-networks="+f.old.nodeRange()+","+f.next.nodeRange(), "--allow-local-control-planes"))
	return objects
}
