package proxy

import (
	"context"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
)

const localAddressInterval = 5 * time.Second

// watchLocalAddresses rebuilds the configuration when the host's addresses change.
func (l *loop) watchLocalAddresses(ctx context.Context) {
	for last := l.o.local; ctx.Err() == nil; backoff.Sleep(ctx, localAddressInterval) {
		switch local, err := l.o.LocalAddresses(); {
		case err != nil:
			l.log.Warn("failed to read the host's addresses", "err", err)
		case !local.Equal(last):
			last = local
			l.do(ctx, func() {
				l.configs.setLocalAddresses(local)
				l.onAddressesChanged()
				wake.Signal(l.self.WakeLoop)
			})
		}
	}
}
