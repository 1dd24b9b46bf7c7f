package syncer

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func TestConflictClientBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web"}}
		api, events, writes := fake.NewClientBuilder().WithObjects(s).Build(), 0, 0
		g := NewConflictClient(&Env{Tenant: api, TenantLive: api, Log: slog.New(slog.DiscardHandler), Emit: func(Event) { events++ }})
		annotate := func(c client.Client, value string) error {
			return c.Patch(t.Context(), s, client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"annotations":{"a":"`+value+`"}}}`)))
		}
		for range 300 {
			time.Sleep(time.Second) // fake clock
			if err := annotate(g, "ours"); !errors.Is(err, ErrContested) {
				writes++
				if err := errors.Join(err, annotate(api, "theirs")); err != nil {
					t.Fatal(err)
				}
			}
		}
		if writes < 10 || writes > 20 || events != 1 {
			t.Errorf("got %d writes and %d events in five minutes, want 10 to 20 writes and one event", writes, events)
		}
		if err := annotate(g, "new"); err != nil {
			t.Errorf("a different patch failed: %v", err)
		}
		time.Sleep(ConflictTTL) // fake clock
		if message, _ := g.Conflict(s); message != "" {
			t.Errorf("got %q after the conflict ended", message)
		}
	})
}

func TestConflictClientIgnoresUnrelatedWrites(t *testing.T) {
	n := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "busy"}}
	api := fake.NewClientBuilder().WithObjects(n).WithInterceptorFuncs(interceptor.Funcs{
		// A real API server keeps the resource version if a patch changes nothing.
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, _ client.Patch, _ ...client.PatchOption) error {
			return c.Get(ctx, client.ObjectKeyFromObject(o), o)
		},
	}).Build()
	g := NewConflictClient(&Env{Tenant: api, TenantLive: api, Log: slog.New(slog.DiscardHandler), Emit: func(e Event) { t.Errorf("got event %q", e.Note) }})
	for range 3 * maxRepeats {
		if err := errors.Join(g.Patch(t.Context(), n, client.RawPatch(types.MergePatchType, []byte(`{}`))), api.Update(t.Context(), n)); err != nil {
			t.Fatal(err)
		}
	}
}
