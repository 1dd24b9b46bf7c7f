package agent

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/aliases"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/policy"
	"fairlead.dev/fairlead/internal/translate"
	"k8s.io/apimachinery/pkg/types"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
)

// defaults provides the default LoadBalancerClass and target type for Services, from a cache of hub
// objects. The agent does not wait for the cache at startup. Until the cache has synced, the agent
// creates LoadBalancers without a class, and the manager sets the default.
type defaults struct {
	hub    cache.Cache
	tenant string
	synced atomic.Bool
	// changed is called when the Tenant is bound to another cluster or reports a hub restore.
	changed func()
	// lastTargetType holds the Tenant's v1alpha1.TargetType once it is known.
	lastTargetType atomic.Value
	aliases        *aliases.Table

	mu          sync.Mutex
	subscribers []chan event.GenericEvent
}

// Start fills the cache until ctx ends.
func (d *defaults) Start(ctx context.Context) error {
	for _, kind := range []client.Object{&v1alpha1.Tenant{}, &v1alpha1.LoadBalancerClass{}} {
		informer, err := d.hub.GetInformer(ctx, kind, cache.BlockUntilSynced(false))
		if err != nil {
			return fmt.Errorf("watching classes: %w", err)
		}
		if _, err := informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{AddFunc: d.observe, UpdateFunc: d.update}); err != nil {
			return fmt.Errorf("watching %T: %w", kind, err)
		}
	}
	go func() {
		d.synced.Store(d.hub.WaitForCacheSync(ctx))
		d.notify()
	}()
	return d.hub.Start(ctx)
}

func (d *defaults) observe(obj any) {
	if t, ok := obj.(*v1alpha1.Tenant); ok {
		d.lastTargetType.Store(cmp.Or(t.Spec.TargetType, v1alpha1.TargetTypeNodePort))
	}
	d.notify()
}

func (d *defaults) notify() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.subscribers {
		select {
		case c <- event.GenericEvent{Object: &v1alpha1.Tenant{}}:
		default:
		}
	}
}

// Synced reports whether the Tenant and the classes have been read from the hub.
func (d *defaults) Synced() bool { return d.synced.Load() }

// lookup reads a cached object into obj and reports whether it was found.
func (d *defaults) lookup(name string, obj client.Object) bool {
	return d.Synced() && d.hub.Get(context.Background(), types.NamespacedName{Name: name}, obj) == nil
}

// Masquerades reports whether a class uses proxies that replace client addresses with their own.
func (d *defaults) Masquerades(class string) bool {
	c := &v1alpha1.LoadBalancerClass{}
	return d.lookup(class, c) && c.Spec.Proxy != nil && c.Spec.Proxy.SourceIP != v1alpha1.SourceIPPreserve
}

// TargetType returns the Tenant's target type, or "" if it is not known yet.
func (d *defaults) TargetType() v1alpha1.TargetType {
	if d.aliases != nil && d.aliases.Active() {
		return syncer.TargetTypeTunnel
	}
	t, _ := d.lastTargetType.Load().(v1alpha1.TargetType)
	return t
}

// SettingsChanged signals a change of the Tenant or a class.
func (d *defaults) SettingsChanged() <-chan event.GenericEvent {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := make(chan event.GenericEvent, 1)
	d.subscribers = append(d.subscribers, c)
	return c
}

// Tenant implements syncer.Defaults.
func (d *defaults) Tenant() *v1alpha1.Tenant {
	if t := (&v1alpha1.Tenant{}); d.lookup(d.tenant, t) {
		return t
	}
	return nil
}

// LoadBalancerClass implements syncer.Defaults.
func (d *defaults) LoadBalancerClass(name string) *v1alpha1.LoadBalancerClass {
	if c := (&v1alpha1.LoadBalancerClass{}); d.lookup(name, c) {
		return c
	}
	return nil
}

func (d *defaults) update(old, next any) {
	if a, b := old.(client.Object), next.(client.Object); a.GetGeneration() != b.GetGeneration() || a.GetUID() != b.GetUID() {
		d.observe(next)
	}
	before, ok := old.(*v1alpha1.Tenant)
	after, ok2 := next.(*v1alpha1.Tenant)
	if ok && ok2 && (before.BoundClusterUID() != after.BoundClusterUID() || before.Status.HubEpoch != after.Status.HubEpoch) {
		d.changed()
	}
}

// Class returns the Tenant's default class, or else the oldest class that is marked as default. It
// returns "" if there is none or the cache has not synced.
func (d *defaults) Class() string {
	if !d.synced.Load() {
		return ""
	}
	ctx := context.Background() // cache reads do not block
	t := &v1alpha1.Tenant{}
	if d.hub.Get(ctx, types.NamespacedName{Name: d.tenant}, t) != nil {
		t = nil
	}
	list := &v1alpha1.LoadBalancerClassList{}
	if d.hub.List(ctx, list, client.UnsafeDisableDeepCopy) != nil {
		return ""
	}
	return policy.DefaultClass(t, policy.Items(list.Items))
}

// CheckClass implements syncer.Defaults.
func (d *defaults) CheckClass(name string) *diag.Problem {
	t, class := &v1alpha1.Tenant{}, &v1alpha1.LoadBalancerClass{}
	if !d.lookup(d.tenant, t) {
		return diag.Problemf(clusterv1.ReasonPending, "the load balancer classes have not been read yet")
	}
	if !d.lookup(name, class) {
		class = nil
	}
	for _, p := range translate.Validate(&clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClassName: name}}, class, t) {
		if p.Field == "spec.className" {
			return &diag.Problem{Reason: p.Reason, Message: p.Message}
		}
	}
	return nil
}

// AddressPools returns the pools of a class, or nil if the class is not in the cache.
func (d *defaults) AddressPools(class string) []string {
	if c := (&v1alpha1.LoadBalancerClass{}); d.lookup(class, c) {
		return c.Spec.AddressPools
	}
	return nil
}

// Proxied reports whether Fairlead proxies implement a class. known is false if the class is not in
// the cache.
func (d *defaults) Proxied(class string) (yes, known bool) {
	c := &v1alpha1.LoadBalancerClass{}
	if !d.lookup(class, c) {
		return false, false
	}
	return c.Spec.Proxy != nil, true
}
