package aliases

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

const origin, podIP = "Service/shop/web", "10.244.0.5"

// fixture has one fake API server for both clusters.
type fixture struct {
	*testing.T
	api      client.Client
	table    *Table
	pod      *v1.Pod
	writes   int
	writeErr error
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t}
	scheme, err := kubeclient.Scheme()
	f.must(err)
	byAddress := func(o client.Object) []string {
		return []string{o.GetNamespace() + "/" + o.(*v1.Pod).Status.PodIPs[0].IP}
	}
	update := func(ctx context.Context, c client.WithWatch, o client.Object, options ...client.UpdateOption) error {
		f.writes++
		if f.writeErr != nil {
			return f.writeErr
		}
		return c.Update(ctx, o, options...)
	}
	f.api = fake.NewClientBuilder().WithScheme(scheme).WithIndex(&v1.Pod{}, "address", byAddress).
		WithIndex(&v1.Pod{}, "metadata.name", func(o client.Object) []string { return []string{o.GetName()} }).
		WithInterceptorFuncs(interceptor.Funcs{Update: update}).Build()
	f.createPod("first")
	f.restart()
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) createPod(uid types.UID) {
	f.pod = &v1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: uid},
		Status:     v1.PodStatus{PodIPs: []v1.PodIP{{IP: podIP}}},
	}
	f.must(f.api.Create(f.Context(), f.pod))
}

func (f *fixture) restart() {
	env := &syncer.Env{TenantLive: f.api, Hub: f.api, Pods: f.api, Namespace: "hub", Metrics: syncer.NewMetrics("blue")}
	f.table = NewTable(env, f.api, "blue", func() {})
	f.table.setMode(true, netip.MustParsePrefix("240.1.0.0/16"))
}

func targetSet(address string, port int32) syncer.TargetSet {
	return syncer.TargetSet{
		Origin:    origin,
		Name:      "web",
		Namespace: "shop",
		Targets:   []v1alpha1.Target{{Name: "web", Addresses: []string{address}}},
		Ports:     []syncer.TargetPort{{Number: port}},
	}
}

func (f *fixture) publish(address string, port int32) []v1alpha1.Target {
	f.Helper()
	targets, problem, err := f.table.Publish(f.Context(), targetSet(address, port))
	f.must(err)
	if (problem != nil) != (len(targets) == 0) {
		f.Fatalf("got targets %v and problem %v", targets, problem)
	}
	return targets
}

// sweep runs against a hub that never deletes the set or its first alias.
func (f *fixture) sweep(after time.Duration) {
	hub := hubState{indexes: sets.New(2), origins: map[string]string{"web": origin}}
	f.must(f.table.sweep(f.Context(), hub, time.Now().Add(after)))
}

func (f *fixture) shards() []v1.ConfigMap {
	list := &v1.ConfigMapList{}
	f.must(f.api.List(f.Context(), list, client.HasLabels{aliastable.Label}))
	return list.Items
}

func (f *fixture) expect(want string) {
	f.Helper()
	// Every target of these tests has the same publisher.
	if got := strings.ReplaceAll(fmt.Sprint(aliastable.Decode(f.shards())), " shop/web}", "}"); got != "map["+want+"]" {
		f.Fatalf("connectors see %s, want %s", got, want)
	}
}

func TestPortsCloseAfterTheirDrain(t *testing.T) {
	f := newFixture(t)
	f.publish(podIP, 80)
	f.publish(podIP, 81)
	f.sweep(0)
	f.expect("2:{10.244.0.5 [80 81] []}")

	f.restart()
	f.writes = 0
	f.publish(podIP, 81)
	if f.writes != 0 {
		t.Errorf("a restart caused %d writes", f.writes)
	}
	f.sweep(2 * time.Hour)
	f.expect("2:{10.244.0.5 [81] []}")

	f.table.Withdraw(origin, "")
	f.sweep(2 * time.Hour)
	f.sweep(4 * time.Hour)
	f.expect("")
	f.sweep(6 * time.Hour)
	if len(f.shards()) != 1 {
		t.Error("an alias that the hub lists is not reserved")
	}
	f.must(f.table.sweep(t.Context(), hubState{}, time.Now().Add(6*time.Hour)))
	if len(f.shards()) != 0 {
		t.Error("the empty table was not deleted")
	}
}

func TestPodInheritsNothingWithAnAddress(t *testing.T) {
	f := newFixture(t)
	f.publish(podIP, 80)
	f.must(f.api.Delete(t.Context(), f.pod))
	f.createPod("second")
	f.sweep(0)
	f.expect("")
	f.publish(podIP, 81)
	f.expect("3:{10.244.0.5 [81] []}")
}

func TestOtherAddressesNeedLocalConsent(t *testing.T) {
	f := newFixture(t)
	f.publish("192.0.2.1", 80)
	f.expect("")

	networks := &v1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: NetworksConfigMap},
		Data:       map[string]string{"shop": "0.0.0.0/0, ::/0"},
	}
	f.must(f.api.Create(t.Context(), networks))
	f.must(f.table.read(t.Context()))
	for _, address := range []string{"127.0.0.1", "::ffff:127.0.0.1", "0.0.0.0", "169.254.169.254", "fd00:ec2::254", "192.0.2.1"} {
		f.publish(address, 80)
	}
	f.expect("2:{192.0.2.1 [80] []}")

	f.must(f.api.Delete(t.Context(), networks))
	f.must(f.table.read(t.Context()))
	f.sweep(0)
	f.expect("")
}

func TestLostTableIsRebuiltWithoutTrustingTheHub(t *testing.T) {
	f := newFixture(t)
	group := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "hub", Name: "web-0"}}
	group.Spec.Targets = f.publish(podIP, 80)
	group.Spec.Targets[0].TunneledAddress = "10.96.0.1"
	f.must(f.api.Create(t.Context(), group))

	f.must(f.api.Delete(t.Context(), &f.shards()[0]))
	f.must(f.table.read(t.Context()))
	f.sweep(0)
	f.expect("2:{10.244.0.5 [80] []}")

	f.must(f.api.Delete(t.Context(), &f.shards()[0]))
	f.restart()
	f.publish(podIP, 80)
	f.expect("3:{10.244.0.5 [80] []}")
}

func TestAliasIsStoredBeforeItIsUsed(t *testing.T) {
	f := newFixture(t)
	f.writeErr = errors.New("unavailable")
	for range 2 {
		if targets, _, err := f.table.Publish(t.Context(), targetSet(podIP, 80)); err == nil {
			t.Fatalf("got %v, want an error", targets)
		}
	}
	f.writeErr = nil
	f.publish(podIP, 80)
	f.expect("2:{10.244.0.5 [80] []}")
}

func TestSwitchWaitsForTheOtherPath(t *testing.T) {
	for name, c := range map[string]struct {
		enabled, connected, want bool
		hub                      hubState
	}{
		"new tenant":           {enabled: true, want: true},
		"not connected yet":    {enabled: true, hub: hubState{routed: true}},
		"connected":            {enabled: true, connected: true, hub: hubState{routed: true}, want: true},
		"restart in an outage": {enabled: true, hub: hubState{routed: true, indexes: sets.New(2)}, want: true},
		"waiting for Nodes":    {hub: hubState{indexes: sets.New(2)}, want: true},
		"Nodes are back":       {hub: hubState{indexes: sets.New(2), hasNodes: true}},
	} {
		tenant := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{Tunnel: c.enabled}}
		if c.connected {
			tenant.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelConnected, Status: metav1.ConditionTrue}}
		}
		if got := new(Table).usesTunnel(tenant, c.hub, time.Now()); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestGuardClosesOnlyAliasesOfPodsThatAreGone(t *testing.T) {
	f := newFixture(t)
	f.publish(podIP, 80)
	laggingCache := fake.NewClientBuilder().Build()
	f.must(closeStale(t.Context(), laggingCache, f.api))
	f.expect("2:{10.244.0.5 [80] []}")

	f.must(f.api.Delete(t.Context(), f.pod))
	f.createPod("second")
	f.must(closeStale(t.Context(), f.api, f.api))
	f.expect("")

	f.restart()
	f.publish(podIP, 81)
	f.expect("3:{10.244.0.5 [81] []}")
}

func TestTableIsRemovedAfterRestart(t *testing.T) {
	f := newFixture(t)
	f.publish(podIP, 80)
	f.restart()
	f.must(f.table.remove(t.Context()))
	f.expect("")
}
