package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/version"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apply "k8s.io/client-go/applyconfigurations/coordination/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	leasePeriod = 60 * time.Second
	leaseRetry  = 5 * time.Second
)

// leaseRenewer renews the agent's Lease in the hub. Before each renewal it checks that neither
// cluster was replaced and that the hub was not restored. If the check fails, it ends the Session,
// and the agent restarts with fresh caches.
type lease struct {
	contact *Contact
	bond    *Bond
	// trigger requests an immediate renewal.
	now     chan struct{}
	log     *slog.Logger
	metrics *syncer.Metrics

	// newest returns the most recently changed objects in the hub cache.
	newest func(context.Context) ([]client.Object, error)

	wrote metav1.MicroTime
}

// Start renews the Lease until ctx is done or the Session becomes invalid.
func (l *lease) Start(ctx context.Context) error {
	for {
		wait := leasePeriod
		switch broken, err := l.renew(ctx); {
		case broken != nil && ctx.Err() == nil:
			return broken
		case err != nil:
			l.log.Warn("failed to renew the agent's Lease in the hub", "namespace", l.contact.namespace, "err", err)
			wait = leaseRetry
		}
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-l.now:
			t.Stop()
		case <-ctx.Done():
			t.Stop()
			return nil
		}
	}
}

// renewNow requests an immediate renewal without blocking.
func (l *lease) soon() {
	select {
	case l.now <- struct{}{}:
	default:
	}
}

// renew validates the Session and renews the Lease. sessionErr ends the Session, whereas err can be
// retried.
func (l *lease) renew(ctx context.Context) (broken, err error) {
	s, err := l.contact.look(ctx)
	if err != nil && s.clusterUID != "" {
		return nil, err
	}
	if err == nil { // An unreachable tenant cluster does not block the renewal.
		if broken := l.bond.broken(s); broken != nil {
			return broken, nil
		}
	}
	if broken, err := l.outlived(ctx); broken != nil || err != nil {
		return broken, err
	}
	is, err := l.contact.lease(ctx)
	if err != nil {
		return nil, err
	}
	if broken := l.older(is); broken != nil {
		return broken, nil
	}
	l.wrote, err = renewLease(ctx, l.contact.hub, l.contact.namespace, l.contact.instance, l.bond.clusterUID, l.bond.noted.Load())
	l.metrics.RecordWrite(syncer.Hub, "lease", err)
	if err != nil {
		return nil, err
	}
	l.metrics.LeaseRenewed.Set(float64(l.wrote.Unix()))
	return nil, nil
}

// checkLeaseRollback returns errHubRestored if the Lease in the hub lacks the last renewal.
func (l *lease) older(is *coordinationv1.Lease) error {
	if !l.wrote.IsZero() && (is == nil || is.Spec.RenewTime == nil || is.Spec.RenewTime.Before(&l.wrote)) {
		return errOlderHub
	}
	return nil
}

// checkObjectRollback returns errHubRestored if a recently cached object is missing or older in the
// hub. It compares individual objects because a restored hub's latest resource version may already
// exceed the cached one. A concurrent deletion causes a harmless restart.
func (l *lease) outlived(ctx context.Context) (broken, err error) {
	known, err := l.newest(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, leaseRetry)
	defer cancel()
	for _, k := range known {
		is, ok := k.DeepCopyObject().(client.Object)
		if !ok {
			continue
		}
		switch err := l.contact.hub.Get(ctx, client.ObjectKeyFromObject(k), is); {
		case apierrors.IsNotFound(err):
			return errOlderHub, nil
		case err != nil:
			return nil, fmt.Errorf("reading %s in the hub: %w", k.GetName(), err)
		case syncer.Older(is.GetResourceVersion(), k.GetResourceVersion()):
			return errOlderHub, nil
		}
	}
	return nil, nil
}

// getLease returns the agent's Lease in the hub, or nil if it does not exist.
func (c *Contact) lease(ctx context.Context) (*coordinationv1.Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, leaseRetry)
	defer cancel()
	l := &coordinationv1.Lease{}
	switch err := c.hub.Get(ctx, client.ObjectKey{Namespace: c.namespace, Name: v1alpha1.AgentLease}, l); {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading Lease %s in the hub: %w", v1alpha1.AgentLease, err)
	}
	return l, nil
}

// leaseEpoch returns the epoch recorded on a Lease, or 0 if there is none.
func notedEpoch(l *coordinationv1.Lease) int64 {
	n, err := strconv.ParseInt(l.Annotations[v1alpha1.AnnotationEpoch], 10, 64)
	if err != nil {
		return 0 // forces a full resync
	}
	return n
}

// renewLease applies the agent's Lease and returns the new renew time.
func renewLease(ctx context.Context, hub client.Client, namespace, instance, clusterUID string, epoch int64) (metav1.MicroTime, error) {
	ctx, cancel := context.WithTimeout(ctx, leaseRetry)
	defer cancel()
	says := map[string]string{v1alpha1.AnnotationClusterUID: clusterUID, v1alpha1.AnnotationVersion: version.String()}
	if epoch > 0 {
		says[v1alpha1.AnnotationEpoch] = strconv.FormatInt(epoch, 10)
	}
	now := metav1.NewMicroTime(time.Now().Truncate(time.Microsecond))
	a := apply.Lease(v1alpha1.AgentLease, namespace).WithAnnotations(says).WithSpec(apply.LeaseSpec().
		WithHolderIdentity(instance).
		WithLeaseDurationSeconds(int32(3 * leasePeriod / time.Second)).
		WithRenewTime(now))
	if err := hub.Apply(ctx, a, client.FieldOwner(syncer.FieldManager), client.ForceOwnership); err != nil {
		return metav1.MicroTime{}, fmt.Errorf("applying Lease %s: %w", v1alpha1.AgentLease, err)
	}
	return now, nil
}

// recordRejectedCluster annotates the Lease to show that a second cluster tried to use the Tenant.
// It does not change the Lease holder.
func refusedOnLease(ctx context.Context, hub client.Client, namespace, clusterUID string) error {
	ctx, cancel := context.WithTimeout(ctx, leaseRetry)
	defer cancel()
	a := apply.Lease(v1alpha1.AgentLease, namespace).WithAnnotations(map[string]string{
		v1alpha1.AnnotationRefused: clusterUID + " " + time.Now().UTC().Format(time.RFC3339),
	})
	if err := hub.Apply(ctx, a, client.FieldOwner(syncer.FieldManager+"-refused"), client.ForceOwnership); err != nil {
		return fmt.Errorf("applying Lease %s: %w", v1alpha1.AgentLease, err)
	}
	return nil
}

// onReconnect returns a config that calls notify when the API server responds after an outage,
// during which it may have been restored or replaced.
func onReturn(cfg *rest.Config, back func()) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper { return &returning{next: rt, back: back} })
	return cfg
}

type returning struct {
	next http.RoundTripper
	back func()
	away atomic.Bool
}

// WrappedRoundTripper gives client-go access to the underlying transport.
func (r *returning) WrappedRoundTripper() http.RoundTripper { return r.next }

func (r *returning) RoundTrip(q *http.Request) (*http.Response, error) {
	res, err := r.next.RoundTrip(q)
	switch {
	case err != nil && q.Context().Err() == nil:
		r.away.Store(true)
	case err == nil && res.StatusCode == http.StatusOK && r.away.CompareAndSwap(true, false):
		r.back()
	}
	return res, err
}
