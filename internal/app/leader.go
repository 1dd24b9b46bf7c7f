package app

import (
	"context"
	"fmt"
	"os"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/util/version"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

const minLeaseRequestTimeout = 5 * time.Second

// leaderLock returns a leader election lock on a Lease in the system namespace. The lock records
// the leader's Fairlead version and its failing watches, and emits no events. watches may be nil.
func leaderLock(cfg *rest.Config, name string, election LeaderElection, watches *watchhealth.Monitor) (resourcelock.Interface, error) {
	cfg = rest.AddUserAgent(rest.CopyConfig(cfg), "leader-election")
	c, err := coordinationclient.NewForConfig(cfg)
	if err != nil {
		return nil, fmt.Errorf("creating the leader election client: %w", err)
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("getting the hostname: %w", err)
	}

	lock := &resourcelock.LeaseLock{
		LeaseMeta:  metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: name},
		Client:     annotatingClient{c, watches},
		LockConfig: resourcelock.ResourceLockConfig{Identity: host + "_" + string(uuid.NewUUID())},
	}
	timeout := max(election.RenewDeadline/2, minLeaseRequestTimeout)
	return holderOnlyRelease{timeoutLock{Interface: lock, timeout: timeout}}, nil
}

// holderOnlyRelease refuses to release a Lease that another replica holds.
//
// After a failed renewal, the elector of client-go 0.37 releases the Lease if this replica was the last holder that it
// saw. A replica that was paused or disconnected would thus end its successor's term, and could start to lead
// while the successor still writes.
type holderOnlyRelease struct {
	resourcelock.Interface
}

func (l holderOnlyRelease) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	if record.HolderIdentity != "" {
		return l.Interface.Update(ctx, record)
	}

	// The update uses the resource version of this read, so it fails if the holder changes in between.
	current, _, err := l.Get(ctx)
	if err != nil {
		return err
	}
	if current.HolderIdentity != l.Identity() {
		return fmt.Errorf("this replica no longer holds the Lease; its holder is %q", current.HolderIdentity)
	}
	return l.Interface.Update(ctx, record)
}

// timeoutLock keeps one hung request from blocking a candidate, or from using up the leader's whole
// deadline. With rest.Config.Timeout, the API server would queue a request for only a quarter of that time.
type timeoutLock struct {
	resourcelock.Interface
	timeout time.Duration
}

func (l timeoutLock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	return l.Interface.Get(ctx)
}

func (l timeoutLock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	return l.Interface.Create(ctx, record)
}

func (l timeoutLock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	return l.Interface.Update(ctx, record)
}

// annotatingClient adds the Fairlead version and the failing watches to every Lease that it writes.
type annotatingClient struct {
	coordinationclient.LeasesGetter
	watches *watchhealth.Monitor
}

func (a annotatingClient) Leases(namespace string) coordinationclient.LeaseInterface {
	return annotatingLeases{a.LeasesGetter.Leases(namespace), a.watches}
}

type annotatingLeases struct {
	coordinationclient.LeaseInterface
	watches *watchhealth.Monitor
}

func (a annotatingLeases) Create(ctx context.Context, l *coordinationv1.Lease, o metav1.CreateOptions) (*coordinationv1.Lease, error) {
	return a.LeaseInterface.Create(ctx, a.annotated(l), o)
}

func (a annotatingLeases) Update(ctx context.Context, l *coordinationv1.Lease, o metav1.UpdateOptions) (*coordinationv1.Lease, error) {
	return a.LeaseInterface.Update(ctx, a.annotated(l), o)
}

// annotated returns a copy of a leader election Lease with this process's version and the kinds that it fails
// to watch. The CLI reads them from the Lease.
func (a annotatingLeases) annotated(l *coordinationv1.Lease) *coordinationv1.Lease {
	l = l.DeepCopy()
	metav1.SetMetaDataAnnotation(&l.ObjectMeta, v1alpha1.AnnotationVersion, version.String())

	if kinds := a.watches.AnnotationValue(); kinds != "" {
		l.Annotations[watchhealth.Annotation] = kinds
	} else {
		delete(l.Annotations, watchhealth.Annotation)
	}
	return l
}
