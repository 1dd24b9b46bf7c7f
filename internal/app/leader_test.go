package app

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/util/version"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// fakeLeases is a Lease client that stores the last Lease written.
type fakeLeases struct {
	coordinationclient.LeaseInterface
	lease *coordinationv1.Lease
}

func (l *fakeLeases) Leases(string) coordinationclient.LeaseInterface { return l }

func (l *fakeLeases) Get(context.Context, string, metav1.GetOptions) (*coordinationv1.Lease, error) {
	return l.lease.DeepCopy(), nil
}

func (l *fakeLeases) Create(_ context.Context, x *coordinationv1.Lease, _ metav1.CreateOptions) (*coordinationv1.Lease, error) {
	l.lease = x
	return x.DeepCopy(), nil
}

func (l *fakeLeases) Update(_ context.Context, x *coordinationv1.Lease, _ metav1.UpdateOptions) (*coordinationv1.Lease, error) {
	return l.Create(context.Background(), x, metav1.CreateOptions{})
}

// The leader election Lease records the Fairlead version of its last writer in an annotation. Other
// annotations are preserved.
func TestLeaderLeaseRecordsVersion(t *testing.T) {
	stored := &fakeLeases{}
	lock := &resourcelock.LeaseLock{Client: annotatingClient{LeasesGetter: stored}}
	if err := lock.Create(t.Context(), resourcelock.LeaderElectionRecord{HolderIdentity: "a"}); err != nil {
		t.Fatal(err)
	}
	if got := stored.lease.Annotations[v1alpha1.AnnotationVersion]; got != version.String() {
		t.Errorf("created with version %q", got)
	}
	stored.lease.Annotations = map[string]string{v1alpha1.AnnotationVersion: "v0.1.0", "example.com/note": "x"}
	if _, _, err := lock.Get(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := lock.Update(t.Context(), resourcelock.LeaderElectionRecord{HolderIdentity: "b"}); err != nil {
		t.Fatal(err)
	}
	if got := stored.lease.Annotations; got[v1alpha1.AnnotationVersion] != version.String() || got["example.com/note"] != "x" || *stored.lease.Spec.HolderIdentity != "b" {
		t.Errorf("renewed as %+v", stored.lease)
	}
}

func TestLeaderLeaseListsFailingWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored, watches := &fakeLeases{}, watchhealth.NewMonitor()
		lock := &resourcelock.LeaseLock{Client: annotatingClient{stored, watches}}
		record := resourcelock.LeaderElectionRecord{HolderIdentity: "a"}

		watches.RecordFailure("Route")
		time.Sleep(time.Minute)
		watches.RecordFailure("Route")
		if err := lock.Create(t.Context(), record); err != nil || stored.lease.Annotations[watchhealth.Annotation] != "Route" {
			t.Errorf("got %v and error %v, want the kind Route", stored.lease.Annotations, err)
		}

		time.Sleep(2 * time.Minute)
		if err := lock.Update(t.Context(), record); err != nil || metav1.HasAnnotation(stored.lease.ObjectMeta, watchhealth.Annotation) {
			t.Errorf("got %v and error %v after the failures ended", stored.lease.Annotations, err)
		}
	})
}

func TestStoppingLeaderReleasesOnlyItsOwnLease(t *testing.T) {
	tests := []struct {
		name, holder, wantHolder string
	}{
		{name: "it still holds the Lease", holder: "old", wantHolder: ""},
		{name: "another replica took over unnoticed", holder: "successor", wantHolder: "successor"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stored := &fakeLeases{lease: &coordinationv1.Lease{}}
				lock := &resourcelock.LeaseLock{Client: stored, LockConfig: resourcelock.ResourceLockConfig{Identity: "old"}}
				ctx, stop := context.WithCancel(t.Context())
				go runElector(ctx, holderOnlyRelease{lock})
				synctest.Wait()

				stored.lease.Spec.HolderIdentity = &tt.holder
				stop()
				synctest.Wait()

				if got := *stored.lease.Spec.HolderIdentity; got != tt.wantHolder {
					t.Errorf("the holder is %q, want %q", got, tt.wantHolder)
				}
			})
		})
	}
}

// runElector runs client-go's elector with the default settings until ctx ends.
func runElector(ctx context.Context, lock resourcelock.Interface) {
	election := DefaultLeaderElection()
	leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
		Lock:            lock,
		LeaseDuration:   election.LeaseDuration,
		RenewDeadline:   election.RenewDeadline,
		RetryPeriod:     election.RetryPeriod,
		ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(context.Context) {},
			OnStoppedLeading: func() {},
		},
	})
}
