package report

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/watch"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// sayLeftWithin limits the retries of the final status update.
	sayLeftWithin = 30 * time.Second
	leftEvery     = 500 * time.Millisecond
)

// ErrHubUnreachable: the hub can't be told.
var ErrHubUnreachable = errors.New("the hub can't be told that this proxy leaves")

// Check says why the hub can't be told now.
func (w Departure) Check(ctx context.Context) error {
	if _, err := w.own(ctx); err != nil {
		return fmt.Errorf("%w, and nothing was changed: %w; bring the hub back, or leave with --force and fence or delete Proxy %s there later", ErrHubUnreachable, err, w.Name)
	}
	return nil
}

// own is the Proxy; nil: the hub has none, so that nobody waits for it.
func (w Departure) own(ctx context.Context) (*v1alpha1.Proxy, error) {
	a, err := watch.ReadHub(ctx, w.Hub, w.Name)
	if err == nil && w.HubUID != "" && a.HubUID != w.HubUID {
		err = fmt.Errorf("another hub answers: the UID of its namespace kube-system is %s, not %s", a.HubUID, w.HubUID)
	}
	return a.Proxy, err
}

// Departure is the last that a proxy says.
type Departure struct {
	Hub  watch.Hub
	Name string
	// HubUID is that of the hub that waits for it; empty: that isn't known.
	HubUID string
	Logger *slog.Logger
}

// Publish writes phase Left, and deletes what this proxy reported. forced: if the hub isn't there, so be it.
func (w Departure) Publish(ctx context.Context, forced bool) error {
	within := sayLeftWithin
	if forced {
		within = 0
	}
	for until := time.Now().Add(within); ; {
		err := w.TryPublish(ctx)
		if err == nil {
			w.Logger.Info("proxy has left", "proxy", w.Name)
			return nil
		}
		if again := apierrors.IsConflict(err) || unreachable(err); !again || time.Now().After(until) {
			err = fmt.Errorf("%w, though it serves nothing any more: %w; run this again when the hub is there, or fence or delete Proxy %s there", ErrHubUnreachable, err, w.Name)
			if forced {
				w.Logger.Warn("proxy has left unheard", "err", err)
				return nil
			}
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(leftEvery):
		}
	}
}

func (w Departure) TryPublish(ctx context.Context) error {
	px, err := w.own(ctx)
	if err != nil || px == nil {
		return err
	}
	if px.Status.Phase != v1alpha1.ProxyLeft {
		px.ManagedFields = nil
		st := &px.Status
		st.Seq++
		st.Phase, st.AppliedResourceVersions, st.Reports, st.Held, st.Frontends = v1alpha1.ProxyLeft, nil, "", nil, 0
		setReady(st, metav1.ConditionFalse, ReasonLeft, "it has left, and serves nothing; start it again, or delete this Proxy")
		if _, err := w.Hub.UpdateProxyStatus(ctx, px); err != nil {
			return fmt.Errorf("writing the status of Proxy %s: %w", w.Name, err)
		}
	}
	reports, err := w.Hub.ListReports(ctx, w.Name)
	if err != nil {
		w.Logger.Warn("reports of a proxy that has left stay", "proxy", w.Name, "err", err)
	}
	for _, r := range reports {
		if err := w.Hub.DeleteReport(ctx, r.Namespace, r.Name); err != nil && !apierrors.IsNotFound(err) {
			w.Logger.Warn("report of a proxy that has left stays", "proxy", w.Name, "namespace", r.Namespace, "err", err)
		}
	}
	return nil
}
