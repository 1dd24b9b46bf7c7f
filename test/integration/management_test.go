package integration_test

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// managementFixture is a management cluster whose LoadBalancers are served by a remote hub.
type managed struct {
	*fleetOf
	// remote is the hub. Its name is that of the management cluster's Tenant.
	elsewhere *hub
}

// TestManagementCluster tests the Machine lifecycle in a management cluster that is separate from
// the hub.
func TestManagementCluster(t *testing.T) {
	t.Parallel()
	elsewhere := newHub(t)
	elsewhere.name = "mgmt"
	elsewhere.manager(app.LeaderElection{})
	here := newManagementCluster(t)
	elsewhere.Create(elsewhere.t, elsewhere.newPool("192.0.2.0/29"), elsewhere.newClass())
	elsewhere.tenant()
	here.Create(here.t, kubetest.Namespace(here.name))
	c := here.newCluster("prod", nil)
	c.SetAnnotations(map[string]string{lifecycle.NameAnnotation: "api"})
	m := &managed{elsewhere: elsewhere, fleetOf: &fleetOf{hub: here, proxy: elsewhere.proxy("edge"), lb: &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: here.name, Name: "api"},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: elsewhere.name, ClusterName: "prod", Ports: []clusterv1.Port{{Port: 6443, TargetPort: 6443, Protocol: clusterv1.ProtocolTCP}},
		},
	}}}
	m.proxy.beat()
	here.Create(here.t, c, m.lb)
	stop := m.rollout(m.untended())
	m.published()
	m.unwritten()
	m.noted()
	m.hostedHere()
	m.managerBeside()
	m.hubAway()
	m.remade()
	m.moved()
	stop = m.missing(stop)
	m.explained()
	m.leaves(stop)
	m.letGo()
	if !t.Failed() {
		here.rightsAreUsedBy("agent", "fairlead-management")
	}
}

// newManagementCluster starts an API server with the Cluster API CRDs and the agent's RBAC rules.
func newManagementCluster(t *testing.T) *hub {
	t.Helper()
	c := kubetest.StartCluster(t, testkit.Options{Name: "management", Audit: true}, crd.Install, rbac.InstallTenant, rbac.InstallManagement)
	c.InstallClusterAPIKinds(t, "Cluster", "Machine")
	return &hub{Cluster: c, t: t, name: "clusters"}
}

// startAgent runs an agent with leader election until the test ends or stop is called.
func (m *managed) agent() (stop func()) {
	m.t.Helper()
	var to io.Writer = &m.log
	if testing.Verbose() {
		to = io.MultiWriter(to, os.Stderr)
	}
	o := app.AgentOptions{
		PollInterval: time.Second,
		HubNamespace: m.elsewhere.name, Tenant: m.elsewhere.name, Management: true, LeaderElection: app.DefaultLeaderElection(),
		Logger: slog.New(slog.NewTextHandler(to, &slog.HandlerOptions{Level: slog.LevelInfo})).With("part", "agent"),
	}
	here, hub := m.ConfigFor(m.t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount), m.elsewhere.ConfigFor(m.elsewhere.t, m.elsewhere.name, v1alpha1.AgentServiceAccount)
	return kubetest.Run(m.t, "agent", func(ctx ctx) error { return app.RunAgentWith(ctx, here, hub, o) })
}

// listHubObjects returns the LoadBalancers and Machine TargetGroups that the agent created in the
// hub.
func (m *managed) inHub(ctx ctx) ([]clusterv1.LoadBalancer, []v1alpha1.TargetGroup, error) {
	balancers, groups := &clusterv1.LoadBalancerList{}, &v1alpha1.TargetGroupList{}
	err := errors.Join(
		m.elsewhere.API.List(ctx, balancers, client.InNamespace(m.elsewhere.name)),
		m.elsewhere.API.List(ctx, groups, client.InNamespace(m.elsewhere.name), client.MatchingLabels{v1alpha1.LabelGeneratedFrom: "Machine"}))
	return balancers.Items, groups.Items, err
}

// testRollout checks that a replaced Machine keeps its hook until the proxy has drained it, even
// across an agent failover.
func (m *managed) rollout(stop func()) (next func()) {
	old := m.machine("a1", "prod")
	m.machine("a2", "prod")
	m.states("a1=active", "a2=active")
	m.says("Programmed=True", "Ready=True", "Mirrored=True", clusterv1.ConditionTargetsSynced+"=True/AsExpected")
	if addressOf(m.lb) == "" || m.lb.Status.Members != "2/2" {
		m.t.Errorf("%+v", m.lb.Status)
	}
	if has, err := m.hooked(m.t.Context(), old); err != nil || !has {
		m.t.Errorf("Machine %s has no hook: %v, %v", old.GetName(), old.GetAnnotations(), err)
	}
	m.proxy.busy = map[string]int64{"a1": 2}
	m.Delete(m.t, old)
	m.held(old)
	next = m.agent()
	stop()
	m.machine("a3", "prod")
	m.states("a1=removing", "a2=active", "a3=active")
	m.held(old)
	m.proxy.busy = nil
	m.unhooks(old)
	m.collect(old)
	m.states("a2=active", "a3=active")
	m.until("target a1 to be removed from the hub", func(ctx ctx) error {
		_, groups, err := m.inHub(ctx)
		if err != nil || len(groups) != 1 || slices.ContainsFunc(groups[0].Spec.Targets, func(t v1alpha1.Target) bool { return t.Name == "a1" }) {
			return errors.Join(err, fmt.Errorf("unexpected objects in the hub: %+v", groups))
		}
		return nil
	})
	return next
}

// testHubAnnotation checks that the agent corrects the annotation that records which hub serves a
// LoadBalancer.
func (m *managed) noted() {
	system := &corev1.Namespace{}
	kubetest.Must(m.t, m.elsewhere.API.Get(m.t.Context(), client.ObjectKey{Name: metav1.NamespaceSystem}, system))
	note := func(uid string) {
		m.change(m.lb, func(o client.Object) { o.SetAnnotations(map[string]string{clusterv1.HubAnnotation: uid}) })
	}
	note("another")
	m.until("the hub annotation to be corrected", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(m.lb), m.lb); err != nil || m.lb.Annotations[clusterv1.HubAnnotation] != string(system.UID) {
			return errors.Join(err, fmt.Errorf("%v", m.lb.Annotations))
		}
		return nil
	})
}

// testHubOutage checks that no target counts as drained while the hub is down. A hook is removed
// only when maxWait expires or the hub returns and confirms the drain.
func (m *managed) hubAway() {
	now := m.t.Context()
	web := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: "web"}, Spec: clusterv1.LoadBalancerSpec{
		ClassName: m.elsewhere.name, ClusterName: "prod", Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"pool": "web"}},
		Ports:        []clusterv1.Port{{Port: 443, TargetPort: 443, Protocol: clusterv1.ProtocolTCP}},
		MachineHooks: &clusterv1.MachineHooks{MaxWait: &metav1.Duration{}, OnMaxWait: clusterv1.OnMaxWaitRelease},
	}}
	worker := m.newMachine("w1", "prod")
	worker.SetLabels(map[string]string{lifecycle.ClusterNameLabel: "prod", "pool": "web"})
	m.Create(m.t, web, worker)
	m.addressed(worker)
	m.until("Machine w1 to be active", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(web), web); err != nil || !slices.Equal(web.Status.ActiveTargets, []string{"w1"}) {
			return errors.Join(err, fmt.Errorf("%+v", web.Status))
		}
		return nil
	})
	waiting, front := m.served()
	kubetest.Must(m.t, m.elsewhere.StopAPIServer(now))
	leaves := &unstructured.Unstructured{}
	leaves.SetGroupVersionKind(m.newMachine("a2", "prod").GroupVersionKind())
	leaves.SetNamespace(m.name)
	leaves.SetName("a2")
	m.Delete(m.t, leaves)
	here := func(what string, check func(ctx) error) { poll.Eventually(m.t, soon, what, check) }
	m.unsure(waiting, front)
	late := m.asks()
	here("Machine a2 to wait for the hub", func(ctx ctx) error { return m.has(ctx, "a2=removing", "a3=active") })
	if has, err := m.hooked(now, leaves); err != nil || !has {
		m.t.Errorf("Machine a2 has no hook: %v, %v", leaves.GetAnnotations(), err)
	}
	here("the LoadBalancer to report HubUnreachable", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(m.lb), m.lb); err != nil {
			return err
		}
		return errors.Join(condition(m.lb.Status.Conditions, "Mirrored=False/HubUnreachable"), condition(m.lb.Status.Conditions, "Programmed=True"))
	})
	if served, rungs, text := m.explains(false); served || !strings.HasPrefix(rungs, "mirrored=broken accepted=ok address=ok programmed=ok") {
		m.t.Errorf("served %v, %s:\n%s", served, rungs, text)
	}
	m.Delete(m.t, worker)
	held := func(ctx ctx) (bool, error) {
		err := m.API.Get(ctx, client.ObjectKeyFromObject(worker), worker)
		return lifecycle.Hooked(worker.GetAnnotations(), web.Name), err
	}
	here("the hook of Machine w1 to be removed", func(ctx ctx) error {
		if has, err := held(ctx); err != nil || has {
			return errors.Join(err, fmt.Errorf("%v", worker.GetAnnotations()))
		}
		return nil
	})
	m.collect(worker)
	kubetest.Must(m.t, m.elsewhere.StartAPIServer(now))
	m.unhooks(leaves)
	m.collect(leaves)
	m.answered(late)
	m.vouched(waiting, front)
	m.states("a3=active")
	m.says("Programmed=True", "Mirrored=True")
	m.Delete(m.t, web)
	m.until("LoadBalancer web to be gone", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(web), web); client.IgnoreNotFound(err) != nil || err == nil {
			return errors.Join(err, errors.New("the object still exists"))
		}
		return nil
	})
}

// testUnobservedDeletion checks that a LoadBalancer deleted while no agent runs is retained in the
// hub and gets the same address when recreated.
func (m *managed) missing(stop func()) (next func()) {
	stop()
	address := addressOf(m.lb)
	again := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: m.lb.Namespace, Name: m.lb.Name}, Spec: m.lb.Spec}
	m.change(m.lb, func(o client.Object) { o.SetFinalizers(nil) })
	m.Delete(m.t, m.lb)
	next = m.agent()
	m.until("the hub's LoadBalancer to be retained", func(ctx ctx) error {
		balancers, _, err := m.inHub(ctx)
		if err != nil || len(balancers) != 1 || balancers[0].Annotations[v1alpha1.AnnotationHeldUntil] == "" || balancers[0].DeletionTimestamp != nil {
			return errors.Join(err, fmt.Errorf("unexpected objects in the hub: %+v", balancers))
		}
		return nil
	})
	m.lb = again
	m.Create(m.t, m.lb)
	m.states("a3=active")
	m.says("Programmed=True", "Mirrored=True")
	balancers, _, err := m.inHub(m.t.Context())
	if err != nil || len(balancers) != 1 || balancers[0].Annotations[v1alpha1.AnnotationOriginUID] != string(m.lb.UID) || addressOf(m.lb) != address {
		m.t.Errorf("got address %s, want %s; hub LoadBalancers: %+v (error: %v)", addressOf(m.lb), address, balancers, err)
	}
	return next
}

// testHubObjectRecreated checks that the agent recreates a LoadBalancer that is deleted from the
// hub.
func (m *managed) remade() {
	balancers, _, err := m.inHub(m.t.Context())
	if err != nil || len(balancers) != 1 {
		m.t.Fatalf("%+v, %v", balancers, err)
	}
	was := balancers[0]
	m.elsewhere.Delete(m.elsewhere.t, &was)
	m.until("the LoadBalancer to be recreated in the hub", func(ctx ctx) error {
		balancers, _, err := m.inHub(ctx)
		if err != nil || len(balancers) != 1 || balancers[0].UID == was.UID {
			return errors.Join(err, fmt.Errorf("unexpected objects in the hub: %+v", balancers))
		}
		return nil
	})
	m.says("Programmed=True", "Mirrored=True")
	m.states("a3=active")
}

// testDeletion checks that deleting a LoadBalancer cleans up both the management cluster and the
// hub.
func (m *managed) letGo() {
	last := m.newMachine("a3", "prod")
	m.Delete(m.t, m.lb)
	m.unhooks(last)
	if a := last.GetAnnotations(); a[lifecycle.StatusAnnotation] != "" || a[lifecycle.NameAnnotation] != "" {
		m.t.Errorf("leftover annotations: %v", a)
	}
	m.until("the LoadBalancer and its generated objects to be deleted", func(ctx ctx) error {
		for _, o := range []client.Object{m.lb, &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: "api-targets-0"}}} {
			if err := m.API.Get(ctx, client.ObjectKeyFromObject(o), o); client.IgnoreNotFound(err) != nil || err == nil {
				return errors.Join(err, fmt.Errorf("%T still exists", o))
			}
		}
		balancers, groups, err := m.inHub(ctx)
		if err != nil || len(balancers)+len(groups) > 0 {
			return errors.Join(err, fmt.Errorf("the hub has %+v, %+v", balancers, groups))
		}
		return nil
	})
}
