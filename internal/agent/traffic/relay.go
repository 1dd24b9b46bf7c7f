// Package traffic makes a tenant's traffic readable in its own cluster: as Prometheus metrics, and as streams for the
// commands top and logs. [Collector] exports the metrics, and [Relay] serves the streams.
package traffic

import (
	"context"
	"errors"
	"log/slog"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"golang.org/x/sync/errgroup"
)

const logBufferEntries = 500

// Relay implements stream.Handler. It repeats users' requests to the manager with the agent's
// credentials, and works on every replica.
type Relay struct {
	Manager *stream.Client
	// Tenant is the tenant's namespace in the hub.
	Tenant string
	Logger *slog.Logger
}

// Serve implements stream.Handler. It forwards a request of the command top or logs to the manager, limited to this
// tenant, and streams the answers back to the user.
func (r *Relay) Serve(ctx context.Context, session *stream.Session) error {
	request := session.Request
	request.Selector.Tenant = r.Tenant

	var err error
	if request.Type == stream.TypeLogs {
		err = r.relayLogs(ctx, request, session)
	} else {
		err = r.relayRates(ctx, request, session)
	}

	if _, fromManager := errors.AsType[*stream.Error](err); fromManager || ctx.Err() != nil {
		return err
	}
	r.Logger.Info("failed to relay traffic data", "err", err)
	return errors.New("the agent cannot get traffic data from the hub; check the agent's logs. Load balancers are not affected")
}

func (r *Relay) relayRates(ctx context.Context, request stream.Request, session *stream.Session) error {
	return r.Manager.Run(ctx, request, func(_ *stream.Conn, m stream.Message) error {
		if m.Snapshot == nil {
			return nil
		}
		return session.Send(ctx, m)
	})
}

func (r *Relay) relayLogs(ctx context.Context, request stream.Request, session *stream.Session) error {
	buffer := telemetry.NewLogBuffer(logBufferEntries)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return r.Manager.Logs(ctx, request.Selector, request.Filter, buffer.Add) })
	group.Go(func() error { return session.SendLogs(ctx, buffer) })
	return group.Wait()
}
