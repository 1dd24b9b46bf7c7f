package proxytracker

import (
	"context"
	"log/slog"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestLeaseThatExpiresWhileAnotherIsReadIsCheckedNext(t *testing.T) {
	const timeout = 30 * time.Second
	start := time.Now()
	now := start
	lease := func(name string) *coordinationv1.Lease {
		return &coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:       coordinationv1.LeaseSpec{RenewTime: new(metav1.NewMicroTime(start))},
		}
	}
	tracker := New(Options{
		Logger:       slog.New(slog.DiscardHandler),
		Now:          func() time.Time { return now },
		LeaseTimeout: timeout,
		Lease: func(_ context.Context, name string) (*coordinationv1.Lease, error) {
			now = now.Add(2 * time.Second)
			return lease(name), nil
		},
	})
	tracker.SetLease(lease("first"))
	now = start.Add(time.Second)
	tracker.SetLease(lease("second"))

	now = start.Add(timeout)
	if next := tracker.ExpireLeases(t.Context()); next != 0 {
		t.Errorf("the next check is in %s, although the second Lease is overdue", next)
	}
	if next := tracker.ExpireLeases(t.Context()); next != time.Hour {
		t.Errorf("the next check is in %s, although both Leases have expired", next)
	}
}
