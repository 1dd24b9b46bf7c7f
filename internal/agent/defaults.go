package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/tunnel/aliases"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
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
	hub        cache.Cache
	tenantName string
	log        *slog.Logger
	synced     atomic.Bool
	// changed is called when the Tenant is bound to another cluster, reports a hub restore, or gains or loses
	// a setting that this version lacks.
	changed func()
	// tenant is the last copy that was read. It outlives its ConfigMap, whose deletion must not affect traffic.
	tenant  atomic.Pointer[v1alpha1.Tenant]
	aliases *aliases.Table

	mu          sync.Mutex
	subscribers []chan event.GenericEvent
}

// Start watches the Tenant's copy and the LoadBalancerClasses in the hub until ctx ends. It notifies the sources
// after the first sync and after each change, so that they reconcile with the new settings.
func (d *defaults) Start(ctx context.Context) error {
	handlers := map[client.Object]toolscache.ResourceEventHandlerFuncs{
		&v1.ConfigMap{}:               {AddFunc: d.observeTenant, UpdateFunc: func(_, next any) { d.observeTenant(next) }},
		&v1alpha1.LoadBalancerClass{}: {AddFunc: func(any) { d.notify() }, UpdateFunc: d.updateClass},
	}
	var delivered []toolscache.InformerSynced
	for kind, handler := range handlers {
		informer, err := d.hub.GetInformer(ctx, kind, cache.BlockUntilSynced(false))
		if err != nil {
			return fmt.Errorf("watching %T: %w", kind, err)
		}
		registration, err := informer.AddEventHandler(handler)
		if err != nil {
			return fmt.Errorf("watching %T: %w", kind, err)
		}
		delivered = append(delivered, registration.HasSynced)
	}

	go func() {
		d.synced.Store(d.hub.WaitForCacheSync(ctx) && toolscache.WaitForCacheSync(ctx.Done(), delivered...))
		d.notify()
	}()
	return d.hub.Start(ctx)
}

// observeTenant handles a new version of the ConfigMap in which the manager publishes the Tenant to the agent. A
// changed spec notifies the sources. A new cluster binding or a hub restore calls d.changed, so that the agent checks
// whether it must register again.
func (d *defaults) observeTenant(configMap any) {
	published, err := tenantcopy.Decode(configMap.(*v1.ConfigMap), d.tenantName)
	if err != nil {
		d.log.Error("failed to read the Tenant's settings", "err", err)
		return
	}

	next := published.Tenant
	old := d.tenant.Swap(next)
	if old == nil || specChanged(old, next) {
		d.notify()
	}
	if old == nil {
		return
	}
	if old.BoundClusterUID() != next.BoundClusterUID() || old.Status.HubEpoch != next.Status.HubEpoch || !skew.SameEffect(old, next) {
		d.changed()
	}
}

func (d *defaults) updateClass(old, next any) {
	if specChanged(old.(client.Object), next.(client.Object)) {
		d.notify()
	}
}

func specChanged(old, next client.Object) bool {
	return old.GetGeneration() != next.GetGeneration() || old.GetUID() != next.GetUID() || !skew.SameEffect(old, next)
}

// notify signals all subscribers of SettingsChanged without blocking. A pending signal also covers this change.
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
		return targettype.Tunnel
	}
	if t := d.tenant.Load(); t != nil {
		return cmp.Or(t.Spec.TargetType, v1alpha1.TargetTypeNodePort)
	}
	return ""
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
	if !d.Synced() {
		return nil
	}
	return d.tenant.Load()
}

// LoadBalancerClass implements syncer.Defaults.
func (d *defaults) LoadBalancerClass(name string) *v1alpha1.LoadBalancerClass {
	if c := (&v1alpha1.LoadBalancerClass{}); d.lookup(name, c) {
		return c
	}
	return nil
}

// Class returns the Tenant's default class, or else the oldest class that is marked as default. It
// returns "" if there is none or the cache has not synced.
func (d *defaults) Class() string {
	if !d.synced.Load() {
		return ""
	}
	ctx := context.Background() // cache reads do not block
	list := &v1alpha1.LoadBalancerClassList{}
	if d.hub.List(ctx, list, client.UnsafeDisableDeepCopy) != nil {
		return ""
	}
	return tenancy.DefaultClass(d.Tenant(), tenancy.Items(list.Items))
}

// CheckClass implements syncer.Defaults. It returns why the tenant cannot use a LoadBalancerClass, or nil, so that
// the agent does not move a working object to a class that the hub would reject.
func (d *defaults) CheckClass(name string) *diagnostic.Problem {
	t, class := d.Tenant(), &v1alpha1.LoadBalancerClass{}
	if t == nil {
		return diagnostic.Problemf(clusterv1.ReasonPending, "the load balancer classes have not been read yet")
	}
	if !d.lookup(name, class) {
		class = nil
	}
	for _, p := range translate.Validate(&clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClassName: name}}, class, t) {
		if p.Field == "spec.className" {
			return &diagnostic.Problem{Reason: p.Reason, Message: p.Message}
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
