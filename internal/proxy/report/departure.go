package report

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/proxy/watch"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// publishTimeout limits the retries of the final status update.
	publishTimeout       = 30 * time.Second
	publishRetryInterval = 500 * time.Millisecond
)

// ErrHubUnreachable is returned when the Proxy cannot be marked as decommissioned.
var ErrHubUnreachable = errors.New("cannot mark the proxy as decommissioned in the hub")

// Check returns an error if the hub is unreachable or is not the expected cluster.
func (w Departure) Check(ctx context.Context) error {
	if _, err := w.getProxy(ctx); err != nil {
		return fmt.Errorf("%w, so nothing was changed: %w; restore access to the hub, or use --force and later delete Proxy %s or mark it as out of service with spec.fenced", ErrHubUnreachable, err, w.Name)
	}
	return nil
}

// getProxy returns the Proxy, or nil if it does not exist. It returns an error if the hub's UID is
// not the expected one.
func (w Departure) getProxy(ctx context.Context) (*v1alpha1.Proxy, error) {
	a, err := watch.ReadHub(ctx, w.Hub, w.Name)
	if err == nil && w.HubUID != "" && a.HubUID != w.HubUID {
		err = fmt.Errorf("connected to a different hub: the UID of namespace kube-system is %s, expected %s", a.HubUID, w.HubUID)
	}
	return a.Proxy, err
}

// Departure writes the final status of a decommissioned proxy.
type Departure struct {
	Hub  watch.Hub
	Name string
	// HubUID identifies the hub that the proxy is registered with. If it is empty, any hub is
	// accepted.
	HubUID string
	// RetryUntil is the time until which a forced Publish retries. With the zero value, it tries once.
	RetryUntil time.Time
	Logger     *slog.Logger
}

// Publish sets the phase to Decommissioned and deletes the proxy's ProxyReports. If forced is true,
// it only logs a failure.
func (w Departure) Publish(ctx context.Context, forced bool) error {
	until := time.Now().Add(publishTimeout)
	if forced {
		until = w.RetryUntil
	}
	for {
		err := w.TryPublish(ctx)
		if err == nil {
			w.Logger.Info("proxy decommissioned", "proxy", w.Name)
			return nil
		}

		retriable := apierrors.IsConflict(err) || isUnreachable(err) || apiretry.IsTemporary(err)
		revoked := forced && apierrors.IsUnauthorized(err) // The token of a deleted Pod never works again.
		if !retriable || revoked || time.Now().After(until) {
			err = fmt.Errorf("the proxy has stopped serving but cannot update its status: %w: %w; when the hub is reachable, rerun this command or delete Proxy %s", ErrHubUnreachable, err, w.Name)
			if forced {
				w.Logger.Warn("proxy decommissioned, but its status in the hub was not updated", "err", err)
				return nil
			}
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(publishRetryInterval):
		}
	}
}

// TryPublish makes one attempt to tell the hub that this proxy is decommissioned: it sets the Proxy's phase,
// clears its acknowledgements, and deletes its ProxyReports. A permanent error for a report is only logged.
// Publish is the variant that retries.
func (w Departure) TryPublish(ctx context.Context) error {
	px, err := w.getProxy(ctx)
	if err != nil || px == nil {
		return err
	}
	if px.Status.Phase != v1alpha1.ProxyDecommissioned {
		px.ManagedFields = nil
		st := &px.Status
		st.Sequence++
		st.Phase, st.AppliedResourceVersions, st.ReportResourceVersion, st.UnconfirmedNamespaces, st.Frontends = v1alpha1.ProxyDecommissioned, nil, "", nil, 0
		if a := st.Announcement; a != nil {
			a.Addresses, a.BGPSummary = 0, ""
		}
		meta.RemoveStatusCondition(&st.Conditions, v1alpha1.ConditionAnnouncing)
		setReady(st, metav1.ConditionFalse, ReasonDecommissioned, "the proxy is decommissioned and serves no traffic; start it again or delete this Proxy")
		if _, err := w.Hub.UpdateProxyStatus(ctx, px); err != nil {
			return fmt.Errorf("writing the status of Proxy %s: %w", w.Name, err)
		}
	}
	reports, err := w.Hub.ListReports(ctx, w.Name)
	if apiretry.IsTemporary(err) {
		return fmt.Errorf("listing ProxyReports: %w", err)
	}
	if err != nil {
		w.Logger.Warn("failed to list the ProxyReports of the decommissioned proxy", "proxy", w.Name, "err", err)
	}
	for _, r := range reports {
		err := w.Hub.DeleteReport(ctx, r.Namespace, r.Name)
		if apiretry.IsTemporary(err) {
			return fmt.Errorf("deleting the ProxyReport in namespace %s: %w", r.Namespace, err)
		}
		if err != nil && !apierrors.IsNotFound(err) {
			w.Logger.Warn("failed to delete a ProxyReport of the decommissioned proxy", "proxy", w.Name, "namespace", r.Namespace, "err", err)
		}
	}
	return nil
}
