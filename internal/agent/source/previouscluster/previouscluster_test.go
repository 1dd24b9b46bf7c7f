package previouscluster_test

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/previouscluster"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	namespace                  = "prod"
	previous, own clusterid.ID = "a", "b"
)

type noSettings struct{ syncer.Defaults }

func (noSettings) Tenant() *v1alpha1.Tenant { return nil }

type fixture struct {
	*testing.T
	tenant, hub *syncertest.Cluster
}

func run(t *testing.T, test func(*fixture)) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{T: t, tenant: syncertest.NewTenant(scheme), hub: syncertest.NewHub(scheme)}
		source := previouscluster.NewSource(&syncer.Env{
			Tenant:    f.tenant,
			Hub:       f.hub,
			HubLive:   f.hub,
			HubAccess: syncer.NewHubAccess(f.hub),
			Namespace: namespace,
			ClusterID: own,
			Defaults:  noSettings{},
			Log:       slog.New(slog.DiscardHandler),
			Metrics:   syncer.NewMetrics(namespace),
		})
		defer syncertest.Start(t, source, f.tenant, f.hub)()
		test(f)
	})
}

func (f *fixture) create(in *syncertest.Cluster, objects ...client.Object) {
	f.Helper()
	for _, o := range objects {
		if err := in.Create(f.Context(), o); err != nil {
			f.Fatal(err)
		}
	}
	f.advance(5 * time.Second)
}

func (f *fixture) advance(d time.Duration) {
	time.Sleep(d) // fake clock
	synctest.Wait()
}

func (f *fixture) expectGroups(want ...string) {
	f.Helper()
	var got []string
	for _, g := range syncertest.All[*v1alpha1.TargetGroup](f.hub) {
		got = append(got, g.Name)
	}
	if !slices.Equal(got, want) {
		f.Fatalf("got the TargetGroups %q, want %q", got, want)
	}
}

func selecting(g *v1alpha1.TargetGroup) *clusterv1.LoadBalancer {
	l := &clusterv1.LoadBalancer{Namespace: namespace, Name: "web"}
	l.Spec.Selector = &metav1.LabelSelector{MatchLabels: g.Labels}
	return l
}

func TestGroupsStayUntilNothingSelectsThem(t *testing.T) {
	run(t, func(f *fixture) {
		old := syncertest.AcceptedNodes(namespace, previous)
		byHand := &v1alpha1.TargetGroup{Namespace: namespace, Name: "by-hand", Labels: nodetargets.Labels("")}
		l := selecting(old)
		f.create(f.hub, l, old, syncertest.AcceptedNodes(namespace, own), byHand)
		f.advance(48 * time.Hour)
		f.expectGroups("by-hand", "nodes.a-0", "nodes.b-0")

		if err := f.hub.Delete(f.Context(), l); err != nil {
			f.Fatal(err)
		}
		f.advance(25 * time.Second)
		f.expectGroups("by-hand", "nodes.a-0", "nodes.b-0")
		f.advance(time.Minute)
		f.expectGroups("by-hand", "nodes.b-0")
	})
}

func TestTargetsAreRemovedWhenTheirAddressesLeadToThisCluster(t *testing.T) {
	for _, cluster := range []clusterid.ID{previous, ""} {
		run(t, func(f *fixture) {
			old := syncertest.AcceptedNodes(namespace, cluster)
			old.Spec.Targets = []v1alpha1.Target{
				{Name: "elsewhere", UID: "1", Addresses: []string{"192.0.2.1"}},
				{Name: "rebuilt", UID: "2", Addresses: []string{"192.0.2.2"}},
				{Name: "in-pod-range", UID: "3", Addresses: []string{"10.244.1.7"}},
				{Name: "same-pod-address", UID: "4", Addresses: []string{"10.9.0.1"}},
				{Name: "own-node", UID: "uid--same", Addresses: []string{"192.0.2.3"}},
			}
			f.create(f.hub, selecting(old), old)

			rebuilt, same := &v1.Node{Name: "rebuilt"}, &v1.Node{Name: "same"}
			rebuilt.Spec.PodCIDRs = []string{"10.244.1.0/24"}
			rebuilt.Status.Addresses = []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: "192.0.2.2"}}
			same.Status.Addresses = []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: "192.0.2.3"}}
			pod := &v1.Pod{Namespace: "shop", Name: "web", Status: v1.PodStatus{PodIPs: []v1.PodIP{{IP: "10.9.0.1"}}}}
			f.create(f.tenant, rebuilt, same, pod)

			pruned := syncertest.All[*v1alpha1.TargetGroup](f.hub)[0]
			var names []string
			for _, target := range pruned.Spec.Targets {
				names = append(names, target.Name)
			}
			if want := []string{"elsewhere", "own-node"}; !slices.Equal(names, want) || clusterid.Of(pruned) != cluster {
				f.Errorf("got the targets %q of cluster %q, want %q of cluster %q", names, clusterid.Of(pruned), want, cluster)
			}
		})
	}
}
