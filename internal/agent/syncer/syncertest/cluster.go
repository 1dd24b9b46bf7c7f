// Package syncertest runs a syncer.Source against fake clusters, so that its tests need no API server and no
// real time. Inside a synctest bubble, create the clusters with NewTenant and NewHub, and pass them to Start.
package syncertest

import (
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	clienttesting "k8s.io/client-go/testing"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// Cluster adds to a fake client what a source needs from an API server: UIDs, generations, the defaults
// of Services, and watch events. Its reads are never stale.
type Cluster struct {
	client.Client
	decoder runtime.Decoder
	// dropFinalizers makes a deletion immediate.
	dropFinalizers bool

	mu       sync.Mutex
	admit    func(client.Object) error
	observe  func(before, after client.Object)
	writes   int
	objects  map[reflect.Type]map[syncer.Key]client.Object
	handlers map[reflect.Type][]toolscache.ResourceEventHandler

	// indexers has a toolscache.Indexer for each Go type. Handlers read it while mu is held.
	indexers sync.Map
}

// NewTenant returns an empty tenant cluster.
func NewTenant(scheme *runtime.Scheme) *Cluster {
	decoder := serializer.NewCodecFactory(scheme).UniversalDeserializer()
	// The default tracker manages fields, and is slow to create.
	tracker := clienttesting.NewObjectTracker(scheme, decoder)
	builder := fake.NewClientBuilder().WithStatusSubresource(&ingressv1.IngressClassParameters{})
	return &Cluster{
		Client:   builder.WithScheme(scheme).WithObjectTracker(tracker).Build(),
		decoder:  decoder,
		objects:  map[reflect.Type]map[syncer.Key]client.Object{},
		handlers: map[reflect.Type][]toolscache.ResourceEventHandler{},
	}
}

// NewHub returns an empty hub. It removes the finalizers of a deleted object, as the manager would.
func NewHub(scheme *runtime.Scheme) *Cluster {
	hub := NewTenant(scheme)
	hub.dropFinalizers = true
	return hub
}

// SetAdmission sets a function that sees each applied object before it is stored. It can reject the
// object, or set its status.
func (c *Cluster) SetAdmission(admit func(client.Object) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.admit = admit
}

// Observe makes each later write call observe, which must neither use the Cluster nor modify the objects. Either is nil
// if the object does not exist.
func (c *Cluster) Observe(observe func(before, after client.Object)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.observe = observe
}

// Writes returns the number of write requests so far, including failed ones.
func (c *Cluster) Writes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writes
}

// All returns copies of the objects of type T, sorted by namespace and name.
func All[T client.Object](c *Cluster) []T {
	c.mu.Lock()
	defer c.mu.Unlock()

	var all []T
	for _, obj := range c.sorted(reflect.TypeFor[T]()) {
		all = append(all, obj.(T))
	}
	return all
}

func (c *Cluster) sorted(kind reflect.Type) []client.Object {
	byName := func(a, b syncer.Key) int { return strings.Compare(a.String(), b.String()) }

	var objects []client.Object
	for _, key := range slices.SortedFunc(maps.Keys(c.objects[kind]), byName) {
		objects = append(objects, clone(c.objects[kind][key]))
	}
	return objects
}

// Create implements client.Client. A NodePort Service gets the node ports 30000 + port % 1000.
func (c *Cluster) Create(ctx context.Context, obj client.Object, opts ...client.CreateOption) error {
	if options := (&client.CreateOptions{}).ApplyOptions(opts); len(options.DryRun) > 0 {
		return nil
	}
	setDefaults(obj)
	return c.write(ctx, obj, func(client.Object) error { return c.Client.Create(ctx, obj, opts...) })
}

// Update implements client.Client.
func (c *Cluster) Update(ctx context.Context, obj client.Object, opts ...client.UpdateOption) error {
	return c.write(ctx, obj, func(client.Object) error { return c.Client.Update(ctx, obj, opts...) })
}

// Patch implements client.Client.
func (c *Cluster) Patch(ctx context.Context, obj client.Object, patch client.Patch, opts ...client.PatchOption) error {
	return c.write(ctx, obj, func(client.Object) error { return c.Client.Patch(ctx, obj, patch, opts...) })
}

// Delete implements client.Client.
func (c *Cluster) Delete(ctx context.Context, obj client.Object, opts ...client.DeleteOption) error {
	return c.write(ctx, obj, func(current client.Object) error {
		if c.dropFinalizers && current != nil {
			released := clone(current)
			released.SetFinalizers(nil)
			if err := c.Client.Update(ctx, released); err != nil {
				return err
			}
		}
		return c.Client.Delete(ctx, obj, opts...)
	})
}

// Apply implements client.Client for an unstructured object with a spec. It replaces everything but the
// status, as server-side apply does if there is one field manager.
func (c *Cluster) Apply(ctx context.Context, configuration runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
	encoded, err := json.Marshal(configuration)
	if err != nil {
		return err
	}
	decoded, _, err := c.decoder.Decode(encoded, nil, nil)
	if err != nil {
		return err
	}

	next := decoded.(client.Object)
	if err := c.write(ctx, next, func(current client.Object) error { return c.replace(ctx, current, next) }); err != nil {
		return err
	}
	configuration.(metav1.Object).SetResourceVersion(next.GetResourceVersion())
	return nil
}

// replace stores next for Apply, unless the admission function rejects it. current is nil for a new object.
func (c *Cluster) replace(ctx context.Context, current, next client.Object) error {
	setDefaults(next)
	if current != nil {
		keepServerFields(clone(current), next)
	}
	if c.admit != nil {
		if err := c.admit(next); err != nil {
			return err
		}
	}

	if current == nil {
		return c.Client.Create(ctx, next)
	}
	return c.Client.Update(ctx, next)
}

// keepServerFields copies to next the fields that an API server maintains across an update, and increments
// the generation if the spec has changed.
func keepServerFields(current, next client.Object) {
	next.SetResourceVersion(current.GetResourceVersion())
	next.SetCreationTimestamp(current.GetCreationTimestamp())

	generation := current.GetGeneration()
	if !equality.Semantic.DeepEqual(fieldOf(current, "Spec").Interface(), fieldOf(next, "Spec").Interface()) {
		generation++
	}
	next.SetGeneration(generation)

	if status := fieldOf(next, "Status"); status.IsValid() {
		status.Set(fieldOf(current, "Status"))
	}
}

// Status implements client.Client.
func (c *Cluster) Status() client.SubResourceWriter {
	return statusWriter{SubResourceWriter: c.Client.Status(), cluster: c}
}

type statusWriter struct {
	client.SubResourceWriter
	cluster *Cluster
}

func (w statusWriter) Patch(ctx context.Context, obj client.Object, patch client.Patch, opts ...client.SubResourcePatchOption) error {
	return w.cluster.write(ctx, obj, func(client.Object) error { return w.SubResourceWriter.Patch(ctx, obj, patch, opts...) })
}

func (w statusWriter) Update(ctx context.Context, obj client.Object, opts ...client.SubResourceUpdateOption) error {
	return w.cluster.write(ctx, obj, func(client.Object) error { return w.SubResourceWriter.Update(ctx, obj, opts...) })
}

// write performs every change to the cluster. It calls change with the stored version of obj, or nil. It then
// reads the result back, updates the indexes and sends the watch event.
func (c *Cluster) write(ctx context.Context, obj client.Object, change func(current client.Object) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writes++

	kind, key := reflect.TypeOf(obj), client.ObjectKeyFromObject(obj)
	if c.objects[kind] == nil {
		c.objects[kind] = map[syncer.Key]client.Object{}
	}
	before := c.objects[kind][key]

	// Even a failed write can have an effect: removing the last finalizer may return NotFound.
	changeErr := change(before)

	after := clone(obj)
	err := c.Get(ctx, key, after)
	if client.IgnoreNotFound(err) != nil {
		return err
	}
	if err == nil {
		c.objects[kind][key] = after
		err = c.indexer(kind).Update(after)
	} else {
		after = nil
		delete(c.objects[kind], key)
		err = c.indexer(kind).Delete(obj)
	}
	if err != nil {
		return err
	}

	if c.observe != nil {
		c.observe(before, after)
	}
	for _, handler := range c.handlers[kind] {
		notify(handler, before, after)
	}
	return changeErr
}

// notify sends handler the informer event for a write to the fake cluster. before is nil for a creation, and
// after is nil for a deletion. A write that changed nothing sends no event.
func notify(handler toolscache.ResourceEventHandler, before, after client.Object) {
	switch {
	case before == nil && after == nil:
	case before == nil:
		handler.OnAdd(after, false)
	case after == nil:
		handler.OnDelete(before)
	case before.GetResourceVersion() != after.GetResourceVersion():
		handler.OnUpdate(before, after)
	}
}

// setDefaults fills in the fields that a real API server would set on a new object, for the fake cluster in
// tests.
func setDefaults(obj client.Object) {
	// The UID does not depend on the order of writes, because golden files contain it.
	obj.SetUID(types.UID("uid-" + obj.GetNamespace() + "-" + obj.GetName()))
	obj.SetGeneration(1)
	obj.SetCreationTimestamp(metav1.Now())

	if svc, ok := obj.(*v1.Service); ok {
		setServiceDefaults(svc)
	}
}

// setServiceDefaults imitates the API server's defaults and node port allocation for the fake cluster. A node
// port depends only on the Service's port, so that tests are repeatable.
func setServiceDefaults(svc *v1.Service) {
	if len(svc.Spec.IPFamilies) == 0 {
		svc.Spec.IPFamilies = []v1.IPFamily{v1.IPv4Protocol}
	}
	for i := range svc.Spec.Ports {
		port := &svc.Spec.Ports[i]
		if port.Protocol == "" {
			port.Protocol = v1.ProtocolTCP
		}
		if port.TargetPort == (intstr.IntOrString{}) {
			port.TargetPort = intstr.FromInt32(port.Port)
		}
		if port.NodePort == 0 && svc.Spec.Type == v1.ServiceTypeNodePort {
			port.NodePort = 30000 + port.Port%1000
		}
	}
}

func clone(obj client.Object) client.Object { return obj.DeepCopyObject().(client.Object) }

func fieldOf(obj client.Object, name string) reflect.Value {
	return reflect.ValueOf(obj).Elem().FieldByName(name)
}
