package manager_test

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
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// managementFixture is a management cluster whose LoadBalancers are served by a remote hub.
type managementFixture struct {
	*targetFixture
	// remote is the hub. remote.name is the name of the management cluster's Tenant.
	remote *hub
}

// TestManagementCluster tests the Machine lifecycle in a management cluster that is separate from
// the hub.
func TestManagementCluster(t *testing.T) {
	t.Parallel()
	remote := newHub(t)
	remote.name = "mgmt"
	remote.startManager(app.LeaderElection{})
	here := newManagementCluster(t)
	remote.Create(remote.t, remote.newPool("192.0.2.0-192.0.2.7"), remote.newClass())
	remote.createTenant()
	here.Create(here.t, kubetest.Namespace(here.name))
	c := here.newCluster("prod", nil)
	c.SetAnnotations(map[string]string{targetstate.NameAnnotation: "api"})
	m := &managementFixture{remote: remote, targetFixture: &targetFixture{hub: here, proxy: remote.startFakeProxy("edge"), lb: &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: here.name, Name: "api"},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: remote.name, ClusterName: "prod", Ports: []clusterv1.Port{{Port: 6443, TargetPort: 6443, Protocol: clusterv1.ProtocolTCP}},
		},
	}}}
	m.proxy.renewOnRequest()
	here.Create(here.t, c, m.lb)
	stop := m.testRollout(m.startAgentWithoutEndpointRBAC())
	testLateAddresses(m.targetFixture)
	m.testEndpointPublished()
	m.testAddressChangeBeforePublish()
	m.testDuplicateAddressBeforePublish()
	m.testHubAnnotation()
	m.testHostedControlPlane()
	m.testManagerConflict()
	m.testHubOutage()
	m.testHubObjectRecreated()
	m.testClusterctlMove()
	stop = m.testUnobservedDeletion(stop)
	m.testExplain()
	m.testAgentCleanup(stop)
	m.testDeletion()
	if !t.Failed() {
		here.checkRBAC("agent", "fairlead-management")
	}
}

// newManagementCluster starts an API server with the Cluster API CRDs and the agent's RBAC rules.
func newManagementCluster(t *testing.T) *hub {
	t.Helper()
	c := kubetest.StartCluster(t, testkit.Options{Name: "management", Audit: true}, crd.Install, rbac.InstallTenant, rbac.InstallManagement)
	c.GrantKubeconfigAccess(t)
	c.InstallClusterAPIKinds(t, "Cluster", "Machine")
	return &hub{Cluster: c, t: t, name: "clusters"}
}

// startAgent runs an agent with leader election until the test ends or stop is called.
func (m *managementFixture) startAgent() (stop func()) {
	m.t.Helper()
	var to io.Writer = &m.log
	if testing.Verbose() {
		to = io.MultiWriter(to, os.Stderr)
	}
	o := app.AgentOptions{
		PollInterval: time.Second,
		HubNamespace: m.remote.name, Tenant: m.remote.name, Management: true, LeaderElection: app.DefaultLeaderElection(),
		Logger: slog.New(slog.NewTextHandler(to, &slog.HandlerOptions{Level: slog.LevelInfo})).With("part", "agent"),
	}
	here, hub := m.ConfigFor(m.t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount), m.remote.ConfigFor(m.remote.t, m.remote.name, v1alpha1.AgentServiceAccount)
	return kubetest.Run(m.t, "agent", func(ctx ctx) error { return app.RunAgentWith(ctx, here, hub, o) })
}

// listHubObjects returns the LoadBalancers and Machine TargetGroups that the agent created in the
// hub.
func (m *managementFixture) listHubObjects(ctx ctx) ([]clusterv1.LoadBalancer, []v1alpha1.TargetGroup, error) {
	balancers, groups := &clusterv1.LoadBalancerList{}, &v1alpha1.TargetGroupList{}
	err := errors.Join(
		m.remote.API.List(ctx, balancers, client.InNamespace(m.remote.name)),
		m.remote.API.List(ctx, groups, client.InNamespace(m.remote.name), client.MatchingLabels{v1alpha1.LabelGeneratedFrom: "Machine"}))
	return balancers.Items, groups.Items, err
}

// waitForHubProgrammed waits until the hub has count LoadBalancers, and the proxy serves the current
// generation of each.
func (m *managementFixture) waitForHubProgrammed(count int) {
	m.t.Helper()
	m.eventually("the hub's LoadBalancers to be programmed", func(ctx ctx) error {
		balancers, _, err := m.listHubObjects(ctx)
		if err != nil {
			return err
		}
		if len(balancers) != count {
			return fmt.Errorf("got %d LoadBalancers, want %d", len(balancers), count)
		}

		for _, l := range balancers {
			if !conditions.IsTrue(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation) {
				return fmt.Errorf("%s has generation %d and conditions %+v", l.Name, l.Generation, l.Status.Conditions)
			}
		}
		return nil
	})
}

// testRollout checks that a Machine's deletion is blocked until the proxy has drained it, even if
// another agent takes over meanwhile.
func (m *managementFixture) testRollout(stop func()) (next func()) {
	old := m.createMachine("a1", "prod")
	m.createMachine("a2", "prod")
	m.waitForStates("a1=active", "a2=active")
	m.waitForConditions("Programmed=True", "Ready=True", "Mirrored=True", clusterv1.ConditionTargetsSynced+"=True/AsExpected")
	if addressOf(m.lb) == "" || m.lb.Status.TargetSummary != "2/2" {
		m.t.Errorf("%+v", m.lb.Status)
	}
	if has, err := m.hasHook(m.t.Context(), old); err != nil || !has {
		m.t.Errorf("Machine %s has no hook: %v, %v", old.GetName(), old.GetAnnotations(), err)
	}
	m.proxy.targetConns = map[string]int64{"a1": 2}
	m.Delete(m.t, old)
	m.waitForDeletionBlocked(old)
	next = m.startAgent()
	stop()
	m.createMachine("a3", "prod")
	m.waitForStates("a1=removing", "a2=active", "a3=active")
	m.waitForDeletionBlocked(old)
	m.proxy.targetConns = nil
	m.waitForHookRemoval(old)
	m.finalize(old)
	m.waitForStates("a2=active", "a3=active")
	m.eventually("target a1 to be removed from the hub", func(ctx ctx) error {
		_, groups, err := m.listHubObjects(ctx)
		if err != nil || len(groups) != 1 || slices.ContainsFunc(groups[0].Spec.Targets, func(t v1alpha1.Target) bool { return t.Name == "a1" }) {
			return errors.Join(err, fmt.Errorf("unexpected objects in the hub: %+v", groups))
		}
		return nil
	})
	return next
}

// testHubAnnotation checks that the agent corrects the annotation that records which hub serves a
// LoadBalancer.
func (m *managementFixture) testHubAnnotation() {
	system := &corev1.Namespace{}
	kubetest.Must(m.t, m.remote.API.Get(m.t.Context(), client.ObjectKey{Name: metav1.NamespaceSystem}, system))
	note := func(uid string) {
		m.update(m.lb, func(o client.Object) { o.SetAnnotations(map[string]string{clusterv1.HubUIDAnnotation: uid}) })
	}
	note("another")
	m.eventually("the hub annotation to be corrected", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(m.lb), m.lb); err != nil || m.lb.Annotations[clusterv1.HubUIDAnnotation] != string(system.UID) {
			return errors.Join(err, fmt.Errorf("%v", m.lb.Annotations))
		}
		return nil
	})
}

// testHubOutage checks that Machine deletion stays blocked while the hub is down, until
// spec.machineHooks.maxWait expires or the hub returns and confirms the drain.
func (m *managementFixture) testHubOutage() {
	testCtx := m.t.Context()
	web := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: "web"}, Spec: clusterv1.LoadBalancerSpec{
		ClassName: m.remote.name, ClusterName: "prod", Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"pool": "web"}},
		Ports:        []clusterv1.Port{{Port: 443, TargetPort: 443, Protocol: clusterv1.ProtocolTCP}},
		MachineHooks: &clusterv1.MachineHooks{MaxWait: &metav1.Duration{}, OnMaxWait: clusterv1.OnMaxWaitRelease},
	}}
	worker := m.newMachine("w1", "prod")
	worker.SetLabels(map[string]string{targetstate.ClusterNameLabel: "prod", "pool": "web"})
	m.Create(m.t, web, worker)
	m.assignAddress(worker)
	m.eventually("Machine w1 to be active", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(web), web); err != nil || !slices.Equal(web.Status.ActiveTargets, []string{"w1"}) {
			return errors.Join(err, fmt.Errorf("%+v", web.Status))
		}
		return nil
	})
	waiting, front := m.createPausedCluster()

	// A LoadBalancer that still waits for the proxy would keep that status during the outage.
	m.waitForHubProgrammed(3)
	m.waitForConditions("Programmed=True", "Mirrored=True")
	m.waitForProgrammed(front, "")
	kubetest.Must(m.t, m.remote.StopAPIServer(testCtx))
	deleted := &unstructured.Unstructured{}
	deleted.SetGroupVersionKind(m.newMachine("a2", "prod").GroupVersionKind())
	deleted.SetNamespace(m.name)
	deleted.SetName("a2")
	m.Delete(m.t, deleted)
	eventually := func(what string, check func(ctx) error) { poll.Eventually(m.t, waitTimeout, what, check) }
	m.checkUnpublishedDuringOutage(waiting, front)
	late := m.createClusterDuringOutage()
	eventually("Machine a2 to wait for the hub", func(ctx ctx) error { return m.checkStates(ctx, "a2=removing", "a3=active") })
	if has, err := m.hasHook(testCtx, deleted); err != nil || !has {
		m.t.Errorf("Machine a2 has no hook: %v, %v", deleted.GetAnnotations(), err)
	}
	eventually("the LoadBalancer to report HubUnreachable", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(m.lb), m.lb); err != nil {
			return err
		}
		return errors.Join(checkCondition(m.lb.Status.Conditions, "Mirrored=False/HubUnreachable"), checkCondition(m.lb.Status.Conditions, "Programmed=True"))
	})
	if served, stages, text := m.runExplain(false); served || !strings.HasPrefix(stages, "mirrored=broken accepted=ok address=ok programmed=ok") {
		m.t.Errorf("served %v, %s:\n%s", served, stages, text)
	}
	m.Delete(m.t, worker)
	held := func(ctx ctx) (bool, error) {
		err := m.API.Get(ctx, client.ObjectKeyFromObject(worker), worker)
		return targetstate.HasHook(worker.GetAnnotations(), web.Name), err
	}
	eventually("the hook of Machine w1 to be removed", func(ctx ctx) error {
		if has, err := held(ctx); err != nil || has {
			return errors.Join(err, fmt.Errorf("%v", worker.GetAnnotations()))
		}
		return nil
	})
	m.finalize(worker)
	kubetest.Must(m.t, m.remote.StartAPIServer(testCtx))
	m.waitForHookRemoval(deleted)
	m.finalize(deleted)
	m.checkClusterAfterOutage(late)
	m.checkPublishedAfterOutage(waiting, front)
	m.waitForStates("a3=active")
	m.waitForConditions("Programmed=True", "Mirrored=True")
	m.Delete(m.t, web)
	m.eventually("LoadBalancer web to be gone", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(web), web); client.IgnoreNotFound(err) != nil || err == nil {
			return errors.Join(err, errors.New("the object still exists"))
		}
		return nil
	})
}

// testUnobservedDeletion checks that a LoadBalancer deleted while no agent runs is retained in the
// hub and gets the same address when recreated.
func (m *managementFixture) testUnobservedDeletion(stop func()) (next func()) {
	stop()
	address := addressOf(m.lb)
	again := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: m.lb.Namespace, Name: m.lb.Name}, Spec: m.lb.Spec}
	m.update(m.lb, func(o client.Object) { o.SetFinalizers(nil) })
	m.Delete(m.t, m.lb)
	next = m.startAgent()
	m.eventually("the hub's LoadBalancer to be retained", func(ctx ctx) error {
		balancers, _, err := m.listHubObjects(ctx)
		if err != nil || len(balancers) != 1 || balancers[0].Annotations[v1alpha1.AnnotationRetainUntil] == "" || balancers[0].DeletionTimestamp != nil {
			return errors.Join(err, fmt.Errorf("unexpected objects in the hub: %+v", balancers))
		}
		return nil
	})
	m.lb = again
	m.Create(m.t, m.lb)
	m.waitForStates("a3=active")
	m.waitForConditions("Programmed=True", "Mirrored=True")
	balancers, _, err := m.listHubObjects(m.t.Context())
	if err != nil || len(balancers) != 1 || balancers[0].Annotations[v1alpha1.AnnotationOriginUID] != string(m.lb.UID) || addressOf(m.lb) != address {
		m.t.Errorf("got address %s, want %s; hub LoadBalancers: %+v (error: %v)", addressOf(m.lb), address, balancers, err)
	}
	return next
}

// testHubObjectRecreated checks that the agent recreates a LoadBalancer that is deleted from the
// hub.
func (m *managementFixture) testHubObjectRecreated() {
	m.waitForHubProgrammed(1)
	balancers, _, err := m.listHubObjects(m.t.Context())
	if err != nil || len(balancers) != 1 {
		m.t.Fatalf("%+v, %v", balancers, err)
	}
	was := balancers[0]
	m.remote.Delete(m.remote.t, &was)
	m.eventually("the LoadBalancer to be recreated in the hub", func(ctx ctx) error {
		balancers, _, err := m.listHubObjects(ctx)
		if err != nil || len(balancers) != 1 || balancers[0].UID == was.UID {
			return errors.Join(err, fmt.Errorf("unexpected objects in the hub: %+v", balancers))
		}
		// Until then, the status in the management cluster can be that of the deleted LoadBalancer.
		return checkCondition(balancers[0].Status.Conditions, "Programmed=True")
	})
	m.waitForConditions("Programmed=True", "Mirrored=True")
	m.waitForStates("a3=active")
}

// testDeletion checks that deleting a LoadBalancer cleans up both the management cluster and the
// hub.
func (m *managementFixture) testDeletion() {
	last := m.newMachine("a3", "prod")
	m.Delete(m.t, m.lb)
	m.waitForHookRemoval(last)
	if a := last.GetAnnotations(); a[targetstate.StatusAnnotation] != "" || a[targetstate.NameAnnotation] != "" {
		m.t.Errorf("leftover annotations: %v", a)
	}
	m.eventually("the LoadBalancer and its generated objects to be deleted", func(ctx ctx) error {
		for _, o := range []client.Object{m.lb, &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: "api-targets-0"}}} {
			if err := m.API.Get(ctx, client.ObjectKeyFromObject(o), o); client.IgnoreNotFound(err) != nil || err == nil {
				return errors.Join(err, fmt.Errorf("%T still exists", o))
			}
		}
		balancers, groups, err := m.listHubObjects(ctx)
		if err != nil || len(balancers)+len(groups) > 0 {
			return errors.Join(err, fmt.Errorf("the hub has %+v, %+v", balancers, groups))
		}
		return nil
	})
}
