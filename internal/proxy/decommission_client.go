package proxy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"syscall"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/control"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	// responseTimeout is how long the client waits for each message from the running process.
	responseTimeout = 2 * time.Minute
	// leasePollInterval is how often the Lease is read to detect a proxy that runs on another host.
	leasePollInterval = time.Second
)

// DecommissionOptions configures Decommission. StateDir, Force, RetryUntil and Dataplane are optional.
type DecommissionOptions struct {
	Name string
	// StateDir is the proxy's state directory. It may be omitted only if the proxy is not running.
	StateDir string
	// Timeout is how long open connections may drain before they are closed.
	Timeout time.Duration
	// Force decommissions the proxy even if the hub is unreachable.
	Force bool
	// RetryUntil is the time until which a forced decommissioning of a stopped proxy retries its status update.
	RetryUntil time.Time
	Hub        watch.Hub
	// Dataplane names the data plane to clear if the proxy is not running. It defaults to the one in
	// the Proxy status.
	Dataplane string
	// NewDataplane creates the data plane with the given name.
	NewDataplane func(name string) (dataplane.Dataplane, error)
	// NewBuilder returns an empty Builder for a proxy pool and a data plane.
	NewBuilder func(pool string, dp dataplane.Dataplane) Builder
	Logger     *slog.Logger
}

// Decommission removes a proxy from service and waits until its phase is Decommissioned. It sends a
// request to the running process, or cleans up directly if there is none. After an error the proxy
// may already have stopped serving; it is safe to retry.
func Decommission(ctx context.Context, o DecommissionOptions) error {
	if o.StateDir == "" {
		return o.decommissionStopped(ctx)
	}
	if _, err := os.Stat(control.LockFile(o.StateDir, o.Name)); err != nil {
		return fmt.Errorf("proxy %s has never run with state directory %s; check --name and --state-dir, or omit --state-dir if the directory is lost (%w)", o.Name, o.StateDir, err)
	}
	dialCtx, cancel := context.WithTimeout(ctx, control.Timeout)
	defer cancel()
	c, err := control.Dial(dialCtx, o.StateDir, o.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		lock, err := control.Lock(ctx, o.StateDir, o.Name, control.LockTimeout)
		if errors.Is(err, control.ErrLocked) {
			return fmt.Errorf("%w, but it does not accept decommission requests; stop that process and rerun this command", err)
		}
		if err != nil {
			return err
		}
		defer lock.Close()
		return o.decommissionStopped(ctx)
	case err != nil:
		return err
	}
	defer c.Close()
	return o.request(ctx, c)
}

// request asks the proxy process that runs on this host to decommission itself, over its control socket. It
// logs the number of open connections while the proxy drains, and returns the result.
func (o *DecommissionOptions) request(ctx context.Context, c *control.Conn) error {
	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()
	if err := c.Send(control.Message{Step: control.StepDecommission, Proxy: o.Name, Timeout: o.Timeout, Force: o.Force}); err != nil {
		return err
	}
	started, lastCount := false, int64(-1)
	for {
		m, err := c.Receive(responseTimeout)
		switch {
		case ctx.Err() != nil && started:
			return fmt.Errorf("%w; decommissioning continues in the background, rerun this command to check the result", context.Cause(ctx))
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && !started:
			return fmt.Errorf("the running proxy did not respond; upgrade it to this version or stop it, then rerun this command (%w)", err)
		case err != nil:
			return fmt.Errorf("the proxy exited before decommissioning finished; rerun this command (%w)", err)
		}
		switch m.Step {
		case control.StepConnections:
			started = true
			if m.Count != lastCount {
				lastCount = m.Count
				o.Logger.Info("waiting for open connections to close", "proxy", o.Name, "open", m.Count)
			}
		case control.StepRejected:
			return errors.New(m.Reason)
		case control.StepDecommissioned:
			if m.Reason != "" {
				return errors.New(m.Reason)
			}
			o.Logger.Info("proxy decommissioned", "proxy", o.Name)
			return nil
		default:
			return fmt.Errorf("unexpected message %q from the running proxy", m.Step)
		}
	}
}

// decommissionStopped decommissions a proxy whose process is not running. It does what that process would do:
// it drains and removes the rules on this host, deletes the checkpoint, and sets the final phase in the hub.
func (o *DecommissionOptions) decommissionStopped(ctx context.Context) error {
	g := o.readCheckpoint()
	w := report.Departure{Hub: o.Hub, Name: o.Name, RetryUntil: o.RetryUntil, Logger: o.Logger}
	if g != nil && g.Hub.Frozen == "" { // Trust the checkpoint's hub UID only if the proxy was not recovering from a hub restore or replacement.
		w.HubUID = g.Identity().HubUID
	}
	if err := w.Check(ctx); err != nil && !o.Force {
		return err
	}
	if err := o.chooseDataplane(ctx); err != nil {
		return err
	}
	if err := o.checkNotRunning(ctx, g); err != nil {
		return err
	}
	o.Logger.Info("proxy is not running on this host; removing its leftover state", "proxy", o.Name)
	if err := o.clearDataplane(ctx, g); err != nil {
		return err
	}
	if o.StateDir != "" {
		if err := checkpoint.NewWriter(checkpoint.OS{}, o.StateDir, checkpoint.Header{Proxy: o.Name}).Remove(); err != nil {
			return err
		}
	}
	return w.Publish(context.WithoutCancel(ctx), o.Force)
}

// chooseDataplane defaults o.Dataplane from the Proxy status, and fails if the two disagree.
func (o *DecommissionOptions) chooseDataplane(ctx context.Context) error {
	px, err := o.Hub.GetProxy(ctx, o.Name)
	reported := ""
	if err == nil {
		reported = px.Status.Dataplane
	}
	switch {
	case o.Dataplane == "" && reported == "":
		return errors.New("cannot determine the data plane from the Proxy status; set --dataplane")
	case o.Dataplane == "":
		o.Dataplane = reported
	case reported != "" && reported != o.Dataplane:
		return fmt.Errorf("this proxy used data plane %s, not %s; omit --dataplane", reported, o.Dataplane)
	}
	return nil
}

// readCheckpoint returns the state that the proxy saved in its state directory, or nil if the file
// is missing or unreadable.
func (o *DecommissionOptions) readCheckpoint() *checkpoint.Checkpoint {
	if o.StateDir == "" {
		return nil
	}
	g, err := checkpoint.Read(checkpoint.OS{}, o.StateDir, o.Name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Logger.Warn("ignoring unreadable checkpoint", "err", err)
	}
	return g
}

// checkNotRunning fails if the proxy's Lease is still being renewed, because the addresses of a
// running proxy must not be reused. The check is skipped if the Proxy status and the local
// checkpoint have the same instance ID: the proxy then last ran on this host, where it has exited.
func (o *DecommissionOptions) checkNotRunning(ctx context.Context, g *checkpoint.Checkpoint) error {
	px, err := o.Hub.GetProxy(ctx, o.Name)
	if err != nil && !watch.IsProxyNotFound(err, o.Name) && !o.Force {
		return fmt.Errorf("reading Proxy %s: %w", o.Name, err)
	}
	if err != nil || px.Status.Phase == v1alpha1.ProxyDecommissioned || g != nil && g.InstanceID == px.Status.InstanceID {
		return nil // It is safe to continue: the Proxy does not exist, its process is known to have stopped, or Force is set and the hub cannot be read.
	}
	o.Logger.Info("watching the Lease to verify that the proxy is not running on another host", "proxy", o.Name)
	tick := time.NewTicker(leasePollInterval)
	defer tick.Stop()
	first := ""
	for until := time.Now().Add(report.RenewInterval + 2*leasePollInterval); time.Now().Before(until); {
		l, err := o.Hub.GetLease(ctx, v1alpha1.SystemNamespace, o.Name)
		switch {
		case apierrors.IsNotFound(err):
			return nil
		case o.Force && apiretry.IsTemporary(err):
			// A forced cleanup does not depend on the hub.
		case err != nil:
			return fmt.Errorf("reading Lease %s: %w", o.Name, err)
		case first == "":
			first = l.ResourceVersion
		case l.ResourceVersion != first:
			return fmt.Errorf("the Lease of proxy %s is still being renewed; run this command on the proxy's host, with its --state-dir", o.Name)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// clearDataplane drains and removes the configuration that a stopped proxy left in the data plane. The
// decommission command does this itself if no proxy is running, because rules in the kernel outlive the
// process. g is the proxy's checkpoint, or nil.
func (o *DecommissionOptions) clearDataplane(ctx context.Context, g *checkpoint.Checkpoint) (err error) {
	dp, err := o.NewDataplane(o.Dataplane)
	if err != nil {
		return err
	}
	closed, cancel := context.WithCancel(context.WithoutCancel(ctx))
	cancel() // Cancel now so that Close does not wait for connections; this process has none.
	defer dp.Close(closed)
	var running *lb.Config
	if g != nil {
		b := o.NewBuilder(g.Pool, dp)
		for r := range watch.NumResources {
			for _, object := range g.Objects[r] {
				b.Set(object)
			}
		}
		running = b.Config()
	}
	if _, err := dp.Recover(ctx, running); err != nil {
		return fmt.Errorf("inspecting the data plane: %w", err)
	}
	var last *lb.Config
	if dp.Capabilities().ForwardsInKernel && running != nil {
		last = capDrainTimeouts(running, o.Timeout)
		if _, err := dp.Apply(ctx, last, lb.Diff(nil, last)); err != nil {
			return fmt.Errorf("limiting the drain timeouts to the decommission timeout: %w", err)
		}
	}
	none := &lb.Config{}
	if _, err := dp.Apply(ctx, none, lb.Diff(last, none)); err != nil {
		return fmt.Errorf("clearing the data plane: %w", err)
	}
	timeout := time.NewTimer(o.Timeout)
	defer timeout.Stop()
	tick := time.NewTicker(drainPollInterval)
	defer tick.Stop()
	if countClosing(dp.Observe()) > 0 {
		o.Logger.Info("waiting for open connections to close, or for their drain timeouts", "limit", o.Timeout)
	}
	for finished := false; !finished && countClosing(dp.Observe()) > 0; {
		select {
		case <-timeout.C:
			finished = true
		case <-ctx.Done():
			finished = true
		case <-tick.C:
		}
	}
	return purge(dp)
}
