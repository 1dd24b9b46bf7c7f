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
	probeInterval = 10 * time.Millisecond
	probeTimeout  = time.Second
	// A request slower than slowThreshold was sent to the failed node first and then retried. Normal
	// requests take less than a tenth of this time.
	slowThreshold = 500 * time.Millisecond
	// Failover is considered complete once no request has hit the failed node for quietPeriod.
	quietPeriod = 4 * time.Second
)

// checkFailoverPrerequisites returns an error if measureFailovers cannot run on this machine.
func checkFailoverPrerequisites() error {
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

// measureFailovers measures a node failure with each data plane, in a fresh Fairlead installation.
func (b *bench) measureFailovers(ctx context.Context) error {
	for _, plane := range []string{"builtin", "nftables"} {
		if err := b.measureFailover(ctx, plane); err != nil {
			return fmt.Errorf("%s: %w", plane, err)
		}
	}
	return nil
}

// measureFailover drops all packets to a node, as if it had lost power, and measures how long the
// proxies keep sending requests to it.
func (b *bench) measureFailover(ctx context.Context, plane string) (err error) {
	f, err := fleet.Start(ctx, fleet.Options{
		Binary: filepath.Join(filepath.Dir(b.Dir), "fairlead"), KubeBinary: b.options.kube, Dir: filepath.Join(filepath.Dir(b.Dir), "death-"+plane),
		Tenants: 1, Namespaces: true, Dataplane: plane, Logf: logf,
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
	waiting, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	address, err := waitForWebAddress(waiting, tenant)
	if err != nil {
		return err
	}
	for _, p := range f.Proxies {
		route := p.Route(address, port)
		err := poll.Until(waiting, 50*time.Millisecond, p.Name+" to respond", func(ctx context.Context) error {
			_, err := route.Request(ctx, "/")
			return err
		})
		if err != nil {
			return err
		}
	}
	probeCtx, stop := context.WithCancel(ctx)
	defer stop()
	hits := &failedNodeHits{}
	var all sync.WaitGroup
	for _, p := range f.Proxies {
		all.Go(func() { hits.probe(probeCtx, p.Route(address, port)) })
	}
	failedAt := time.Now()
	if err := blackholeNode(ctx, tenant, tenant.Nodes()[1].Address); err != nil {
		return err
	}
	err = poll.Until(waiting, 20*time.Millisecond, "requests to stop hitting the failed node", func(context.Context) error {
		lastHit := hits.lastTime()
		if lastHit.Before(failedAt) {
			lastHit = failedAt
		}
		if left := quietPeriod + probeTimeout - time.Since(lastHit); left > 0 {
			return fmt.Errorf("the quiet period ends in %s", left)
		}
		return nil
	})
	stop()
	all.Wait()
	if err != nil {
		return err
	}
	if hits.lastTime().Before(failedAt) {
		return errors.New("invalid measurement: no request hit the failed node")
	}
	b.results.Add("node failure ("+plane+"): time until the node gets no new connections", "s", hits.lastTime().Sub(failedAt).Seconds(),
		deadNodeSecondsBounds, fmt.Sprintf("%d requests hit the node", hits.count))
	return nil
}

// waitForWebAddress waits until the Service "web" has an address and returns it.
func waitForWebAddress(ctx context.Context, t *fleet.Tenant) (a netip.Addr, err error) {
	err = poll.Until(ctx, 50*time.Millisecond, "Service web to have an address", func(ctx context.Context) (err error) {
		a, err = t.ServiceAddress(ctx, "web")
		return err
	})
	return a, err
}

// blackholeNode drops all packets to a node with an nftables rule in the nodes' network namespace.
func blackholeNode(ctx context.Context, t *fleet.Tenant, node netip.Addr) error {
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
type failedNodeHits struct {
	mu    sync.Mutex
	at    time.Time
	count int
}

func (l *failedNodeHits) lastTime() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.at
}

// probe starts a request every probeInterval until ctx is done, without waiting for earlier
// responses.
func (l *failedNodeHits) probe(ctx context.Context, route traffic.Route) {
	var all sync.WaitGroup
	defer all.Wait()
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		all.Go(func() {
			requestCtx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			start := time.Now()
			_, err := route.Request(requestCtx, "/")
			if ctx.Err() != nil || err == nil && time.Since(start) < slowThreshold {
				return
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.count++
			if start.After(l.at) {
				l.at = start
			}
		})
	}
}
