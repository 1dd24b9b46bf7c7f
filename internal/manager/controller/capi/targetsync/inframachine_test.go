package targetsync

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func TestInfraMachinePollingIsBounded(t *testing.T) {
	kind := schema.GroupVersionKind{Group: "infrastructure.cluster.x-k8s.io", Version: "v1beta1", Kind: "Metal3Machine"}
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{kind.GroupVersion()})
	mapper.Add(kind, meta.RESTScopeNamespace)
	reads := 0
	deny := func(_ context.Context, _ client.WithWatch, key client.ObjectKey, _ client.Object, _ ...client.GetOption) error {
		reads++
		return apierrors.NewForbidden(schema.GroupResource{Resource: "metal3machines"}, key.Name, errors.New("denied"))
	}
	api := fake.NewClientBuilder().WithRESTMapper(mapper).WithInterceptorFuncs(interceptor.Funcs{Get: deny}).Build()

	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	r := New(Options{Client: api, Reader: api, Now: func() time.Time { return now }})
	machine := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{
		"infrastructureRef": map[string]any{"apiGroup": kind.Group, "kind": kind.Kind, "name": "cp-0"},
	}}}
	machine.SetCreationTimestamp(metav1.NewTime(now))
	v := &snapshot{objects: map[string]client.Object{"uid": machine}}
	v.LoadBalancer = &clusterv1.LoadBalancer{}
	v.Machines = []machines.Machine{{UID: "uid"}}
	v.Selects = func(*machines.Machine) bool { return true }

	for _, step := range []struct {
		elapsed time.Duration
		reads   int
		requeue time.Duration
		overdue bool
	}{
		{0, 1, infraPollInterval, false},
		{time.Second, 1, infraPollInterval, false},
		{infraPollInterval, 2, infraPollInterval, false},
		{addressDeadline, 3, pollInterval, true},
	} {
		now = now.Add(step.elapsed)
		v.infraRequeue = 0
		r.readInfraMachines(t.Context(), v)

		infra := v.Machines[0].Infra
		if reads != step.reads || v.infraRequeue != step.requeue || infra.Overdue != step.overdue {
			t.Errorf("got %d reads, requeue %s and overdue %t, want %+v", reads, v.infraRequeue, infra.Overdue, step)
		}
		if !strings.Contains(infra.ReadFailure, "lacks permission to read Metal3Machine cp-0") {
			t.Errorf("unexpected failure %q", infra.ReadFailure)
		}
	}
}

func TestInfraMachineKeepsAddressesAfterTemporaryError(t *testing.T) {
	kind := schema.GroupVersionKind{Group: "infrastructure.cluster.x-k8s.io", Version: "v1beta1", Kind: "Metal3Machine"}
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{kind.GroupVersion()})
	mapper.Add(kind, meta.RESTScopeNamespace)
	var readErr error
	get := func(_ context.Context, _ client.WithWatch, _ client.ObjectKey, o client.Object, _ ...client.GetOption) error {
		if readErr != nil {
			return readErr
		}
		addresses := []any{map[string]any{"type": "InternalIP", "address": "10.0.0.1"}}
		return unstructured.SetNestedSlice(o.(*unstructured.Unstructured).Object, addresses, "status", "addresses")
	}
	api := fake.NewClientBuilder().WithRESTMapper(mapper).WithInterceptorFuncs(interceptor.Funcs{Get: get}).Build()

	now := time.Now()
	r := New(Options{Client: api, Reader: api, Logger: slog.New(slog.DiscardHandler), Now: func() time.Time { return now }})
	machine := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{
		"infrastructureRef": map[string]any{"apiGroup": kind.Group, "kind": kind.Kind, "name": "cp-0"},
	}}}
	v := &snapshot{objects: map[string]client.Object{"uid": machine}}
	v.LoadBalancer = &clusterv1.LoadBalancer{}
	v.Selects = func(*machines.Machine) bool { return true }

	for _, step := range []struct {
		err       error
		addresses int
	}{
		{nil, 1},
		{context.DeadlineExceeded, 1},
		{apierrors.NewServiceUnavailable("outage"), 1},
		{apierrors.NewNotFound(schema.GroupResource{}, "cp-0"), 0},
	} {
		now, readErr = now.Add(infraReadTTL), step.err
		v.Machines = []machines.Machine{{UID: "uid"}}
		r.readInfraMachines(t.Context(), v)

		if got := v.Machines[0].Infra.Addresses; len(got) != step.addresses {
			t.Errorf("after error %v: got addresses %v, want %d", step.err, got, step.addresses)
		}
	}
}
