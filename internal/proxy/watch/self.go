package watch

import (
	"fmt"
	"sync"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/wake"
	"k8s.io/client-go/tools/cache"
)

// Self caches this proxy's Proxy object and buffers the events for its ProxyReports. It is safe for
// concurrent use.
type Self struct {
	inbox           *Inbox
	mu              sync.Mutex
	generation      int
	reportEvents    ReportEvents
	object          *v1alpha1.Proxy
	version         string
	listed          bool
	registered      bool
	decommissioning bool
	// These channels are signaled when the Proxy changes, and after each check of whether the hub was
	// restored or replaced.
	WakeLoop     chan struct{}
	WakeReporter chan struct{}
	WakeLease    chan struct{}
}

// NewSelf returns a Self that is cleared whenever the Inbox detects a hub restore or replacement.
func NewSelf(in *Inbox) *Self {
	o := &Self{inbox: in, WakeLoop: make(chan struct{}, 1), WakeReporter: make(chan struct{}, 1), WakeLease: make(chan struct{}, 1)}
	in.onVerified, in.onNewGeneration = o.wake, o.reset
	return o
}

func (o *Self) wake() {
	wake.Signal(o.WakeLoop)
	wake.Signal(o.WakeReporter)
	wake.Signal(o.WakeLease)
}

// reset clears the cache after a hub restore or replacement.
func (o *Self) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.generation++
	o.reportEvents, o.object, o.version, o.listed, o.registered = ReportEvents{}, nil, "", false, false
	o.wake()
}

// ifGeneration runs f under the lock, unless the hub was restored or replaced since the caller read
// generation. Resource versions are not comparable across such an event.
func (o *Self) ifGeneration(generation int, f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if generation == o.generation {
		f()
	}
}

// ObserveFence caches px if its spec.fenced is set, which takes this proxy out of service. px may
// be nil. It returns false if the hub was restored or replaced since the caller read generation.
func (o *Self) ObserveFence(generation int, px *v1alpha1.Proxy) (same bool) {
	o.ifGeneration(generation, func() {
		same = true
		if px != nil && px.Spec.Fenced != nil {
			o.set(px, px.ResourceVersion)
		}
	})
	return same
}

// Deleted handles a delete event for the Proxy.
func (o *Self) Deleted(version string) {
	o.inbox.SelfDeleted()
	o.Set(nil, version)
}

// Set records the latest Proxy, or its absence if px is nil. px must not be modified afterwards.
func (o *Self) Set(px *v1alpha1.Proxy, version string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.set(px, version)
}

// set is like Set, but the caller must hold o.mu.
func (o *Self) set(px *v1alpha1.Proxy, version string) {
	o.listed = true
	if version != "" && !Newer(version, o.version) {
		return
	}
	o.object, o.version = px, version
	o.wake()
}

// Updated caches the Proxy that a write returned, unless the hub was restored or replaced
// meanwhile.
func (o *Self) Updated(generation int, px *v1alpha1.Proxy) {
	o.ifGeneration(generation, func() { o.set(px, px.ResourceVersion) })
}

// ProxyStore returns the store for a reflector of this Proxy. It is valid until the next hub
// restore or replacement.
func (o *Self) ProxyStore(generation int) cache.ReflectorStore { return proxyStore{o, generation} }

// SetRegistered caches px and marks this process as registered. Call it after writing the process's
// instance ID to the Proxy.
func (o *Self) SetRegistered(generation int, px *v1alpha1.Proxy) {
	o.ifGeneration(generation, func() {
		o.registered = true
		o.set(px, px.ResourceVersion)
		o.wake()
	})
}

// SelfState says whether this proxy is registered and allowed to serve traffic.
type SelfState struct {
	// Known is true once this process has read its Proxy object and written its instance ID there.
	Known bool
	Fence *v1alpha1.Fence
	// Decommissioning is true once Decommission has been called to take this proxy out of service.
	// Fence is then never nil.
	Decommissioning bool
}

// State returns whether this proxy is registered and allowed to serve traffic.
func (o *Self) State() SelfState {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := SelfState{Known: o.listed && o.registered, Decommissioning: o.decommissioning}
	if o.object != nil {
		s.Fence = o.object.Spec.Fenced
	}
	if s.Decommissioning && s.Fence == nil {
		s.Fence = &v1alpha1.Fence{By: "fairlead proxy decommission", Reason: "the proxy is being decommissioned"}
	}
	return s
}

// Decommission takes this proxy out of service: the process stops serving, as if the Proxy's
// spec.fenced were set.
func (o *Self) Decommission() {
	o.mu.Lock()
	o.decommissioning = true
	o.mu.Unlock()
	o.wake()
}

// Latest returns the cached Proxy, or nil. listed is true once the initial list from the hub has
// completed.
func (o *Self) Latest() (px *v1alpha1.Proxy, listed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.object, o.listed
}

// RenewRequest returns the annotation value with which a manager requests a Lease renewal, if any.
func (o *Self) RenewRequest() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.object == nil {
		return ""
	}
	return o.object.Annotations[v1alpha1.AnnotationRenewRequest]
}

// proxyStore adapts Self to the reflector that watches this Proxy.
type proxyStore struct {
	self       *Self
	generation int
}

func (s proxyStore) Add(o any) error { return s.Update(o) }
func (s proxyStore) Resync() error   { return nil }

func (s proxyStore) Update(o any) error {
	px, ok := o.(*v1alpha1.Proxy)
	if !ok {
		return fmt.Errorf("watching Proxy: unexpected type %T", o)
	}
	s.self.ifGeneration(s.generation, func() { s.self.set(px, px.ResourceVersion) })
	return nil
}

func (s proxyStore) Delete(o any) error {
	px, ok := o.(*v1alpha1.Proxy)
	if !ok {
		return fmt.Errorf("watching Proxy: unexpected type %T", o)
	}
	s.self.inbox.ifGeneration(s.generation, s.self.inbox.selfDeletedLocked)
	s.self.ifGeneration(s.generation, func() { s.self.set(nil, px.ResourceVersion) })
	return nil
}

func (s proxyStore) Replace(list []any, version string) error {
	s.self.inbox.ifGeneration(s.generation, s.self.inbox.requestVerificationLocked) // Check whether the hub was restored from a backup, which could explain a list without this Proxy.
	if len(list) == 0 {
		s.self.ifGeneration(s.generation, func() { s.self.set(nil, version) })
		return nil
	}
	return s.Update(list[0])
}
