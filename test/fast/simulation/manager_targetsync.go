package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterendpoint"
	"fairlead.dev/fairlead/internal/manager/controller/capi/targetsync"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// setUpTargetSync creates the production reconciler that syncs Machines to targets.
func (m *manager) setUpTargetSync(cached client.Client, live client.Reader) {
	m.link.kinds = append(m.link.kinds, machineKind, clusterKind)
	quiet := slog.New(slog.DiscardHandler)
	served := meta.NewDefaultRESTMapper(nil)
	served.Add(machineGVK, meta.RESTScopeNamespace)
	served.Add(clusterGVK, meta.RESTScopeNamespace)
	m.targetSyncQueue = newQueue()
	m.targetSync = targetsync.New(targetsync.Options{
		Logger: quiet, Client: cached, Cache: machineCache{m: m}, Reader: live,
		Clusters:     clusterendpoint.New(clusterendpoint.Options{Logger: quiet, Client: cached, Reader: live, Mapper: served}),
		ProxyTracker: m.tracker, Backends: m.lbs.Backends, Versions: m.versions, Now: time.Now,
	})
	m.targetSync.SetWatched(targetstate.Machines, machineGVK)
}

// proxiesFor returns the proxies that may send traffic to a TargetGroup's targets.
func (m *manager) proxiesFor(ctx context.Context, g *v1alpha1.TargetGroup) ([]*proxystate.Proxy, error) {
	all, err := m.groups.Proxies(ctx, g)
	if m.w.hasBug(OneProxyConfirms) && len(all) > 1 {
		all = all[:1]
	}
	if m.w.hasBug(StaleReportAccepted) {
		for i, p := range all {
			forged := *p
			forged.Applied = forged.Applied.Max(proxystate.Vector{proxystate.TargetGroups: math.MaxInt64})
			all[i] = &forged
		}
	}
	if m.w.hasBug(OpenToMachinesForgotten) {
		for i, p := range all {
			all[i] = forgetOpen(p, g.Namespace)
		}
	}
	return all, err
}

// forgetOpen returns a copy of p that reports the namespace's draining targets as gone.
func forgetOpen(p *proxystate.Proxy, namespace string) *proxystate.Proxy {
	r := p.Reports[namespace]
	if r == nil {
		return p
	}
	forged, report := *p, r.DeepCopy()
	for i := range report.Targets {
		if report.Targets[i].State == v1alpha1.ReportedDraining {
			report.Targets[i].State = v1alpha1.ReportedGone
		}
	}
	forged.Reports = maps.Clone(p.Reports)
	forged.Reports[namespace] = report
	return &forged
}

// reconcileSnapshot is the state when a manager starts to reconcile a LoadBalancer's Machines.
type reconcileSnapshot struct {
	// lb is the cached LoadBalancer, or nil.
	lb *clusterv1.LoadBalancer
	// writes is the simulated API server's write count at the time of this snapshot.
	writes int
	m      *manager
	// name is the name of the LoadBalancer.
	name string
	// frozen names a proxy that the manager knew to be recovering from a hub restore, or is empty.
	frozen string
	healthView
	// orphaned is true if the LoadBalancer had serving targets but no Machines.
	orphaned bool
	// healthyTargets holds the Machines that at least one live proxy reported as healthy.
	healthyTargets map[string]targetRef
}

// workTargetSync syncs the targets of one queued LoadBalancer with the Machines that it selects.
// It returns false if nothing was reconciled.
func (m *manager) workTargetSync() bool {
	if m.targetSync == nil {
		return false
	}
	return m.work(m.targetSyncQueue, reconcile.Func(func(ctx context.Context, r reconcile.Request) (reconcile.Result, error) {
		l, _ := m.cache[loadBalancers][r.NamespacedName].(*clusterv1.LoadBalancer)
		m.snapshot = m.w.snapshotReconcile(m, r.Name, l)
		defer func() { m.snapshot = nil }()
		return m.targetSync.Reconcile(ctx, r)
	}))
}

// enqueueTargetSync enqueues the LoadBalancers that an event affects, like the production watches.
func (m *manager) enqueueTargetSync(k kind, before, o client.Object) {
	if m.targetSync == nil {
		return
	}
	ctx := context.Background()
	wake := func(rs []reconcile.Request) {
		for _, r := range rs {
			m.targetSyncQueue.Add(r)
		}
	}
	switch k {
	case loadBalancers:
		if targetsync.Manages(o.(*clusterv1.LoadBalancer)) {
			m.targetSyncQueue.Add(reconcile.Request{NamespacedName: keyOf(o)})
		}
	case targetGroups:
		wake(targetsync.MapTargetGroup(ctx, o))
	case machineKind:
		if before != nil {
			wake(m.targetSync.MapMachine(ctx, before))
		}
		wake(m.targetSync.MapMachine(ctx, o))
	case clusterKind:
		wake(m.targetSync.MapCluster(ctx, o))
	case classes:
		for _, key := range sortedKeys(m.cache[loadBalancers]) {
			if targetsync.Manages(m.cache[loadBalancers][key].(*clusterv1.LoadBalancer)) {
				m.targetSyncQueue.Add(reconcile.Request{NamespacedName: key})
			}
		}
	}
}

// machineCache reads Machines from a manager's cache.
type machineCache struct {
	client.Reader // Unimplemented methods panic.
	m             *manager
}

func (c machineCache) List(_ context.Context, list client.ObjectList, opts ...client.ListOption) error {
	var o client.ListOptions
	o.ApplyOptions(opts)
	l, ok := list.(*unstructured.UnstructuredList)
	if !ok {
		return fmt.Errorf("simulation: unexpected list of %T", list)
	}
	for _, key := range sortedKeys(c.m.cache[machineKind]) {
		if key.Namespace == o.Namespace {
			l.Items = append(l.Items, *c.m.cache[machineKind][key].(*unstructured.Unstructured))
		}
	}
	return nil
}

// List lists Machines or TargetGroups from the API server.
func (r *liveReader) List(_ context.Context, list client.ObjectList, opts ...client.ListOption) error {
	var o client.ListOptions
	o.ApplyOptions(opts)
	if l, ok := list.(*v1alpha1.TargetGroupList); ok {
		all, err := r.m.link.list(targetGroups)
		for _, x := range all {
			if x.GetNamespace() == o.Namespace && o.LabelSelector.Matches(labels.Set(x.GetLabels())) {
				l.Items = append(l.Items, *x.(*v1alpha1.TargetGroup).DeepCopy())
			}
		}
		return err
	}
	l, ok := list.(*unstructured.UnstructuredList)
	if !ok {
		return fmt.Errorf("simulation: unexpected list of %T", list)
	}
	all, err := r.m.link.list(machineKind)
	for _, x := range all {
		if x.GetNamespace() == o.Namespace {
			l.Items = append(l.Items, *x.(*unstructured.Unstructured))
		}
	}
	return err
}

func kindOfUnstructured(o *unstructured.Unstructured) kind {
	if o.GetKind() == machineGVK.Kind {
		return machineKind
	}
	return clusterKind
}

// ownerOf returns the name of the LoadBalancer that g belongs to if g was generated from Machines,
// and "" otherwise.
func ownerOf(g *v1alpha1.TargetGroup) string {
	if g.Labels[v1alpha1.LabelGeneratedFrom] != string(targetstate.Machines) {
		return ""
	}
	return g.Labels[v1alpha1.LabelLoadBalancerName]
}

func controlKey(name string) types.NamespacedName {
	return types.NamespacedName{Namespace: operatorName, Name: name}
}
