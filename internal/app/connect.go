package app

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/kube/apiretry"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"
)

const (
	// probeInterval is the minimum time between probes of an unreachable hub. probeTimeout limits
	// each probe.
	probeInterval = time.Second
	probeTimeout  = apiretry.RequestTimeout
	// startupGracePeriod is how long API errors are retried. An API server that has just started
	// rejects valid requests until it has loaded RBAC roles and CRDs.
	startupGracePeriod = 30 * time.Second
)

// connector delays startup until the hub is reachable, so that the process does not crash during an
// outage.
type connector struct {
	host string
	// probe returns nil if the hub responds, even with an HTTP 4xx error.
	probe  func(context.Context) error
	log    *slog.Logger
	reason atomic.Pointer[string]
}

// newConnector returns a connector, which delays the manager's start until the hub's API server responds, so
// that the process does not crash during an outage. It is unrelated to the connector Pods of a tunnel.
func newConnector(cfg *rest.Config, log *slog.Logger) (*connector, error) {
	c, err := discovery.NewDiscoveryClientForConfig(apiretry.WithRetryAfter(cfg))
	if err != nil {
		return nil, fmt.Errorf("creating the hub client: %w", err)
	}
	return &connector{host: cfg.Host, log: log, probe: func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		return transientError(c.RESTClient().Get().AbsPath("/version").Do(ctx).Error())
	}}, nil
}

// transientError returns err if it is a connection or server error, and nil otherwise. Certificate
// errors and 4xx responses do not mean that the hub is down.
func transientError(err error) error {
	var certErr *tls.CertificateVerificationError
	var answer apierrors.APIStatus
	if errors.As(err, &certErr) || errors.As(err, &answer) && answer.Status().Code < http.StatusInternalServerError {
		return nil
	}
	return err
}

// isAPIError reports whether err is an error response from an API server or indicates an unknown
// kind.
func isAPIError(err error) bool {
	var answer apierrors.APIStatus
	return errors.As(err, &answer) || meta.IsNoMatchError(err)
}

// WaitReason returns the reason why the hub is unreachable, or "".
func (r *connector) WaitReason() string {
	if why := r.reason.Load(); why != nil {
		return *why
	}
	return ""
}

// connect lets the manager start during a hub outage without crashing. It calls create once the hub is reachable,
// and retries if create fails because the hub is down again or still starting.
func (r *connector) connect(ctx context.Context, create func() (*instance, error)) (*instance, error) {
	start := time.Now()
	for {
		waited, err := r.await(ctx)
		if err != nil {
			return nil, err
		}
		if waited {
			start = time.Now()
		}
		l, err := create()
		switch {
		case err == nil:
			return l, nil
		case r.probe(ctx) != nil:
		case isAPIError(err) && time.Since(start) < startupGracePeriod:
			r.log.Warn("the hub rejected a request during startup; retrying", "hub", r.host, "err", err)
			if err := r.pause(ctx, time.Now()); err != nil {
				return nil, err
			}
		default:
			return nil, err
		}
	}
}

// await blocks until the hub is reachable or ctx is canceled. waited is true if any probe failed.
func (r *connector) await(ctx context.Context) (waited bool, err error) {
	for ; ; waited = true {
		start := time.Now()
		err := r.probe(ctx)
		if err == nil {
			r.reason.Store(nil)
			return waited, nil
		}
		if r.WaitReason() == "" {
			r.log.Warn("waiting for the hub", "hub", r.host, "err", err)
		}
		why := fmt.Sprintf("waiting for the hub %s: %v", r.host, err)
		r.reason.Store(&why)
		if err := r.pause(ctx, start); err != nil {
			return waited, err
		}
	}
}

// pause sleeps until probeInterval has passed since the start of the previous probe.
func (r *connector) pause(ctx context.Context, start time.Time) error {
	select {
	case <-ctx.Done():
		return fmt.Errorf("waiting for the hub %s: %w", r.host, ctx.Err())
	case <-time.After(time.Until(start.Add(probeInterval))):
		return nil
	}
}
