package manager_test

import (
	"fmt"
	"io"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/cli/command"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// runCLI runs a command of the plugin as the hub's administrator.
func (h *hub) runCLI(args ...string) (string, error) {
	var out strings.Builder
	root := command.NewRoot()
	root.SetOut(&out)
	root.SetErr(io.Discard)
	root.SetArgs(append(args, "--kubeconfig="+h.Kubeconfig()))
	err := root.ExecuteContext(h.t.Context())
	return out.String(), err
}

func checkFenceAdvice(text, proxy string) error {
	if want := "make sure that its host is off and run `kubectl fairlead fence " + proxy + "`"; !strings.Contains(text, want) {
		return fmt.Errorf("missing %q in: %s", want, text)
	}
	return nil
}

func conditionMessage(conditions []metav1.Condition, conditionType string) string {
	if c := meta.FindStatusCondition(conditions, conditionType); c != nil {
		return c.Message
	}
	return ""
}

// runPrintedCommand runs the command that a message quotes.
func (h *hub) runPrintedCommand(message string) {
	h.t.Helper()
	_, rest, _ := strings.Cut(message, "`kubectl fairlead ")
	args, _, _ := strings.Cut(rest, "`")
	_, err := h.runCLI(strings.Fields(args)...)
	kubetest.Must(h.t, err)
}

// testDeadProxyIsNamed checks that the waits for a dead proxy show a command, and that it ends them.
func testDeadProxyIsNamed(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("198.18.64.2-198.18.64.3")
	live, dead := h.startFakeProxy("1"), h.startFakeProxy("2")
	live.catchUp()
	dead.catchUp()
	group := h.newTargetGroup()
	h.update(group, func(o client.Object) { o.(*v1alpha1.TargetGroup).Spec = h.newTargetGroup("10.0.0.1", "10.0.0.2").Spec })
	web, kept := h.createLoadBalancer("web", 80), h.createLoadBalancer("kept", 80)
	h.waitFor(web, "AddressAllocated=True")
	h.waitFor(kept, "AddressAllocated=True")
	live.catchUp()
	dead.catchUp()
	h.waitFor(kept, "Ready=True")
	if _, err := h.runCLI("fence", live.name); err == nil || !strings.Contains(err.Error(), "is connected") {
		h.t.Fatalf("fencing a live proxy: got %v, want a refusal", err)
	}

	// The deletion of a LoadBalancer does not wait, but the next user of its address does.
	address := addressOf(web)
	h.Delete(h.t, web)
	h.WaitDeleted(h.t, web)
	live.catchUp()
	anyAddress, sameAddress := h.newLoadBalancer("any", 80), h.newLoadBalancer("same", 80)
	sameAddress.Spec.Addresses = []string{address}
	h.Create(h.t, anyAddress, sameAddress)
	h.waitFor(anyAddress, "AddressAllocated=False/PoolExhausted")
	version := h.waitFor(kept, "Ready=True").ResourceVersion

	dead.expireLease()
	for _, waiter := range []*clusterv1.LoadBalancer{anyAddress, sameAddress} {
		kubetest.Wait(h.t, h.API, waiter, "naming the proxy", func(l *clusterv1.LoadBalancer) error {
			return checkFenceAdvice(conditionMessage(l.Status.Conditions, clusterv1.ConditionAddressAllocated), dead.name)
		})
	}
	if h.waitFor(kept, "Ready=True").ResourceVersion != version {
		h.t.Errorf("a LoadBalancer that does not wait was written: %+v", kept.Status)
	}

	h.update(group, func(o client.Object) { o.(*v1alpha1.TargetGroup).Spec.Targets[0].State = v1alpha1.TargetDraining })
	kubetest.Wait(h.t, h.API, group, "naming the proxy", func(g *v1alpha1.TargetGroup) error {
		return checkFenceAdvice(fmt.Sprint(g.Status.Targets), dead.name)
	})
	for _, args := range [][]string{{"status"}, {"explain", "proxy", dead.name}, {"explain", "address", address}} {
		poll.Eventually(h.t, waitTimeout, strings.Join(args, " ")+" to name the proxy", func(ctx) error {
			out, err := h.runCLI(append(args, "--output=json")...) // These commands fail if they find a problem.
			return checkFenceAdvice(fmt.Sprint(out, err), dead.name)
		})
	}

	tenant, pool := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, h.newPool()
	for _, o := range []client.Object{anyAddress, sameAddress, kept} {
		h.Delete(h.t, o)
	}
	h.deleteInUse(tenant)
	h.deleteInUse(pool)
	kubetest.Wait(h.t, h.API, pool, "naming the proxy", func(p *v1alpha1.AddressPool) error {
		return checkFenceAdvice(conditionMessage(p.Status.Conditions, v1alpha1.ConditionDeletionBlocked), dead.name)
	})
	kubetest.Wait(h.t, h.API, tenant, "naming the proxy", func(t *v1alpha1.Tenant) error {
		return checkFenceAdvice(conditionMessage(t.Status.Conditions, v1alpha1.ConditionDeletionBlocked), dead.name)
	})

	h.WaitDeleted(h.t, kept)
	live.catchUp()
	h.runPrintedCommand(conditionMessage(tenant.Status.Conditions, v1alpha1.ConditionDeletionBlocked))
	h.WaitDeleted(h.t, tenant)
	h.WaitDeleted(h.t, pool)
}

// testDeadProxyBlocksMachine checks the same for the deletion of a Machine.
func testDeadProxyBlocksMachine(f *targetFixture) {
	dead := f.startFakeProxy("dead")
	machine := f.createMachine("a1", "prod")
	f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	dead.catchUp()
	dead.expireLease()

	f.Delete(f.t, machine)
	var note string
	f.eventually("an event on the Machine", func(ctx ctx) error {
		events := &corev1.EventList{}
		fields := client.MatchingFields{"involvedObject.kind": "Machine", "involvedObject.name": "a1"}
		if err := f.API.List(ctx, events, client.InNamespace(f.name), fields); err != nil {
			return err
		}
		for _, e := range events.Items {
			note = e.Message
		}
		return checkFenceAdvice(note, dead.name)
	})

	f.runPrintedCommand(note)
	f.waitForStates("a1=removed", "a2=active")
}
