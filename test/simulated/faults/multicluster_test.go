//go:build long

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// shiftRequests is the minimum number of requests to each MultiClusterService around a shift.
	shiftRequests = 5000
	// generousTimeout limits a request or a failover. It is long so that a busy machine causes no failure.
	generousTimeout = 15 * time.Second
)

// multiCluster is a fleet with the MultiClusterServices of examples/multi-cluster.yaml: "web" at
// layer 4, and "shop" by hostname.
type multiCluster struct {
	*fixture
	routes map[string][]traffic.Route
}

func TestMultiCluster(t *testing.T) {
	w := &multiCluster{newFixture(t, fleet.Options{Dataplane: "nftables", Namespaces: true, Ingress: true}), map[string][]traffic.Route{}}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"NoConsent", w.noConsent},
		{"TenantCannotAddItself", w.tenantCannotAddItself},
		{"Shift", w.shift},
		{"WithdrawnConsent", w.withdrawnConsent},
		{"ClusterLostWithoutHub", w.clusterLost},
		{"Deletion", w.deletion},
	} {
		if !t.Run(step.name, step.run) {
			t.FailNow()
		}
	}
}

func (w *multiCluster) noConsent(t *testing.T) {
	// As in the guide, the example's TLS host also answers over plain HTTP.
	const allowHTTP = `{"metadata": {"annotations": {"nginx.ingress.kubernetes.io/ssl-redirect": "false"}}}`
	for _, tenant := range w.Tenants {
		_, err := w.ServeIngress(t.Context(), tenant)
		kubetest.Must(t, err)

		shop := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: v1.NamespaceDefault, Name: "shop"}}
		kubetest.Must(t, tenant.API.Patch(t.Context(), shop, client.RawPatch(types.MergePatchType, []byte(allowHTTP))))
	}
	kubetest.Must(t, w.ApplyExample(t.Context(), w.Hub, "multi-cluster.yaml"))
	for name, s := range w.waitFor(t, v1alpha1.ReasonNoConsent, "0/2") {
		w.routes[name] = w.Routes(netip.MustParseAddr(s.Status.Addresses[0]), fleet.WebPort)
	}
	w.expectClusters(t, failed)
}

func (w *multiCluster) tenantCannotAddItself(t *testing.T) {
	w.setMembers(t, `weight: 1`)
	for _, tenant := range w.Tenants {
		w.consent(t, tenant, `"web, shop"`)
	}
	all := w.waitFor(t, clusterv1.ReasonReady, "1/1")
	config, err := clientcmd.BuildConfigFromFlags("", filepath.Join(w.Dir, "hub-prod-us-fairlead-agent.kubeconfig"))
	kubetest.Must(t, err)
	agent, err := client.New(config, client.Options{Scheme: w.Hub.API.Scheme()})
	kubetest.Must(t, err)
	groups := &v1alpha1.TargetGroupList{}
	kubetest.Must(t, w.Hub.API.List(t.Context(), groups, client.InNamespace(v1alpha1.SystemNamespace)))
	forged := metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "forged", Labels: groups.Items[0].Labels}
	for _, err := range []error{agent.Update(t.Context(), all["web"]), agent.Create(t.Context(), &v1alpha1.TargetGroup{ObjectMeta: forged})} {
		if !apierrors.IsForbidden(err) {
			t.Errorf("the agent's write returned %v, want Forbidden", err)
		}
	}
	w.expectClusters(t, "prod-eu")
}

func (w *multiCluster) shift(t *testing.T) {
	w.setMembers(t, `weight: 1`, `weight: 0`)
	w.waitFor(t, clusterv1.ReasonReady, "2/2")
	w.expectClusters(t, "prod-eu")
	all, stop := w.load(t)
	waitForRequests := func(n int64) {
		for name, c := range all {
			poll.True(t, 2*waitTimeout, fmt.Sprintf("%d requests to %s", n, name), func() bool { return c.sent.Load() >= n })
		}
	}
	waitForRequests(shiftRequests / 4)
	w.setMembers(t, `weight: 1`, `weight: 1`)
	w.expectClusters(t, "prod-eu", "prod-us")
	w.setMembers(t, `weight: 0`, `weight: 1`)
	w.expectClusters(t, "prod-us")
	waitForRequests(shiftRequests)
	stop()
	for name, c := range all {
		t.Logf("%s: %d of %d requests failed", name, c.failed.Load(), c.sent.Load())
		if err := c.lastError.Load(); err != nil {
			t.Errorf("%s: %v", name, *err)
		}
	}
}

// withdrawnConsent is also the control for shift: the same load fails if the only member with a
// weight leaves.
func (w *multiCluster) withdrawnConsent(t *testing.T) {
	all, stop := w.load(t)
	defer stop()
	w.consent(t, w.Tenants[1], "null")
	for name, c := range all {
		poll.True(t, waitTimeout, "requests to "+name+" to fail", func() bool { return c.failed.Load() > 0 })
	}
	stop()
	w.waitFor(t, v1alpha1.ReasonNoConsent, "1/2")
	w.expectClusters(t, failed)
}

// clusterLost drops all packets to the active cluster, which is slower to detect than closed ports.
func (w *multiCluster) clusterLost(t *testing.T) {
	w.consent(t, w.Tenants[1], `"web,shop"`)
	w.setMembers(t, `priority: 1`, `priority: 2`)
	w.waitFor(t, clusterv1.ReasonReady, "2/2")
	w.expectClusters(t, "prod-eu")
	kubetest.Must(t, w.Hub.StopAPIServer(t.Context()))
	nodes, network := nodesOf(t, w.Tenants[0]), netip.PrefixFrom(w.Tenants[0].Nodes()[0].Address, 24).Masked()
	kubetest.Must(t, nodes.nft(fmt.Sprintf("table ip lost { chain input { type filter hook input priority 0; ip daddr %s drop; }; }", network)))
	lost := time.Now()
	var all sync.WaitGroup
	for name, routes := range w.routes {
		for _, route := range routes {
			all.Go(func() {
				ok := firstSuccess(t.Context(), route)
				t.Logf("%s through %s: answered again after %s; the goal is 3s", name, route.Name, time.Since(lost).Round(10*time.Millisecond))
				if !ok {
					t.Errorf("%s through %s did not fail over", name, route.Name)
				}
			})
		}
	}
	all.Wait()
	w.expectClusters(t, "prod-us")
	kubetest.Must(t, nodes.nft("delete table ip lost"))
	w.expectClusters(t, "prod-eu")
}

func (w *multiCluster) deletion(t *testing.T) {
	kubetest.Must(t, w.Hub.StartAPIServer(t.Context()))
	kubetest.Must(t, w.Hub.API.DeleteAllOf(t.Context(), &v1alpha1.MultiClusterService{}))
	for _, list := range []client.ObjectList{&clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}, &v1alpha1.TargetGroupList{}} {
		poll.Eventually(t, 2*waitTimeout, "the generated objects to be deleted", func(ctx context.Context) error {
			if err := w.Hub.API.List(ctx, list, client.HasLabels{v1alpha1.LabelMultiClusterService}); err != nil || meta.LenList(list) == 0 {
				return err
			}
			return fmt.Errorf("%T has %d items", list, meta.LenList(list))
		})
	}
}

// setMembers makes the first tenants members of both MultiClusterServices, with the given settings.
func (w *multiCluster) setMembers(t *testing.T, settings ...string) {
	t.Helper()
	for name, kind := range map[string]string{"web": "Service", "shop": "Ingress"} {
		text := fmt.Sprintf("apiVersion: fairlead.dev/v1alpha1\nkind: MultiClusterService\nmetadata: {name: %s}\nspec:\n  members:\n", name)
		for i, s := range settings {
			text += fmt.Sprintf("  - {tenant: %s, kind: %s, namespace: default, name: %s, %s}\n", w.Tenants[i].Name(), kind, name, s)
		}
		kubetest.Must(t, w.Hub.API.Patch(t.Context(), kubetest.Parse(t, text), client.Merge))
	}
}

// consent sets the annotation on a tenant's Service and Ingress to a JSON value.
func (w *multiCluster) consent(t *testing.T, tenant *fleet.Tenant, value string) {
	t.Helper()
	patch := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"metadata": {"annotations": {%q: %s}}}`, v1alpha1.AnnotationMultiCluster, value))
	for name, o := range map[string]client.Object{"web": &v1.Service{}, "shop": &networkingv1.Ingress{}} {
		o.SetNamespace(v1.NamespaceDefault)
		o.SetName(name)
		kubetest.Must(t, tenant.API.Patch(t.Context(), o, patch))
	}
}

// waitFor waits until both MultiClusterServices have the given Ready reason and healthy members.
func (w *multiCluster) waitFor(t *testing.T, reason, members string) map[string]*v1alpha1.MultiClusterService {
	t.Helper()
	all := map[string]*v1alpha1.MultiClusterService{}
	for _, name := range []string{"web", "shop"} {
		poll.Eventually(t, waitTimeout, fmt.Sprintf("%s to have reason %s and %s members", name, reason, members), func(ctx context.Context) error {
			s := &v1alpha1.MultiClusterService{}
			if err := w.Hub.API.Get(ctx, client.ObjectKey{Name: name}, s); err != nil {
				return err
			}
			if c := meta.FindStatusCondition(s.Status.Conditions, v1alpha1.ConditionReady); c == nil || c.ObservedGeneration != s.Generation || c.Reason != reason || s.Status.MemberSummary != members {
				return fmt.Errorf("got %+v", s.Status)
			}
			all[name] = s
			return nil
		})
	}
	return all
}

// failed stands for a request that no cluster answered.
const failed = "failed"

// expectClusters waits until exactly the given clusters answer 30 requests on each route.
func (w *multiCluster) expectClusters(t *testing.T, want ...string) {
	t.Helper()
	for name, routes := range w.routes {
		for _, route := range routes {
			poll.Eventually(t, waitTimeout, fmt.Sprintf("%v to answer %s through %s", want, name, route.Name), func(ctx context.Context) error {
				got := map[string]error{}
				for range 30 {
					cluster, err := askCluster(ctx, route)
					got[cluster] = err
				}
				if !slices.Equal(slices.Sorted(maps.Keys(got)), want) {
					return fmt.Errorf("got %v", got)
				}
				return nil
			})
		}
	}
}

// askCluster sends a request on a new connection, and returns the cluster that answered.
func askCluster(ctx context.Context, route traffic.Route) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+route.Address.String(), nil)
	if err != nil {
		return failed, err
	}
	request.Host = "shop.lb.example.com"
	response, err := (&http.Client{Timeout: generousTimeout, Transport: &http.Transport{DisableKeepAlives: true, DialContext: route.Dial}}).Do(request)
	if err != nil {
		return failed, err
	}
	defer response.Body.Close()
	var answer traffic.Response
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
		return failed, fmt.Errorf("status %s: %w", response.Status, err)
	}
	return answer.Cluster, nil
}

// firstSuccess starts a request every pollInterval until one succeeds.
func firstSuccess(ctx context.Context, route traffic.Route) bool {
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithTimeout(ctx, generousTimeout)
	defer cancel()
	var ok atomic.Bool
	return poll.Until(ctx, pollInterval, "a response", func(context.Context) error {
		if ok.Load() {
			return nil
		}
		requests.Go(func() {
			if _, err := askCluster(ctx, route); err == nil {
				ok.Store(true)
			}
		})
		return errors.New("no response yet")
	}) == nil
}

type requestCounts struct {
	sent, failed atomic.Int64
	lastError    atomic.Pointer[error]
}

// load sends requests to each MultiClusterService until stop is called. Unlike traffic.Generator, it
// waits for responses, so it slows down instead of overloading a busy machine.
func (w *multiCluster) load(t *testing.T) (all map[string]*requestCounts, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	all = map[string]*requestCounts{}
	for name, routes := range w.routes {
		c := &requestCounts{}
		all[name] = c
		for _, route := range slices.Repeat(routes, 2) {
			clients.Go(func() {
				for ; ctx.Err() == nil; c.sent.Add(1) {
					if _, err := askCluster(t.Context(), route); err != nil {
						c.failed.Add(1)
						c.lastError.Store(&err)
					}
				}
			})
		}
	}
	return all, func() {
		cancel()
		clients.Wait()
	}
}
