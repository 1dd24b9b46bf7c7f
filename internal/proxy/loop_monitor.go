package proxy

import (
	"context"
	"time"

	"fairlead.dev/fairlead/internal/proxy/monitor"
)

// diagnose reports the monitor's problems until ctx is done.
func (l *loop) diagnose(ctx context.Context) {
	tick := time.NewTicker(monitor.Interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		problems := l.o.Monitor.Diagnose(l.o.Checker.Slowed())
		l.do(ctx, func() {
			l.diagnosed = problems
			l.reportFailures(false)
		})
	}
}
