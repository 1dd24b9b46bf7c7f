package allocator

import (
	"context"
	"errors"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// noopStore is a store that, like a real API server, keeps the resource version on a no-op update.
// It can also simulate an outage.
type noopStore struct {
	*store
	unreachable bool
}

func (s *noopStore) Update(ctx context.Context, obj client.Object, opts ...client.UpdateOption) error {
	if s.unreachable {
		return errors.New("API server unreachable")
	}
	have := s.objects[obj.GetName()]
	if e, err := toEntry(obj.(*v1alpha1.Address)); err == nil && have != nil && have.ResourceVersion == obj.GetResourceVersion() {
		if h, err := toEntry(have); err == nil && h.Equal(e) {
			return nil
		}
	}
	return s.store.Update(ctx, obj, opts...)
}

func TestAllocateCompletesAfterNoopUpdate(t *testing.T) {
	s := &noopStore{store: newStore(1, 0)}
	k := newAllocator(t, s.store, ignore, "192.0.2.0/32")
	k.Client = s
	n := newRequest(1)
	if _, err := k.Allocate(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	s.unreachable = true
	if err := k.Release(t.Context(), n.Ref); err == nil {
		t.Fatal("Release() succeeded during the outage, want an error")
	}
	s.unreachable = false
	// The write that released the address never reached the API server, so allocating the address
	// again leaves the stored object unchanged.
	g, err := k.Allocate(t.Context(), n)
	if err != nil || len(g.Entries) != 1 || g.Entries[0].Phase != ipam.Allocated {
		t.Errorf("%+v, %v", g, err)
	}
}

func TestObserveAdvancesVersionForSameContent(t *testing.T) {
	s := newStore(1, 0)
	k := newAllocator(t, s, ignore, "192.0.2.0/32")
	if _, err := k.Allocate(t.Context(), newRequest(1)); err != nil {
		t.Fatal(err)
	}
	before, _ := k.Get("192.0.2.0")
	back := before.Object.DeepCopy()
	back.ResourceVersion = "9" // As if the watch missed a phase change to Releasing and back to Allocated.
	k.Observe(back)
	if after, _ := k.Get("192.0.2.0"); after.Version != 9 || before.Version == 9 {
		t.Errorf("got version %d (previously %d), want it to advance to 9", after.Version, before.Version)
	}
}
