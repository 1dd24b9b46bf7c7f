package externallb

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/proxystate"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// stubHub has one pool and one LoadBalancer, and rejects every update.
type stubHub struct {
	client.Client
	pool    *v1alpha1.AddressPool
	port    clusterv1.Port
	deleted bool
}

func (h *stubHub) Get(_ context.Context, _ client.ObjectKey, o client.Object, _ ...client.GetOption) error {
	switch o := o.(type) {
	case *v1alpha1.AddressPool:
		h.pool.DeepCopyInto(o)
	case *clusterv1.LoadBalancer:
		o.Spec.Ports = []clusterv1.Port{h.port}
	}
	return nil
}

func (h *stubHub) Update(context.Context, client.Object, ...client.UpdateOption) error {
	return apierrors.NewInternalError(errors.New("range is full"))
}

func (h *stubHub) Delete(context.Context, client.Object, ...client.DeleteOption) error {
	h.deleted = true
	return nil
}

func (f *trialFixture) reconciler(hub *stubHub) *Reconciler {
	return New(Options{
		Logger:      slog.New(slog.DiscardHandler),
		Client:      hub,
		Allocator:   allocator.New(allocator.Options{OutOfSync: func() *proxystate.Blockers { return &proxystate.Blockers{} }}),
		PoolChanged: func(string) {},
		Now:         func() time.Time { return f.now },
	})
}

func TestOrphanedServiceIsDeletedOnlyWhenSafe(t *testing.T) {
	for name, c := range map[string]struct {
		age                       time.Duration
		restoring, deleting, want bool
	}{
		"recent":        {age: orphanGrace - time.Second},
		"expired":       {age: orphanGrace, want: true},
		"restore":       {age: orphanGrace, restoring: true},
		"pool deletion": {deleting: true, want: true},
	} {
		f := newTrialFixture(t)
		hub := &stubHub{pool: f.demand.pool}
		hub.pool.Spec.Restoring = c.restoring
		if c.deleting {
			hub.pool.DeletionTimestamp = &hub.pool.CreationTimestamp
		}
		r := f.reconciler(hub)
		for range 2 {
			if _, err := r.collectOrphan(t.Context(), f.demand.address, f.service); err != nil {
				t.Fatal(err)
			}
			f.now = f.now.Add(c.age)
		}
		if hub.deleted != c.want {
			t.Errorf("%s: deleted = %t, want %t", name, hub.deleted, c.want)
		}
	}
}

func TestAPIRejectionAffectsOnlyTheNewPort(t *testing.T) {
	f := newTrialFixture(t)
	port := f.hold("b", "TCP", 90)
	if err := f.reconciler(&stubHub{}).writeService(t.Context(), f.demand, f.planner, newEvidence(f.service, nil)); err != nil {
		t.Fatal(err)
	}
	f.expect(0, "tcp-80")
	if got := f.demand.published[port].Reason; got != clusterv1.ReasonServiceRejected {
		t.Errorf("reason = %q, want ServiceRejected", got)
	}
}

func TestProxyProtocolIsChosenAtCreation(t *testing.T) {
	tcp := clusterv1.Port{Protocol: "TCP", Port: 80}
	http := clusterv1.Port{Protocol: "TCP", Port: 80, Mode: clusterv1.ModeHTTP}
	header := &v1alpha1.ExternalProxyProtocol{TrustedProxies: []string{"192.0.2.0/24"}}
	withHeader := &corev1.Service{}
	setProxyProtocol(withHeader, header)

	for name, c := range map[string]struct {
		port    clusterv1.Port
		service *corev1.Service
		header  bool
		refused int
	}{
		"new HTTP":        {port: http, header: true},
		"new TCP":         {port: tcp},
		"changed to HTTP": {port: http, service: &corev1.Service{}},
		"changed to TCP":  {port: tcp, service: withHeader, header: true, refused: 1},
	} {
		f := newTrialFixture(t)
		d := f.demand
		d.pool.Spec.ExternalLoadBalancer.ProxyProtocol = header
		d.allocated = []*v1alpha1.Address{{Spec: v1alpha1.AddressSpec{Holders: []v1alpha1.Holder{{Name: "web"}}}}}
		err := f.reconciler(&stubHub{port: c.port}).chooseProxyProtocol(t.Context(), d, c.service)
		if err != nil || (d.proxyProtocol != nil) != c.header || len(d.layer4) != c.refused {
			t.Errorf("%s: got header %v, refused ports %v, error %v", name, d.proxyProtocol, d.layer4, err)
		}
	}
}

func TestOnlyLackOfNodePortsIsRejectingInternalError(t *testing.T) {
	for cause, want := range map[string]bool{
		"failed to allocate a nodePort: range is full":                    true,
		`failed calling webhook "example.com": context deadline exceeded`: false,
	} {
		if got := isRejection(apierrors.NewInternalError(errors.New(cause))); got != want {
			t.Errorf("%s: got %t, want %t", cause, got, want)
		}
	}
}
