package hybrid

import (
	"context"
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/backoff"
)

const (
	// finalDrain is the part of the shutdown timeout during which no connections are accepted. It lets
	// the last ones complete a request.
	finalDrain = 2 * time.Second
	// handshakeTime is how long the listeners stay open for handshakes that have already started.
	handshakeTime = 300 * time.Millisecond
	pollInterval  = 50 * time.Millisecond
)

// Close implements dataplane.Dataplane. The next process cannot start until this one has drained, and
// clients would not wait that long. Close therefore keeps accepting connections while others are open,
// until finalDrain before the deadline of ctx.
func (d *Dataplane) Close(ctx context.Context) error {
	d.stopWatching()

	var holdErr error
	if listeners := d.applied.Load().userSpace.Listeners; len(listeners) > 0 {
		d.serveUntilIdle(ctx)
		holdErr = d.holdClients(listeners)
		backoff.Sleep(ctx, handshakeTime)
	}

	userSpaceErr := d.userSpace.Close(ctx)
	return errors.Join(holdErr, userSpaceErr, d.Kernel.Close(ctx))
}

// serveUntilIdle delays the shutdown, while the user space listeners keep accepting clients, until they have no
// connections or only finalDrain is left. It returns at once if ctx has no deadline.
func (d *Dataplane) serveUntilIdle(ctx context.Context) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(-finalDrain))
	defer cancel()

	for {
		open, err := d.userSpace.CountConnections()
		if err != nil || open == 0 || !backoff.Sleep(ctx, pollInterval) {
			return
		}
	}
}

func (d *Dataplane) holdClients(listeners []*lb.Listener) error {
	for _, l := range listeners {
		d.ports.Hold(l.Socket)
	}
	return d.ports.Sync()
}
