package main

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// milestone is a step in the provisioning of a Service that can be observed through a watch.
type milestone string

const (
	serviceCreated      milestone = "the creation"
	loadBalancerCreated milestone = "the hub LoadBalancer"
	addressAllocated    milestone = "the address allocation"
	addressPublished    milestone = "the status address"
)

// observation records when a Service reached a provisioning step, and the Service's address if it
// has one.
type observation struct {
	done    chan struct{} // closed once the other fields are set
	at      time.Time
	address netip.Addr
}

// events records when each Service reaches each provisioning step, called a milestone.
type events struct {
	stop context.CancelFunc

	mu           sync.Mutex
	observations map[observationKey]*observation
	// programmed is the set of LoadBalancers whose Programmed condition is true.
	programmed map[client.ObjectKey]struct{}
}

type observationKey struct {
	milestone milestone
	service   string
}

// watchEvents watches Services, Addresses and LoadBalancers directly, without an informer cache,
// until the result's stop function is called.
func watchEvents(ctx context.Context, f *fleet.Fleet) (*events, error) {
	ctx, stop := context.WithCancel(ctx)
	e := &events{stop: stop, observations: map[observationKey]*observation{}, programmed: map[client.ObjectKey]struct{}{}}
	for _, kind := range []struct {
		list client.ObjectList
		api  client.WithWatch
		opts client.ListOptions
	}{
		{&v1.ServiceList{}, f.Tenants[0].API, client.ListOptions{Namespace: namespace}},
		{&v1alpha1.AddressList{}, f.Hub.API, client.ListOptions{}},
		{&clusterv1.LoadBalancerList{}, f.Hub.API, client.ListOptions{}},
	} {
		if err := kind.api.List(ctx, kind.list, &kind.opts); err != nil {
			stop()
			return nil, fmt.Errorf("listing %T: %w", kind.list, err)
		}
		go e.watchFrom(ctx, kind.list.GetResourceVersion(), func(version string) (watch.Interface, error) {
			o := kind.opts
			o.Raw = &metav1.ListOptions{ResourceVersion: version}
			return kind.api.Watch(ctx, kind.list, &o)
		})
	}
	return e, nil
}

// watchFrom processes the events after a resource version. It resumes closed watches, because the
// API server disconnects slow clients and this client can be slow on a busy machine.
func (e *events) watchFrom(ctx context.Context, version string, open func(version string) (watch.Interface, error)) {
	for ctx.Err() == nil {
		w, err := open(version)
		if err != nil {
			if ctx.Err() == nil {
				logf("failed to start a watch, retrying: %v", err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}
		for event := range w.ResultChan() {
			now := time.Now()
			switch o := event.Object.(type) {
			case *metav1.Status:
				if o.Code == http.StatusGone {
					version = "" // The version has expired. Start again with the current objects.
				}
			case *v1.Service:
				e.onService(event.Type, o, now)
				version = o.ResourceVersion
			case *v1alpha1.Address:
				e.onAddress(event.Type, o, now)
				version = o.ResourceVersion
			case *clusterv1.LoadBalancer:
				e.onLoadBalancer(event.Type, o, now)
				version = o.ResourceVersion
			}
		}
	}
}

func (e *events) onService(kind watch.EventType, s *v1.Service, now time.Time) {
	if kind == watch.Deleted {
		e.forget(serviceCreated, s.Name)
		e.forget(addressPublished, s.Name)
		return
	}
	e.set(serviceCreated, s.Name, now, netip.Addr{})
	for _, i := range s.Status.LoadBalancer.Ingress {
		if a, err := netip.ParseAddr(i.IP); err == nil {
			e.set(addressPublished, s.Name, now, a)
		}
	}
}

func (e *events) onAddress(kind watch.EventType, a *v1alpha1.Address, now time.Time) {
	for _, h := range a.Spec.Holders {
		name := serviceOf(h.Name)
		if kind == watch.Deleted || a.Spec.Phase != v1alpha1.AddressAllocated {
			e.forget(addressAllocated, name)
			continue
		}
		if ip, err := netip.ParseAddr(a.Spec.Address); err == nil {
			e.set(addressAllocated, name, now, ip)
		}
	}
}

func (e *events) onLoadBalancer(kind watch.EventType, l *clusterv1.LoadBalancer, now time.Time) {
	if kind == watch.Deleted {
		e.forget(loadBalancerCreated, serviceOf(l.Name))
	} else {
		e.set(loadBalancerCreated, serviceOf(l.Name), now, netip.Addr{})
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if kind != watch.Deleted && meta.IsStatusConditionTrue(l.Status.Conditions, clusterv1.ConditionProgrammed) {
		e.programmed[client.ObjectKeyFromObject(l)] = struct{}{}
	} else {
		delete(e.programmed, client.ObjectKeyFromObject(l))
	}
}

// serviceOf returns the Service name for a LoadBalancer name, which has the form <service>-<hash>.
func serviceOf(loadBalancer string) string {
	return loadBalancer[:max(0, strings.LastIndexByte(loadBalancer, '-'))]
}

func (e *events) countProgrammed() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.programmed)
}

func (e *events) get(w milestone, service string) *observation {
	e.mu.Lock()
	defer e.mu.Unlock()
	key := observationKey{w, service}
	m := e.observations[key]
	if m == nil {
		m = &observation{done: make(chan struct{})}
		e.observations[key] = m
	}
	return m
}

// set records when a Service first reached provisioning step w. Later calls have no effect.
func (e *events) set(w milestone, service string, at time.Time, a netip.Addr) {
	m := e.get(w, service)
	select {
	case <-m.done:
	default: // Only one goroutine sets each milestone, so the channel is closed once.
		m.at, m.address = at, a
		close(m.done)
	}
}

func (e *events) forget(w milestone, service string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.observations, observationKey{w, service})
}

// await waits until the named Service reaches provisioning step w.
func (e *events) await(ctx context.Context, w milestone, service string) (*observation, error) {
	m := e.get(w, service)
	select {
	case <-m.done:
		return m, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for %s of %s: %w", w, service, context.Cause(ctx))
	}
}
