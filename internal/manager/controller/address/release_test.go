package address

import (
	"context"
	"errors"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// If evaluating a proxy's report fails, the Address must be enqueued for a retry, because the next
// report may not arrive for a long time.
func TestReleaseIsRetriedAfterError(t *testing.T) {
	s := newFixture(t, &v1alpha1.Tenant{}, &v1alpha1.Address{})
	a := s.address()
	a.Spec.Phase, a.Spec.ReleasingSince = v1alpha1.AddressReleasing, &metav1.Time{Time: time.Now()}
	if err := s.hub.Update(t.Context(), a); err != nil {
		t.Fatal(err)
	}
	s.Allocator.Observe(s.address())
	queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
	defer queue.ShutDown()
	if err := s.Queue.Start(t.Context(), queue); err != nil {
		t.Fatal(err)
	}
	hub, ok := s.hub.(client.WithWatch)
	if !ok {
		t.Fatalf("%T does not implement client.WithWatch", s.hub)
	}
	s.Client = interceptor.NewClient(hub, interceptor.Funcs{Get: func(context.Context, client.WithWatch, client.ObjectKey, client.Object, ...client.GetOption) error {
		return errors.New("injected error")
	}})
	setProxy := func(instanceID string) {
		s.Tracker.SetProxy(&v1alpha1.Proxy{
			ObjectMeta: metav1.ObjectMeta{Name: "edge-1"}, Spec: v1alpha1.ProxySpec{Pool: "edge"}, Status: v1alpha1.ProxyStatus{InstanceID: instanceID},
		})
		s.Tracker.Flush()
	}
	setProxy("a")
	if n := queue.Len(); n != 1 {
		t.Fatalf("got %d enqueued Addresses after the error, want 1", n)
	}
	key, _ := queue.Get()
	if key.Name != testAddress {
		t.Errorf("unexpected Address %s was enqueued", key.Name)
	}
	queue.Done(key)
	// A proxy report that is evaluated successfully but does not confirm the release must not enqueue
	// the Address.
	s.Client = s.hub
	if _, err := s.Reconcile(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	setProxy("b")
	if n := queue.Len(); n != 0 {
		t.Errorf("got %d enqueued Addresses while the proxy is pending, want 0", n)
	}
}
