//go:build e2e || long

package soak

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

const (
	// heldPerRequester is high enough that most proxies have a connection if the network spreads them.
	heldPerRequester = 3
	// steadyPod stays ready. The connections of the other Pod may end when the churn removes it.
	steadyPod = "web-0"
)

var errOtherPod = errors.New("another Pod has answered")

// holdConnection keeps a long-lived connection open until ctx ends: TCP for a Service, a WebSocket for plain
// HTTP, and an HTTP/2 stream for HTTPS. It replaces a lost one.
func (w *world) holdConnection(ctx context.Context, x *requester) {
	open := w.openUpgraded
	if x.protocol == https {
		open = w.openStream
	}

	for backoff.Sleep(ctx, readInterval/2) {
		if route := w.routeOf(x); !route.Address.IsValid() {
			continue
		}
		awaitLoss, err := open(ctx, x)
		if err != nil {
			continue // The requests check that new connections work.
		}

		w.mu.Lock()
		x.held++
		w.tally.held++
		w.mu.Unlock()
		err = awaitLoss()
		if ctx.Err() == nil {
			w.recordLoss(x, err)
		}
	}
}

func (w *world) recordLoss(x *requester, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x.held--
	w.tally.lost++
	w.noteLocked("%s has lost a connection: %v", x, err)

	t := w.trafficOf(x)
	isDelayed := MayDelay(w.topology, w.faults, t) && strings.Contains(err.Error(), os.ErrDeadlineExceeded.Error())
	if !w.isStarting && !MayBreak(w.faults, t) && !isDelayed {
		w.violateLocked(Connected, x.String(), err.Error())
	}
}

func (w *world) openUpgraded(ctx context.Context, x *requester) (awaitLoss func() error, _ error) {
	onlySteadyPod := func(pod traffic.Identity, _ time.Time) string {
		if pod.Pod != steadyPod {
			return errOtherPod.Error()
		}
		return ""
	}
	held, err := traffic.Hold(ctx, traffic.Service{Routes: []traffic.Route{w.routeOf(x)}, Held: 1, Allow: onlySteadyPod})
	if err != nil {
		return nil, err
	}

	return func() error {
		defer held.Close()
		for backoff.Sleep(ctx, readInterval/2) {
			if lost := held.Lost(); len(lost) > 0 {
				return errors.New(lost[0])
			}
		}
		return ctx.Err()
	}, nil
}

func (w *world) openStream(ctx context.Context, x *requester) (awaitLoss func() error, _ error) {
	const silence = lan.StreamInterval + traffic.Timeout
	ctx, cancel := context.WithCancelCause(ctx)
	watchdog := time.AfterFunc(silence, func() { cancel(os.ErrDeadlineExceeded) })
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, x.url()+lan.StreamSuffix, nil)
	if err != nil {
		return nil, err
	}
	answer, err := w.newClient(x, false).Do(request)
	if err != nil {
		return nil, err
	}

	var line traffic.Response
	lines := json.NewDecoder(answer.Body)
	if err := lines.Decode(&line); err != nil || line.Pod != steadyPod || answer.ProtoMajor != 2 {
		answer.Body.Close()
		return nil, errOtherPod
	}

	return func() error {
		defer answer.Body.Close()
		for {
			watchdog.Reset(silence)
			if err := lines.Decode(&line); err != nil {
				return fmt.Errorf("the HTTP/2 stream has ended: %w", errors.Join(err, context.Cause(ctx)))
			}
		}
	}, nil
}
