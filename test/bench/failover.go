package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
)

const (
	// probeInterval is the time between two requests through the same proxy.
	askEvery  = 10 * time.Millisecond
	askWithin = time.Second
	// A request slower than slowThreshold was sent to the failed node first and then retried. Normal
	// requests take less than a tenth of this time.
	slow = 500 * time.Millisecond
	// Failover is considered complete once no request has hit the failed node for quietPeriod.
	unseen = 4 * time.Second
	// maxFailoverTime allows for two failed health checks with a 2s interval and a 1s timeout, plus
	// 10% jitter and a small margin.
	mostDeath = 6 * time.Second
)

// checkFailoverPrerequisites returns an error if measureFailovers cannot run on this machine.
func checkDeathPrerequisites() error {
	network := netns.New()
	defer network.Close()
	network.Namespace("probe")
	if err := network.Err(); err != nil {
		return err
	}
	for _, command := range []string{"nft", "nsenter"} {
		if _, err := exec.LookPath(command); err != nil {
			return err
		}
	}
	return nil
}

// measureFailovers measures a node failure with each data plane, using a new fleet each time.
func (b *bench) measureDeaths(ctx context.Context) error {
	for _, plane := range []string{"builtin", "nftables"} {
		if err := b.measureDeath(ctx, plane); err != nil {
			return fmt.Errorf("%s: %w", plane, err)
		}
	}
	return nil
}

// measureFailover drops all packets to a node, as if it had lost power, and measures how long the
// proxies keep sending requests to it.
func (b *bench) measureDeath(ctx context.Context, plane string) (err error) {
	f, err := fleet.Start(ctx, fleet.Options{
		Self: filepath.Join(filepath.Dir(b.Dir), "fairlead"), KubeBinary: b.options.kube, Dir: filepath.Join(filepath.Dir(b.Dir), "death-"+plane),
		Tenants: 1, Namespaces: true, Dataplane: plane, Say: say,
	})
	defer func() { err = errors.Join(err, f.Stop()) }()
	if err != nil {
		return err
	}
	tenant := f.Tenants[0]
	objects, err := f.Network.Example("web.yaml")
	if err != nil {
		return err
	}
	if err := tenant.Apply(ctx, objects...); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	address, err := awaitWeb(waiting, tenant)
	if err != nil {
		return err
	}
	for _, p := range f.Proxies {
		way := p.Way(address, port)
		err := poll.Until(waiting, 50*time.Millisecond, p.Name+" to respond", func(ctx context.Context) error {
			_, err := way.Ask(ctx, "/")
			return err
		})
		if err != nil {
			return err
		}
	}
	asking, stop := context.WithCancel(ctx)
	defer stop()
	last := &lastMet{}
	var all sync.WaitGroup
	for _, p := range f.Proxies {
		all.Go(func() { last.ask(asking, p.Way(address, port)) })
	}
	died := time.Now()
	if err := kill(ctx, tenant, tenant.Nodes()[1].Address); err != nil {
		return err
	}
	err = poll.Until(waiting, 20*time.Millisecond, "requests to stop hitting the failed node", func(context.Context) error {
		met := last.when()
		if met.Before(died) {
			met = died
		}
		if left := unseen + askWithin - time.Since(met); left > 0 {
			return fmt.Errorf("the quiet period ends in %s", left)
		}
		return nil
	})
	stop()
	all.Wait()
	if err != nil {
		return err
	}
	if last.when().Before(died) {
		return errors.New("invalid measurement: no request hit the failed node")
	}
	b.add("node failure ("+plane+"): time until the node gets no new connections", "s", last.when().Sub(died).Seconds(), mostDeath.Seconds(), fmt.Sprintf("the bound allows for two health checks with a 2 s interval and a 1 s timeout; %d requests hit the node", last.met))
	return nil
}

// waitForWebAddress waits until the Service "web" has an address and returns it.
func awaitWeb(ctx context.Context, t *fleet.Tenant) (a netip.Addr, err error) {
	err = poll.Until(ctx, 50*time.Millisecond, "Service web to have an address", func(ctx context.Context) (err error) {
		a, err = t.ServiceAddress(ctx, "web")
		return err
	})
	return a, err
}

// blackholeNode drops all packets to a node with an nftables rule in the nodes' network namespace.
func kill(ctx context.Context, t *fleet.Tenant, node netip.Addr) error {
	for _, p := range t.Processes() {
		if !strings.HasSuffix(p.Name(), " nodes") {
			continue
		}
		rule := fmt.Sprintf("table inet bench { chain in { type filter hook input priority -10; ip daddr %s drop; }; }", node)
		if out, err := exec.CommandContext(ctx, "nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", p.PID()), "nft", rule).CombinedOutput(); err != nil {
			return fmt.Errorf("dropping packets to node %s: %w: %s", node, err, out)
		}
		return nil
	}
	return fmt.Errorf("%s has no nodes", t.Name())
}

// failedNodeHits counts the requests that hit the failed node and records when the last one
// started.
type lastMet struct {
	mu  sync.Mutex
	at  time.Time
	met int
}

func (l *lastMet) when() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.at
}

// probe starts a request every probeInterval until ctx is done, without waiting for earlier
// responses.
func (l *lastMet) ask(ctx context.Context, way traffic.Way) {
	var all sync.WaitGroup
	defer all.Wait()
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		all.Go(func() {
			within, cancel := context.WithTimeout(ctx, askWithin)
			defer cancel()
			began := time.Now()
			_, err := way.Ask(within, "/")
			if ctx.Err() != nil || err == nil && time.Since(began) < slow {
				return
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.met++
			if began.After(l.at) {
				l.at = began
			}
		})
	}
}
