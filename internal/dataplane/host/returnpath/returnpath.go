package returnpath

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/time/rate"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

const (
	// pollInterval is short enough to add a new address or router before a client retransmits its SYN.
	pollInterval = 200 * time.Millisecond
	// The pause after reading the host's routes is syncPauseFactor times as long as that took, within these limits.
	minSyncPause, maxSyncPause = time.Second, 10 * time.Second
	syncPauseFactor            = 200

	// presenceSocket is an abstract socket that exists while a Router runs in the network namespace.
	presenceSocket = "@fairlead-return-path"
)

// Router maintains the return paths of one host. The zero value is ready for use.
type Router struct {
	config atomic.Pointer[lb.Config]
	err    atomic.Pointer[error]
}

// Err returns why Run cannot install the return paths, or nil. It is safe for concurrent use.
func (r *Router) Err() error {
	if err := r.err.Load(); err != nil {
		return *err
	}
	return nil
}

// SetConfig replaces the load balancers whose replies are routed. It does not block.
func (r *Router) SetConfig(c *lb.Config) { r.config.Store(c) }

// Run makes the replies of load balancers leave through the NIC that received their connection, until ctx is
// done. On a host with several NICs, they could otherwise take the default route, and be dropped. It follows
// the configuration and the host's routes, and does nothing without CAP_NET_ADMIN. While it runs, an abstract
// socket tells PurgeUnlessRunning to keep the rules.
func (r *Router) Run(ctx context.Context, log *slog.Logger) {
	if presence, err := net.ListenPacket("unixgram", presenceSocket); err == nil {
		defer presence.Close()
	}

	var pollers []*poller
	for _, f := range families() {
		t := newTable(f)
		defer t.disconnect()
		pollers = append(pollers, &poller{table: t})
	}

	errorLog := rate.Sometimes{Interval: time.Minute}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		for _, p := range pollers {
			err := p.poll(r.config.Load())
			if hostaddr.IsPermission(err) {
				return
			}
			if err == nil {
				continue
			}
			p.table.disconnect()
			if !errors.Is(err, netlink.ErrDumpInterrupted) {
				p.failure = err
				errorLog.Do(func() { log.Warn("failed to route replies through the receiving interface; retrying", "err", err) })
			}
		}

		var failure error
		for _, p := range pollers {
			failure = cmp.Or(failure, p.failure)
		}
		r.err.Store(&failure)
	}
}

// poller decides when to update a table.
type poller struct {
	table     *table
	config    *lb.Config
	addresses addressCounts
	nextSync  time.Time
	// failure is the last error. It outlasts the polls that skip the sync.
	failure error
}

// poll keeps the return paths of one IP family current. It writes changed load balancer addresses at once. Reading
// the host's routes is slow, so it does that only periodically, or when the rules have seen a new router.
func (p *poller) poll(config *lb.Config) error {
	t := p.table
	if config != p.config {
		p.setConfig(config)
		if t.installed != nil {
			if err := t.commitAddresses(&nl.Batch{}, p.addresses); err != nil {
				return err
			}
		}
	}
	if len(p.addresses) == 0 {
		p.failure = nil
		return nil // Draining connections still need their paths.
	}

	routersChanged := t.installed != nil && t.readRouters()
	began := time.Now()
	if !routersChanged && began.Before(p.nextSync) {
		return nil
	}
	err := t.sync(p.addresses)
	if err == nil {
		p.failure = nil
	}
	pause := max(syncPauseFactor*time.Since(began), minSyncPause)
	p.nextSync = time.Now().Add(min(pause, maxSyncPause))
	return err
}

func (p *poller) setConfig(config *lb.Config) {
	if p.config == nil {
		p.config, p.addresses = &lb.Config{}, addressCounts{}
	}
	p.addresses.update(p.table.family, p.config.Tenants, config.Tenants)
	p.config = config
}

// Purge undoes all changes that a Router has made to the host. It does nothing without CAP_NET_ADMIN.
func Purge() error {
	var errs []error
	for _, f := range families() {
		t := newTable(f)
		err := t.load()
		if err == nil {
			err = t.purge()
		}
		t.disconnect()
		if !hostaddr.IsPermission(err) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// PurgeUnlessRunning is like Purge, but does nothing while the Router of another proxy runs on the host.
func PurgeUnlessRunning() error {
	if router, err := net.Dial("unixgram", presenceSocket); err == nil {
		return router.Close()
	}
	return Purge()
}
