// Package syncer keeps the agent's objects in the hub in sync with the objects of a tenant cluster. It
// handles what all kinds of objects have in common: the order of writes, stale caches, retries, name
// conflicts, and either cluster being restored from a backup.
//
// Each kind of tenant object, such as Services, has a Source. Most of the work is split between three types:
//
//   - An Adapter computes the hub objects for one tenant object, such as a LoadBalancer for a Service.
//   - A Loop is the reconciler that calls an Adapter, and deletes hub objects that are no longer needed.
//   - A Writer makes the changes in the hub. A Source with its own reconciler uses it directly.
//
// The origin of a hub object is the tenant object for which it was created, such as Service/default/web.
//
// Start reading at Loop.reconcile in loop.go, and then Writer.Apply in writer.go. To add a Source, implement
// an Adapter and pass it to NewLoop.
package syncer

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
)

const (
	// ReconcileTimeout is the maximum duration of one reconcile. It allows for several slow requests in a row.
	ReconcileTimeout = 30 * time.Second
	// ReportDelay is how long a transient problem must last before the user sees it.
	ReportDelay = 15 * time.Second
	// DeletionPollInterval is the requeue delay while a hub object is terminating.
	DeletionPollInterval = 5 * time.Second
	// RetentionPollInterval is how often the agent rechecks a hub object whose source, such as a
	// Service, is missing from the tenant cluster.
	RetentionPollInterval = 10 * time.Minute
)

// Key identifies an object in the tenant cluster.
type Key = types.NamespacedName

// Object is a pointer to an API type. Nil stands for an object that does not exist.
type Object interface {
	comparable
	client.Object
}

// Source syncs one kind of tenant object to the hub.
type Source interface {
	// Controllers returns the controllers to run.
	Controllers() []Controller
	// Resync writes the objects that are missing or outdated after a hub restore. done is true if
	// there was nothing to write, apart from objects that the hub permanently rejects.
	Resync(ctx context.Context, hub *Snapshot) (done bool, err error)
}

// Env holds the dependencies that all sources share.
type Env struct {
	// Tenant and Hub read from caches. Callers must not modify the returned objects.
	Tenant client.Client
	Hub    client.Reader
	// HubAccess lets a Writer change the hub.
	HubAccess *HubAccess
	// TenantLive and HubLive read from the API servers.
	TenantLive, HubLive client.Reader
	// Pods reads the cached addresses of the tenant cluster's Pods, Nodes and Services. If it is nil,
	// endpoints and named hosts are not verified.
	Pods client.Reader
	// SecretNamespaces says which Secrets Tenant has. Reading any other is an error.
	SecretNamespaces secretcopy.Namespaces
	// LookupIP replaces the system's DNS resolver, unless it is nil.
	LookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
	// NodePorts is nil if nothing waits for node ports.
	NodePorts NodePorts
	// Aliases is nil if tunnels are not supported.
	Aliases Aliases
	// DirectProbe is nil if nothing maintains the probe Service.
	DirectProbe DirectProbe
	// Namespace is the tenant's namespace in the hub.
	Namespace string
	// ClusterUID and HubUID identify the tenant cluster and the hub. HubUID is empty if the agent
	// lacks permission to read it.
	ClusterUID, HubUID string
	// ClusterID marks the hub objects of this cluster, as opposed to those of a previous cluster of the Tenant.
	ClusterID clusterid.ID
	Defaults  Defaults
	// Conflicts is the client behind Tenant, or nil if competing writers are not detected.
	Conflicts *ConflictClient
	// NodeAddressType is the preferred type of Node address. It defaults to InternalIP.
	NodeAddressType v1.NodeAddressType
	// KubeProxyPort is the port of kube-proxy's health endpoint on the Nodes.
	KubeProxyPort uint16
	// Watches records the failures to start a watch. It may be nil.
	Watches *watchhealth.Monitor
	// Emit records an event in the tenant cluster without blocking.
	Emit    func(Event)
	Log     *slog.Logger
	Metrics *Metrics

	// takeovers measures how long this agent has been waiting to take over objects.
	takeovers Timers
}

// DirectProbe makes the tenant's Nodes answer the probes for direct forwarding.
type DirectProbe interface {
	// Ensure creates the probe Service unless it exists. It returns why the Service is incomplete, or nil.
	Ensure(context.Context) error
}

// HubKey returns the key of an object in the tenant's hub namespace.
func (e *Env) HubKey(name string) Key { return Key{Namespace: e.Namespace, Name: name} }

// Defaults provides the hub's settings for this tenant. Its methods return zero values until the
// agent has read the settings from the hub.
type Defaults interface {
	Synced() bool
	Class() string
	Masquerades(class string) bool
	// CheckClass returns why the Tenant cannot use a class, or nil.
	CheckClass(name string) *diagnostic.Problem
	AddressPools(class string) []string
	Proxied(class string) (yes, known bool)
	TargetType() v1alpha1.TargetType
	// Tenant and LoadBalancerClass return cached objects, or nil. Callers must not modify them.
	Tenant() *v1alpha1.Tenant
	LoadBalancerClass(name string) *v1alpha1.LoadBalancerClass
	// SettingsChanged returns a new channel that receives an event when another method's result may
	// have changed.
	SettingsChanged() <-chan event.GenericEvent
}

// Event describes a Kubernetes event.
type Event struct {
	// About is the object that the event refers to. The zero value stands for the whole cluster.
	About v1.ObjectReference
	// Name is the name of the Event object. A fixed name prevents duplicate events across agent
	// replicas and restarts. If Name is empty, a unique name is generated.
	Name         string
	Warning      bool
	Reason, Note string
}

// Snapshot holds the hub's TargetGroups as read from the API server, bypassing the cache.
type Snapshot struct {
	Groups []v1alpha1.TargetGroup
	ByName map[string]*v1alpha1.TargetGroup
	// ByOrigin is keyed by the tenant object that the groups were created for, such as
	// Service/default/web.
	ByOrigin map[string][]v1alpha1.TargetGroup
}

// NewSnapshot returns a Snapshot of groups, indexed by name and by origin.
func NewSnapshot(groups []v1alpha1.TargetGroup) *Snapshot {
	s := &Snapshot{Groups: groups, ByName: map[string]*v1alpha1.TargetGroup{}, ByOrigin: map[string][]v1alpha1.TargetGroup{}}
	for i, g := range groups {
		origin := g.Annotations[v1alpha1.AnnotationOrigin]
		s.ByName[g.Name], s.ByOrigin[origin] = &groups[i], append(s.ByOrigin[origin], g)
	}
	return s
}

// List lists the objects of one kind and returns them in a map keyed by namespace and name.
func List[T Object](ctx context.Context, from client.Reader, list client.ObjectList, opts ...client.ListOption) (map[Key]T, error) {
	if err := from.List(ctx, list, opts...); err != nil {
		return nil, fmt.Errorf("listing %s objects: %w", kindOf(newObject[T]()), err)
	}
	all := map[Key]T{}
	return all, meta.EachListItem(list, func(item runtime.Object) error {
		obj := item.(T)
		all[client.ObjectKeyFromObject(obj)] = obj
		return nil
	})
}

// Get returns an object, or nil if it does not exist.
func Get[T Object](ctx context.Context, from client.Reader, key Key) (T, error) {
	var none T
	obj := newObject[T]()
	switch err := from.Get(ctx, key, obj); {
	case apierrors.IsNotFound(err):
		return none, nil
	case err != nil:
		return none, fmt.Errorf("reading %s %s: %w", kindOf(obj), key, err)
	}
	return obj, nil
}

// Soonest returns the shorter of two requeue delays, where 0 means no requeue.
func Soonest(a, b time.Duration) time.Duration {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

func newObject[T Object]() T { return reflect.New(reflect.TypeFor[T]().Elem()).Interface().(T) }

func kindOf(obj client.Object) string { return reflect.TypeOf(obj).Elem().Name() }

// exists reports whether obj is neither a nil interface nor a nil pointer.
func exists(obj client.Object) bool { return obj != nil && !reflect.ValueOf(obj).IsNil() }
