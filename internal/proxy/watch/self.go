package watch

import (
	"fmt"
	"sync"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/wake"
	"k8s.io/client-go/tools/cache"
)

// Self holds what the hub says of this proxy's own objects: its Proxy, and its
// ProxyReports until the reporter takes that. Its methods may be called from
// any goroutine.
type Self struct {
	inbox      *Inbox
	mu         sync.Mutex
	era        int
	heard      ReportEvents
	object     *v1alpha1.Proxy
	version    string
	listed     bool
	registered bool
	leaving    bool
	// These channels are signaled when the Proxy or the verification state of the hub changes.
	WakeLoop     chan struct{}
	WakeReporter chan struct{}
	WakeLease    chan struct{}
}

// NewSelf returns an Own that is reset whenever in detects that the hub has changed.
func NewSelf(in *Inbox) *Self {
	o := &Self{inbox: in, WakeLoop: make(chan struct{}, 1), WakeReporter: make(chan struct{}, 1), WakeLease: make(chan struct{}, 1)}
	in.settled, in.eraBegins = o.wake, o.reset
	return o
}

func (o *Self) wake() {
	wake.Signal(o.WakeLoop)
	wake.Signal(o.WakeReporter)
	wake.Signal(o.WakeLease)
}

// reset forgets all: it was of another hub.
func (o *Self) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.era++
	o.heard, o.object, o.version, o.listed, o.registered = ReportEvents{}, nil, "", false, false
	o.wake()
}

// during runs f, with the lock held, unless the hub has become another since that era: versions of two hubs can't be compared.
func (o *Self) during(era int, f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if era == o.era {
		f()
	}
}

// ObserveFence takes a fence that a live read found, in that era; nil: there is no Proxy. False: the hub has become another since.
func (o *Self) ObserveFence(era int, px *v1alpha1.Proxy) (same bool) {
	o.during(era, func() {
		same = true
		if px != nil && px.Spec.Fenced != nil {
			o.set(px, px.ResourceVersion)
		}
	})
	return same
}

// Deleted takes the watch's word that the object was deleted.
func (o *Self) Deleted(version string) {
	o.inbox.SelfDeleted()
	o.Set(nil, version)
}

// Set takes the object in its newest form; nil: it is gone. It must not be changed afterwards.
func (o *Self) Set(px *v1alpha1.Proxy, version string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.set(px, version)
}

// set is called with the lock held.
func (o *Self) set(px *v1alpha1.Proxy, version string) {
	o.listed = true
	if version != "" && !Newer(version, o.version) {
		return
	}
	o.object, o.version = px, version
	o.wake()
}

// Updated records the result of a write that began in the given watch generation.
func (o *Self) Updated(generation int, px *v1alpha1.Proxy) {
	o.during(generation, func() { o.set(px, px.ResourceVersion) })
}

// ProxyStore returns the store for a reflector of this Proxy in the given watch generation.
func (o *Self) ProxyStore(generation int) cache.ReflectorStore { return ownStore{o, generation} }

// SetRegistered takes the object in which this boot stands.
func (o *Self) SetRegistered(era int, px *v1alpha1.Proxy) {
	o.during(era, func() {
		o.registered = true
		o.set(px, px.ResourceVersion)
		o.wake()
	})
}

// SelfState is Own at one moment.
type SelfState struct {
	// Known: the object was read, and this boot stands in it.
	Known bool
	Fence *v1alpha1.Fence
	// Leaving: this process serves nothing any more, whatever the hub says.
	Leaving bool
}

func (o *Self) State() SelfState {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := SelfState{Known: o.listed && o.registered, Leaving: o.leaving}
	if o.object != nil {
		s.Fence = o.object.Spec.Fenced
	}
	if s.Leaving && s.Fence == nil {
		s.Fence = &v1alpha1.Fence{By: "fairlead proxy leave", Reason: "it leaves"}
	}
	return s
}

// Decommission has this process serve nothing any more.
func (o *Self) Decommission() {
	o.mu.Lock()
	o.leaving = true
	o.mu.Unlock()
	o.wake()
}

func (o *Self) Latest() (px *v1alpha1.Proxy, listed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.object, o.listed
}

// RenewRequest is what a manager asks that has not heard of this proxy; empty: nothing.
func (o *Self) RenewRequest() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.object == nil {
		return ""
	}
	return o.object.Annotations[v1alpha1.AnnotationAsked]
}

// ownStore is Own as its reflector sees it; the watch holds one name only.
type ownStore struct {
	own *Self
	era int
}

func (s ownStore) Add(o any) error { return s.Update(o) }
func (s ownStore) Resync() error   { return nil }

func (s ownStore) Update(o any) error {
	px, ok := o.(*v1alpha1.Proxy)
	if !ok {
		return fmt.Errorf("watching the own Proxy: got a %T", o)
	}
	s.own.during(s.era, func() { s.own.set(px, px.ResourceVersion) })
	return nil
}

func (s ownStore) Delete(o any) error {
	px, ok := o.(*v1alpha1.Proxy)
	if !ok {
		return fmt.Errorf("watching the own Proxy: got a %T", o)
	}
	s.own.inbox.during(s.era, s.own.inbox.ownDeleted)
	s.own.during(s.era, func() { s.own.set(nil, px.ResourceVersion) })
	return nil
}

func (s ownStore) Replace(list []any, version string) error {
	s.own.inbox.during(s.era, s.own.inbox.doubt) // Nothing that this list lacks counts before the hub is known to be the same.
	if len(list) == 0 {
		s.own.during(s.era, func() { s.own.set(nil, version) })
		return nil
	}
	return s.Update(list[0])
}
