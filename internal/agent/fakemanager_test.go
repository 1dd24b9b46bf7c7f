package agent_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// fakeManager stands in for the hub's manager. It allocates an address to each LoadBalancer, marks
// it Programmed, and removes its finalizer on deletion.
type fakeManager struct {
	testing.TB
	api       client.WithWatch
	namespace string
	stop      func()

	mu             sync.Mutex
	reject         map[string]rejection // by the Service's name
	keepFinalizers bool
	// direct is the status of the DirectForwarding condition. It defaults to False.
	direct    metav1.ConditionStatus
	allocated map[types.UID]string
	next      int
	changed   chan struct{}
}

type rejection struct{ condition, reason, message string }

func startFakeManager(t testing.TB, api client.WithWatch, namespace string) *fakeManager {
	ctx, cancel := context.WithCancel(context.Background())
	m := &fakeManager{TB: t, api: api, namespace: namespace, reject: map[string]rejection{}, allocated: map[types.UID]string{}, changed: make(chan struct{}, 1)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			m.listAndWatch(ctx)
		}
	}()
	m.stop = func() {
		cancel()
		<-done
	}
	return m
}

// set changes the fake's behavior and reconciles all LoadBalancers again.
func (m *fakeManager) set(change func(*fakeManager)) {
	m.mu.Lock()
	change(m)
	m.mu.Unlock()
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

func (m *fakeManager) listAndWatch(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	list := &clusterv1.LoadBalancerList{}
	if err := m.api.List(ctx, list, client.InNamespace(m.namespace)); err != nil {
		m.pause(ctx)
		return
	}
	for i := range list.Items {
		m.reconcile(ctx, &list.Items[i])
	}
	w, err := m.api.Watch(ctx, &clusterv1.LoadBalancerList{}, client.InNamespace(m.namespace), &client.ListOptions{Raw: &metav1.ListOptions{ResourceVersion: list.ResourceVersion}})
	if err != nil {
		m.pause(ctx)
		return
	}
	defer w.Stop()
	for {
		select {
		case e, ok := <-w.ResultChan():
			l, isLB := e.Object.(*clusterv1.LoadBalancer)
			if !ok || !isLB {
				return
			}
			m.reconcile(ctx, l)
		case <-m.changed:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (m *fakeManager) pause(ctx context.Context) {
	t := time.NewTimer(20 * time.Millisecond) // retry interval while the API server is down
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

func (m *fakeManager) reconcile(ctx context.Context, l *clusterv1.LoadBalancer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l.DeletionTimestamp != nil {
		if !m.keepFinalizers && len(l.Finalizers) > 0 {
			next := l.DeepCopy()
			next.Finalizers = nil
			_ = m.api.Patch(ctx, next, client.MergeFrom(l))
		}
		return
	}
	next := l.DeepCopy()
	next.Status = m.desiredStatus(l)
	if !equality.Semantic.DeepEqual(next.Status, l.Status) {
		_ = m.api.Status().Patch(ctx, next, client.MergeFrom(l))
	}
}

func (m *fakeManager) desiredStatus(l *clusterv1.LoadBalancer) clusterv1.LoadBalancerStatus {
	s := *l.Status.DeepCopy()
	set := func(kind string, status metav1.ConditionStatus, reason, message string) {
		meta.SetStatusCondition(&s.Conditions, metav1.Condition{Type: kind, Status: status, Reason: reason, Message: message, ObservedGeneration: l.Generation})
	}
	for name, r := range m.reject {
		if l.Annotations["fairlead.dev/origin"] == "Service/"+originNamespace(m.namespace)+"/"+name {
			set(r.condition, metav1.ConditionFalse, r.reason, r.message)
			return s
		}
	}
	address, ok := m.allocated[l.UID]
	if !ok {
		m.next++
		address = fmt.Sprintf("198.51.%d.%d", 100+m.next/250, 1+m.next%250)
		if asked := slices.Concat(l.Spec.Addresses, l.Spec.PublishedAddresses); len(asked) > 0 {
			address = asked[0]
		}
		m.allocated[l.UID] = address
	}
	s.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeIP, Value: address, Family: clusterv1.IPv4, Pool: "public"}}
	s.Targets = []clusterv1.TargetStatus{{Name: "nodes-0"}}
	set(clusterv1.ConditionAccepted, metav1.ConditionTrue, clusterv1.ReasonAccepted, "")
	set(clusterv1.ConditionAddressAllocated, metav1.ConditionTrue, clusterv1.ReasonAddressAllocated, "")
	set(clusterv1.ConditionProgrammed, metav1.ConditionTrue, clusterv1.ReasonProgrammed, "")
	switch status := cmp.Or(m.direct, metav1.ConditionFalse); {
	case l.Spec.Forwarding == "":
		meta.RemoveStatusCondition(&s.Conditions, clusterv1.ConditionDirectForwarding)
	case status == metav1.ConditionFalse:
		set(clusterv1.ConditionDirectForwarding, status, clusterv1.ReasonDirectForwardingUnavailable, "Node-1 is on another subnet.")
	default:
		set(clusterv1.ConditionDirectForwarding, status, clusterv1.ReasonAsExpected, "")
	}
	return s
}

// originNamespace returns a test's tenant namespace, given its hub namespace.
func originNamespace(hub string) string { return hub[len("hub-"):] }
