package proxyfencing

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func TestMayFence(t *testing.T) {
	dead := &proxystate.Proxy{Name: "dead"}
	serving := func(change func(*proxystate.Proxy)) *proxystate.Proxy {
		p := &proxystate.Proxy{Name: "other", Live: true, Renewed: true, Reported: true, Applied: proxystate.Vector{proxystate.Addresses: 9}}
		change(p)
		return p
	}
	frozen := func(p *proxystate.Proxy) { p.HubChanged, p.Applied = v1alpha1.ReasonHubRestored, proxystate.Vector{} }
	plain := serving(func(*proxystate.Proxy) {})
	for name, c := range map[string]struct {
		pool []*proxystate.Proxy
		may  bool
	}{
		"healthy peer":                   {[]*proxystate.Proxy{dead, plain}, true},
		"no peer":                        {[]*proxystate.Proxy{dead}, false},
		"peer unreachable":               {[]*proxystate.Proxy{dead, serving(func(p *proxystate.Proxy) { p.Live = false })}, false},
		"peer starting":                  {[]*proxystate.Proxy{dead, serving(func(p *proxystate.Proxy) { p.Reported = false })}, false},
		"peer fenced":                    {[]*proxystate.Proxy{dead, serving(func(p *proxystate.Proxy) { p.OutOfService = true })}, false},
		"peer has not renewed its Lease": {[]*proxystate.Proxy{dead, serving(func(p *proxystate.Proxy) { p.Renewed = false })}, false},
		"peer frozen":                    {[]*proxystate.Proxy{dead, serving(frozen)}, false},
		"second peer frozen":             {[]*proxystate.Proxy{dead, plain, serving(frozen)}, false},
		"peer waits for an agent":        {[]*proxystate.Proxy{dead, serving(func(p *proxystate.Proxy) { p.HubChanged = v1alpha1.ReasonHubRestored })}, false},
		"second peer waits for an agent": {[]*proxystate.Proxy{dead, plain, serving(func(p *proxystate.Proxy) { p.HubChanged = v1alpha1.ReasonHubRestored })}, true},
		"proxy frozen":                   {[]*proxystate.Proxy{{Name: "dead", HubChanged: v1alpha1.ReasonHubRestored}, plain}, false},
		"proxy live":                     {[]*proxystate.Proxy{{Name: "dead", Live: true, Renewed: true}, plain}, false},
		"proxy already fenced":           {[]*proxystate.Proxy{{Name: "dead", OutOfService: true}, plain}, false},
		"proxy not in the pool":          {[]*proxystate.Proxy{plain}, false},
	} {
		if may := mayFence("dead", c.pool); may != c.may {
			t.Errorf("%s: mayFence() = %v, want %v", name, may, c.may)
		}
	}
}

func classOf(proxies, addresses string) *v1alpha1.LoadBalancerClassSpec {
	return &v1alpha1.LoadBalancerClassSpec{AddressPools: []string{addresses}, Proxy: &v1alpha1.ClassProxy{Pool: proxies}}
}

// A missing Machine is not enough to mark its proxy as out of service, because a partially restored
// hub can have Proxies but no Machines yet.
func TestMissingMachineAloneDoesNotFenceProxy(t *testing.T) {
	for name, c := range map[string]struct {
		hasLease, poolRestoring, machine, fenced bool
		class                                    *v1alpha1.LoadBalancerClassSpec
		allocatedPools                           []string // The AddressPools with addresses allocated to the proxy pool.
	}{
		"gone":                                   {hasLease: true, fenced: true},
		"there":                                  {hasLease: true, machine: true},
		"without a Lease":                        {},
		"restoring, no class":                    {hasLease: true, poolRestoring: true},
		"restoring the class's pool":             {hasLease: true, poolRestoring: true, class: classOf("edge", "public")},
		"restoring an unrelated pool":            {hasLease: true, poolRestoring: true, class: classOf("edge", "private"), fenced: true},
		"restoring, no class for the proxy pool": {hasLease: true, poolRestoring: true, class: classOf("core", "public")},
		"Machine exists, no Lease":               {machine: true},
		"restoring a pool with allocations":      {hasLease: true, poolRestoring: true, class: classOf("edge", "private"), allocatedPools: []string{"public"}},
	} {
		t.Run(name, func(t *testing.T) {
			kind := machineKinds()[0]
			scheme := runtime.NewScheme()
			if err := v1alpha1.AddToScheme(scheme); err != nil {
				t.Fatal(err)
			}
			scheme.AddKnownTypeWithName(kind, &unstructured.Unstructured{})
			scheme.AddKnownTypeWithName(kind.GroupVersion().WithKind("MachineList"), &unstructured.UnstructuredList{})
			ref := &v1alpha1.MachineReference{Namespace: "machines", Name: "m"}
			dead := proxy("dead", ref)
			objects := []client.Object{dead, &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "public"}, Spec: v1alpha1.AddressPoolSpec{Restoring: c.poolRestoring}}}
			if c.class != nil {
				objects = append(objects, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "edge"}, Spec: *c.class})
			}
			if c.machine {
				m := &unstructured.Unstructured{}
				m.SetGroupVersionKind(kind)
				m.SetNamespace(ref.Namespace)
				m.SetName(ref.Name)
				objects = append(objects, m)
			}
			hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(objects...).Build()
			kinds := meta.NewDefaultRESTMapper(nil)
			kinds.Add(kind, meta.RESTScopeNamespace)

			clock := time.Now()
			log := slog.New(slog.DiscardHandler)
			last := lease("dead", 1)
			proxies := proxytracker.New(proxytracker.Options{Logger: log, Now: func() time.Time { return clock }, Lease: func(context.Context, string) (*coordinationv1.Lease, error) { return last, nil }})
			r := New(Options{Logger: log, Client: hub, Reader: hub, RESTMapper: kinds, Tracker: proxies, PoolsServedBy: func(string) []string { return c.allocatedPools }})
			proxies.SetProxy(dead)
			proxies.SetProxy(proxy("other", nil))
			if c.hasLease {
				proxies.AddInitialLease(last)
			}
			clock = clock.Add(proxystate.LeaseTimeout)
			proxies.SetLease(lease("other", 2))
			proxies.ExpireLeases(t.Context())
			key := client.ObjectKeyFromObject(dead)
			if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
				t.Fatal(err)
			}
			p := &v1alpha1.Proxy{}
			if err := hub.Get(t.Context(), key, p); err != nil || (p.Spec.Fenced != nil) != c.fenced {
				t.Errorf("got spec.fenced %+v, error %v, want fenced = %v", p.Spec.Fenced, err, c.fenced)
			}
		})
	}
}

func TestOwnFenceIsLiftedWhenNodeAndProxyReturn(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		by                               string
		noNode, stopped, unaware, lifted bool
	}{
		"both have returned":           {by: fencedForNode, lifted: true},
		"Node is missing":              {by: fencedForNode, noNode: true},
		"proxy is not running":         {by: fencedForNode, stopped: true},
		"proxy has not seen the fence": {by: fencedForNode, unaware: true},
		"fenced for another reason":    {by: FencedBy},
		"fenced by an administrator":   {by: "admin"},
	} {
		t.Run(name, func(t *testing.T) {
			p := proxy("hub-2", nil)
			p.Annotations = map[string]string{v1alpha1.AnnotationNode: p.Name}
			p.Spec.Fenced = &v1alpha1.Fence{By: c.by}
			if !c.unaware {
				p.Status.AppliedResourceVersions = nil
			}
			objects := []client.Object{p}
			if !c.noNode {
				objects = append(objects, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: p.Name}})
			}
			hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(objects...).Build()

			log := slog.New(slog.DiscardHandler)
			tracker := proxytracker.New(proxytracker.Options{Logger: log, Now: time.Now})
			r := New(Options{Logger: log, Client: hub, Reader: hub, Tracker: tracker})
			tracker.SetProxy(p)
			tracker.AddInitialLease(lease(p.Name, 1))
			if !c.stopped {
				tracker.SetLease(lease(p.Name, 2))
			}

			key := client.ObjectKeyFromObject(p)
			if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
				t.Fatal(err)
			}
			got := &v1alpha1.Proxy{}
			if err := hub.Get(t.Context(), key, got); err != nil || (got.Spec.Fenced == nil) != c.lifted {
				t.Errorf("got spec.fenced %+v, error %v, want lifted = %t", got.Spec.Fenced, err, c.lifted)
			}
		})
	}
}

func proxy(name string, machine *v1alpha1.MachineReference) *v1alpha1.Proxy {
	return &v1alpha1.Proxy{
		ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.ProxySpec{Pool: "edge", MachineRef: machine},
		Status: v1alpha1.ProxyStatus{InstanceID: "b", Phase: v1alpha1.ProxyServing, AppliedResourceVersions: v1alpha1.ResourceVersions{proxystate.Addresses: "9"}},
	}
}

func lease(name string, at int64) *coordinationv1.Lease {
	renewed := metav1.NewMicroTime(time.Unix(at, 0))
	return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{v1alpha1.AnnotationInstanceID: "b"}}, Spec: coordinationv1.LeaseSpec{RenewTime: &renewed}}
}
