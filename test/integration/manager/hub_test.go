package manager_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/manager"
	"fairlead.dev/fairlead/internal/manager/controller/proxyplacement"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// waitTimeout allows for a busy machine and for a newly elected manager, which waits up to 30
// seconds to hear from the proxies.
const waitTimeout = 90 * time.Second

// hub is a scenario's handle on an API server with Fairlead's CRDs and roles.
type hub struct {
	*kubetest.Cluster
	t *testing.T
	// log collects the output of the managers.
	log logBuffer
	// name is the name of the scenario and of its class, address pool, Tenant and proxy pool.
	name string
	// proxyLease, if set, is how long a proxy can go without renewing its Lease before the manager
	// considers it unreachable. Set it before starting the manager.
	proxyLease time.Duration
	// proxyPlacement is passed to the manager.
	proxyPlacement proxyplacement.Options
}

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) checkContains(s string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !strings.Contains(l.text.String(), s) {
		return fmt.Errorf("log does not contain %q", s)
	}
	return nil
}

// scenarioHubs is the number of scenarios that run at once. Each needs a hub to itself, because a
// hub has only one manager.
const scenarioHubs = 3

// TestScenarios runs the scenarios on a few shared API servers. Each starts its own manager with the
// production RBAC rules. Scenario names are also used as object names.
func TestScenarios(t *testing.T) {
	t.Parallel()
	scenarios := map[string]func(*hub){
		"allocation":         testAllocation,
		"proxy-membership":   testProxyMembership,
		"rejected-port":      testRejectedPort,
		"unreachable-proxy":  testUnreachableProxy,
		"dead-proxy":         testDeadProxyIsNamed,
		"expired-proxy":      testExpiredProxyStatus,
		"release-policy":     testReleasePolicy,
		"pending-order":      testPendingOrder,
		"host-addresses":     testHostAddressesInPool,
		"foreign-address":    testForeignAddress,
		"nat":                testNAT,
		"range-removal":      testRangeRemoval,
		"quota":              testAddressQuota,
		"in-use":             testDeletionBlocked,
		"protection":         testProtectionFollowsUse,
		"class-defaulting":   testClassDefaulting,
		"orphaned":           testOrphanedAddress,
		"manager-restart":    testManagerRestart,
		"lease-refresh":      testLeaseRefresh,
		"failover":           testLeaderFailover,
		"suspended":          testSuspendedTenant,
		"local-agent":        testLocalAgentRevoked,
		"event-series":       testEventSeries,
		"tenant":             testTenantLifecycle,
		"namespace-conflict": testNamespaceConflict,
		"targets":            testTargetGroupStatus,
		"overlap":            testPoolOverlap,
		"quarantine":         testQuarantine,
		"reservation":        testReservation,
		"foreign-finalizer":  testForeignFinalizer,
		"epochs":             testEpochs,
		"fencing":            testProxyFencing,
		"frozen":             testFrozenPool,
		"foreign-proxy":      testForeignProxy,
		"move":               testMovedAddress,
		"claim-conflict":     testClaimConflict,
		"restoring":          testRestoringPool,
		"burst":              testCreationBurst,
		"rapid-updates":      testRapidUpdates,
		"hub-outage":         testAPIServerOutage,
		"service-backend":    testServiceBackend,
		"service-conflict":   testServiceNameConflict,
		"backend-switch":     testBackendSwitch,
		"service-quota":      testServiceQuota,
		"external-service":   testExternalService,
		"host-ports":         testHostPorts,
		"dual-stack":         testDualStack,
		"sharing":            testAddressSharing,
		"shards":             testShards,
		"route":              testRouteStatus,
		"tunnel":             testTunnelStatus,
		"proxy-pool":         testProxyPoolStatus,
		"dns-zone":           testDNSZoneStatus,
		"multi-cluster":      testMultiClusterAddresses,
	}

	var hubs []*hub
	idle := make(chan *hub, scenarioHubs)
	for range scenarioHubs {
		h := newHub(t)
		hubs = append(hubs, h)
		idle <- h
	}

	var ran atomic.Int64
	var running sync.WaitGroup
	for name, scenario := range scenarios {
		shared := <-idle
		running.Go(func() {
			defer func() { idle <- shared }()
			t.Run(name, func(t *testing.T) {
				ran.Add(1)
				h := &hub{Cluster: shared.Cluster, t: t, name: name}
				defer h.dumpOnFailure()
				scenario(h)
			})
		})
	}
	running.Wait()
	if int(ran.Load()) < len(scenarios) || t.Failed() {
		return
	}

	var all []testkit.Write
	for _, h := range hubs {
		writes, _, err := h.Writes(0)
		kubetest.Must(t, err)
		all = append(all, writes...)
	}
	hubs[0].checkWritesMatchRole(all, "manager", "fairlead-manager")
}

func (h *hub) checkManagerRBAC(clusterRole string) {
	h.t.Helper()
	h.checkRBAC("manager", clusterRole)
}

// checkRBAC checks that the ServiceAccount fairlead-<component> was never denied a write, and used
// every write permission in clusterRole.
func (h *hub) checkRBAC(component, clusterRole string) {
	h.t.Helper()
	all, _, err := h.Writes(0)
	kubetest.Must(h.t, err)
	h.checkWritesMatchRole(all, component, clusterRole)
}

func (h *hub) checkWritesMatchRole(all []testkit.Write, component, clusterRole string) {
	h.t.Helper()
	used := map[string]bool{}
	for _, w := range all {
		if !strings.HasSuffix(w.User, ":fairlead-"+component) {
			continue
		}
		if w.StatusCode == http.StatusForbidden {
			h.t.Errorf("the %s was denied permission to %s %s %s", component, w.Verb, w.Resource, w.Name)
		}
		used[w.Verb+" "+w.Resource] = true
	}
	role := &rbacv1.ClusterRole{}
	kubetest.Must(h.t, h.API.Get(h.t.Context(), client.ObjectKey{Name: clusterRole}, role))
	for _, rule := range role.Rules {
		for _, resource := range rule.Resources {
			for _, verb := range rule.Verbs {
				switch verb {
				case "get", "list", "watch", "bind":
					continue
				}
				what := verb + " " + resource
				if !used[what] && (component == "manager" || what != "patch events") { // The agent patches an Event only if it repeats, so that permission may be unused.
					h.t.Errorf("the %s never used its permission to %s", component, what)
				}
			}
		}
	}
}

func newHub(t *testing.T) *hub {
	t.Helper()
	return &hub{Cluster: kubetest.StartHub(t, testkit.Options{Name: "hub", Audit: true, APIServerFlags: []string{"--enable-admission-plugins=OwnerReferencesPermissionEnforcement"}}), t: t}
}

// startManager runs a manager with its ServiceAccount until the test ends or stop is called.
func (h *hub) startManager(election app.LeaderElection) (stop func()) {
	h.t.Helper()
	cfg := h.ConfigFor(h.t, v1alpha1.SystemNamespace, "fairlead-manager")
	// Keep debug logs for the failure dump, but leave them out of verbose output.
	log := slog.Handler(slog.NewTextHandler(&h.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	if testing.Verbose() {
		log = slog.NewMultiHandler(log, slog.NewTextHandler(os.Stderr, nil))
	}
	return kubetest.Run(h.t, "manager", func(ctx ctx) error {
		return app.RunManagerWith(ctx, cfg, app.ManagerOptions{
			Logger: slog.New(log), LeaderElection: election, AllowLocalControlPlanes: true,
			Intervals:      manager.Intervals{Poll: time.Second, ProxyLease: h.proxyLease},
			ProxyPlacement: h.proxyPlacement,
		})
	})
}

// checkCondition returns an error unless a condition matches want, which is "Type=Status" or
// "Type=Status/Reason".
func checkCondition(conditions []metav1.Condition, want string) error {
	kind, rest, _ := strings.Cut(want, "=")
	status, reason, _ := strings.Cut(rest, "/")
	return kubetest.CheckCondition(conditions, kind, metav1.ConditionStatus(status), reason)
}

// waitFor waits until l has the given conditions for its current generation.
func (h *hub) waitFor(l *clusterv1.LoadBalancer, wants ...string) *clusterv1.LoadBalancer {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, l, strings.Join(wants, ", "), func(l *clusterv1.LoadBalancer) error {
		for _, want := range wants {
			if err := checkCondition(l.Status.Conditions, want); err != nil {
				return err
			}
			if c := meta.FindStatusCondition(l.Status.Conditions, strings.Split(want, "=")[0]); c.ObservedGeneration != l.Generation {
				return fmt.Errorf("condition %s has observedGeneration %d, want %d", c.Type, c.ObservedGeneration, l.Generation)
			}
		}
		return nil
	})
	return l
}

func addressOf(l *clusterv1.LoadBalancer) string {
	if len(l.Status.Addresses) == 0 {
		return ""
	}
	return l.Status.Addresses[0].Value
}

func (h *hub) newClass() *v1alpha1.LoadBalancerClass {
	return kubetest.ProxyClass(h.name, h.name, h.name)
}

func (h *hub) newPool(ranges ...string) *v1alpha1.AddressPool {
	return &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: h.name}, Spec: v1alpha1.AddressPoolSpec{Ranges: ranges, Requestable: true}}
}

// setup creates the scenario's AddressPool, class, Tenant and one TargetGroup.
func (h *hub) setup(ranges ...string) {
	h.t.Helper()
	h.Create(h.t, h.newPool(ranges...), h.newClass())
	h.createTenant()
	h.Create(h.t, h.newTargetGroup("10.0.0.1"))
}

func (h *hub) createTenant(change ...func(*v1alpha1.Tenant)) *v1alpha1.Tenant {
	h.t.Helper()
	tn := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}, Spec: v1alpha1.TenantSpec{ShareTargets: true, TargetCIDRs: []string{"10.0.0.0/8"}}}
	for _, f := range change {
		f(tn)
	}
	h.Create(h.t, tn)
	kubetest.Wait(h.t, h.API, tn, "Ready", func(tn *v1alpha1.Tenant) error { return checkCondition(tn.Status.Conditions, "Ready=True") })
	return tn
}

// newLoadBalancer returns a LoadBalancer like those that an agent creates.
func (h *hub) newLoadBalancer(name string, ports ...int32) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: h.name, Name: name, Finalizers: []string{clusterv1.Finalizer},
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Service/default/" + name},
		},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: h.name,
			Selector:  &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}},
		},
	}
	for _, p := range ports {
		l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Port: p, Protocol: clusterv1.ProtocolTCP, TargetPort: 30000 + p%1000})
	}
	return l
}

func (h *hub) createLoadBalancer(name string, ports ...int32) *clusterv1.LoadBalancer {
	h.t.Helper()
	l := h.newLoadBalancer(name, ports...)
	h.Create(h.t, l)
	return l
}

func (h *hub) newTargetGroup(addresses ...string) *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "nodes-0", Labels: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}}}
	for i, a := range addresses {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: fmt.Sprintf("node-%d", i), UID: fmt.Sprintf("uid-%d", i), Addresses: []string{a}})
	}
	return g
}

// address returns an empty Address named after the address in l's status.
func (h *hub) address(l *clusterv1.LoadBalancer) *v1alpha1.Address {
	h.t.Helper()
	if addressOf(l) == "" {
		h.t.Fatalf("LoadBalancer %s has no address", l.Name)
	}
	return &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: addressOf(l)}}
}

// expire makes the manager release an Address whose LoadBalancer is missing, instead of keeping the
// Address for a day.
//
// It also sets the Tenant's retain-until annotation. Otherwise, after another scenario restores the
// hub, the manager would wait for the Tenant's agent, which is not running.
func (h *hub) expire(a *v1alpha1.Address) {
	h.t.Helper()
	poll.Eventually(h.t, waitTimeout, "Address "+a.Name+" to start releasing", func(ctx context.Context) error {
		for _, o := range []client.Object{&v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, a} {
			if err := h.API.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
				return err
			}
			if o == client.Object(a) && checkReleasing(a) == nil {
				return nil
			}
			was := o.DeepCopyObject().(client.Object)
			annotations := maps.Clone(o.GetAnnotations())
			if annotations == nil {
				annotations = map[string]string{}
			}
			annotations[v1alpha1.AnnotationRetainUntil] = time.Now().UTC().Format(time.RFC3339)
			o.SetAnnotations(annotations)
			if err := h.API.Patch(ctx, o, client.MergeFromWithOptions(was, client.MergeFromWithOptimisticLock{})); err != nil {
				return err
			}
		}
		return checkReleasing(a)
	})
}

func checkReleasing(a *v1alpha1.Address) error {
	if a.Spec.Phase != v1alpha1.AddressReleasing || a.Spec.ReleasingSince == nil {
		return fmt.Errorf("phase %s since %v", a.Spec.Phase, a.Spec.ReleasingSince)
	}
	return nil
}
