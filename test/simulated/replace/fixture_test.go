//go:build e2e || long

package replace

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/status"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	waitTimeout = time.Minute
	// shopPort and adminPort are the node ports in the old cluster. The new cluster has them the other way around.
	shopPort  = 30101
	adminPort = 30102
)

// fixture has a Tenant that is bound to the cluster old, and a cluster next without an agent.
type fixture struct {
	*fleet.Fleet
	t         *testing.T
	tenant    string
	old, next *cluster
	// routes holds the routes to each Service and Ingress, by the name of its application.
	routes map[string][]traffic.Route
}

type cluster struct {
	*fleet.Tenant
	agent *fleet.InstalledAgent
}

func newFixture(t *testing.T, o fleet.Options) *fixture {
	o.Binary, o.Tenants = kubetest.Build(t, "cmd/fairlead"), 2
	f := &fixture{Fleet: kubetest.StartFleet(t, o), t: t, routes: map[string][]traffic.Route{}}
	agents, err := f.UseInstalledAgents(t.Context())
	kubetest.Must(t, err)

	f.tenant = f.Tenants[0].Name()
	f.old, f.next = &cluster{f.Tenants[0], agents[0]}, &cluster{f.Tenants[1], agents[1]}
	f.run(f.InstallCommand(t.Context(), "join", f.tenant, "--tenant-kubeconfig="+f.old.Kubeconfig(), fmt.Sprint("--ingress=", o.Ingress)))
	return f
}

// run runs a command that must succeed, and returns its output.
func (f *fixture) run(command *exec.Cmd) string {
	f.t.Helper()
	out, err := command.CombinedOutput()
	if err != nil {
		f.t.Fatalf("%s: %v\n%s", strings.Join(command.Args[1:], " "), err, out)
	}
	return string(out)
}

// deploy creates an application and its Service, which has the given node port.
func (f *fixture) deploy(c *cluster, app string, nodePort, replicas int) {
	f.t.Helper()
	deployment := kubetest.Parse(f.t, fmt.Sprintf(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s, namespace: default},
		spec: {replicas: %[2]d, selector: {matchLabels: {app: %[1]s}}, template: {metadata: {labels: {app: %[1]s}},
		spec: {containers: [{name: echo, image: echo, ports: [{containerPort: 8080}]}]}}}}`, app, replicas))
	service := kubetest.Parse(f.t, fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %[1]s, namespace: default},
		spec: {type: LoadBalancer, selector: {app: %[1]s}, ports: [{port: %[2]d, targetPort: 8080, nodePort: %[3]d}]}}`,
		app, f.Network.Port(fleet.WebPort), nodePort))
	kubetest.Must(f.t, c.Apply(f.t.Context(), deployment, service))
	f.waitForPods(c, app)
}

// waitForPods waits until an application's Pods are ready, and its Service has an endpoint if there are any.
func (f *fixture) waitForPods(c *cluster, app string) {
	f.t.Helper()
	deployment := &appsv1.Deployment{Namespace: v1.NamespaceDefault, Name: app}
	kubetest.Wait(f.t, c.API, deployment, "its Pods", func(d *appsv1.Deployment) error {
		s := d.Status
		if s.ObservedGeneration < d.Generation || s.UpdatedReplicas != s.Replicas || s.ReadyReplicas != *d.Spec.Replicas {
			return fmt.Errorf("got the status %+v", s)
		}
		return nil
	})

	isReady := func(e discoveryv1.Endpoint) bool { return ptr.Deref(e.Conditions.Ready, true) }
	hasReady := func(s discoveryv1.EndpointSlice) bool { return slices.ContainsFunc(s.Endpoints, isReady) }
	poll.Eventually(f.t, waitTimeout, "the endpoints of "+app, func(ctx context.Context) error {
		list := &discoveryv1.EndpointSliceList{}
		if err := c.API.List(ctx, list, client.MatchingLabels{discoveryv1.LabelServiceName: app}); err != nil {
			return err
		}
		if slices.ContainsFunc(list.Items, hasReady) != (deployment.Status.ReadyReplicas > 0) {
			return errors.New("they do not match the Pods yet")
		}
		return nil
	})
}

func (f *fixture) patch(api client.Client, o client.Object, patch string) {
	f.t.Helper()
	kubetest.Must(f.t, api.Patch(f.t.Context(), o, client.RawPatch(types.MergePatchType, []byte(patch))))
}

func (f *fixture) scale(c *cluster, app string, replicas int) {
	f.t.Helper()
	f.patch(c.API, &appsv1.Deployment{Namespace: v1.NamespaceDefault, Name: app}, fmt.Sprintf(`{"spec":{"replicas":%d}}`, replicas))
	f.waitForPods(c, app)
}

// serveShopAndAdmin deploys two applications to both clusters, and waits until the old cluster serves them. admin has
// the given number of Pods in the new cluster.
func (f *fixture) serveShopAndAdmin(adminReplicas int) {
	f.deploy(f.old, "shop", shopPort, 2)
	f.deploy(f.old, "admin", adminPort, 2)
	f.deploy(f.next, "shop", adminPort, 2)
	f.deploy(f.next, "admin", shopPort, adminReplicas)

	for _, app := range []string{"shop", "admin"} {
		s, err := f.WaitForService(f.t.Context(), f.old.Tenant, app)
		kubetest.Must(f.t, err)
		f.routes[app] = f.Routes(netip.MustParseAddr(s.Status.LoadBalancer.Ingress[0].IP), f.Network.Port(fleet.WebPort))
		f.waitUntilServedBy(f.old, app)
	}
}

// checkServedBy sends enough requests to reach each Node through each proxy.
func (f *fixture) checkServedBy(ctx context.Context, c *cluster, name string) error {
	app, _, _ := strings.Cut(name, " ")
	for _, route := range f.routes[name] {
		for range 10 {
			if _, err := c.Request(ctx, route, v1.ProtocolTCP, app); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *fixture) waitUntilServedBy(c *cluster, name string) {
	f.t.Helper()
	poll.Eventually(f.t, waitTimeout, c.Name()+" to serve "+name, func(ctx context.Context) error { return f.checkServedBy(ctx, c, name) })
}

// expectNoFailures sends requests to all applications and holds connections open while action runs. A response may
// come from either cluster, but only from the application's own Pods.
func (f *fixture) expectNoFailures(held int, action func()) {
	f.t.Helper()
	g := traffic.NewGenerator()
	defer g.Stop()
	for name, routes := range f.routes {
		app, _, _ := strings.Cut(name, " ")
		allow := func(pod traffic.Identity, _ time.Time) string {
			if !strings.HasPrefix(pod.Pod, app+"-") {
				return fmt.Sprintf("Pod %s of cluster %s answered for %s", pod.Pod, pod.Cluster, name)
			}
			return ""
		}
		service := traffic.Service{Name: name, Routes: routes, Rate: 50, Allow: allow}
		if name == app { // Only a Service's routes can hold connections.
			service.Held = held
		}
		g.Add(f.t.Context(), service)
	}

	reports, err := g.Measure(f.t.Context(), func(context.Context) error {
		action()
		return nil
	})
	kubetest.Must(f.t, err)
	for _, r := range reports {
		f.t.Log(r.String())
		if problem := r.CheckFailures(); problem != "" {
			f.t.Error(problem)
		}
	}
}

func (f *fixture) readTenant() *v1alpha1.Tenant {
	f.t.Helper()
	t := &v1alpha1.Tenant{}
	kubetest.Must(f.t, f.Hub.API.Get(f.t.Context(), client.ObjectKey{Name: f.tenant}, t))
	return t
}

// nodeRange returns the target range for a cluster's Nodes.
func (c *cluster) nodeRange() string {
	return netip.PrefixFrom(c.Nodes()[0].Address, 24).Masked().String()
}

// waitForStatus waits until "fairlead status" says that the previous cluster serves exactly the named objects.
func (f *fixture) waitForStatus(remaining ...string) {
	f.t.Helper()
	poll.Eventually(f.t, waitTimeout, fmt.Sprint("status to name ", remaining), func(ctx context.Context) error {
		out, runErr := f.Command(ctx, "status", "-o", "json").Output()
		var overview status.Overview
		if err := json.Unmarshal(out, &overview); err != nil {
			return errors.Join(runErr, err)
		}

		var named []string
		for _, p := range overview.Problems {
			if p.Reason == feedback.ReasonServedByPreviousCluster {
				named = append(named, p.Affected...)
			}
		}
		if !slices.Equal(named, remaining) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}
