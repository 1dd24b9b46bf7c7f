package main

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"
)

const (
	// Both ends of the connections are spread over several processes to stay below the limit on open
	// files.
	holders           = 4
	serversPerBackend = 2
	firstHeldPort     = 10000
)

// measureOpen keeps connections open through the nftables data plane, drains one of four targets,
// and measures the cost of counting that target's remaining connections.
func (b *bench) measureOpen(ctx context.Context) error {
	s, err := newTestbed(ctx, nftablesPlane, 1000, 2*serversPerBackend, serversPerBackend)
	if err != nil {
		return err
	}
	defer s.close()
	if _, _, err := s.load(ctx); err != nil {
		return err
	}
	var hold [holders]*helper
	var all sync.WaitGroup
	var mu sync.Mutex
	open, total := map[netip.Addr]int64{}, 0
	began := time.Now()
	for i := range hold {
		if hold[i], err = s.client.start("holder"); err != nil {
			return err
		}
		defer hold[i].stop()
		count := b.hold / holders
		all.Go(func() {
			counts := map[netip.Addr]int{}
			from := netip.AddrPortFrom(s.lb.client, uint16(firstHeldPort+i*count))
			callErr := hold[i].call(ctx, "hold", holdParams{from, s.spec.last(), count}, &counts)
			mu.Lock()
			defer mu.Unlock()
			if callErr != nil {
				err = callErr
			}
			for m, n := range counts {
				open[m] += int64(n)
				total += n
			}
		})
	}
	if all.Wait(); err != nil {
		return fmt.Errorf("opening connections: %w", err)
	}
	logf("%d connections opened in %s", total, time.Since(began).Round(time.Millisecond))

	idle, err := b.sampleCPUPercent(ctx, s.plane, b.period/3)
	if err != nil {
		return err
	}
	b.results.Note(fmt.Sprintf("%s: CPU usage with %d open connections and no draining target", nftablesPlane, total), "% of a core", idle, fmt.Sprintf("over %s", b.period/3))
	target := s.spec.Targets[1]
	if err := s.plane.call(ctx, "change", changeParams{targetDrained, target}, nil); err != nil {
		return err
	}
	took, err := s.waitForConnectionCount(ctx, target, open[target])
	if err != nil {
		return err
	}
	b.results.Note(fmt.Sprintf("%s: time to count the %d connections of a draining target", nftablesPlane, open[target]), "s", took.Seconds(), "until the count equals that of the clients")
	counting, err := b.sampleCPUPercent(ctx, s.plane, b.period)
	if err != nil {
		return err
	}
	b.results.Add(fmt.Sprintf("%s: CPU usage while counting %d open connections", nftablesPlane, total), "% of a core", counting, countingCPUPercentBounds,
		fmt.Sprintf("user and system time of the process over %s, with one of %d targets draining", b.period, len(s.spec.Targets)))

	var dropped int
	if err := hold[0].call(ctx, "drop", dropParams{target, 1000}, &dropped); err != nil {
		return err
	}
	if took, err = s.waitForConnectionCount(ctx, target, open[target]-int64(dropped)); err != nil {
		return err
	}
	b.results.Note(fmt.Sprintf("%s: time to detect that %d connections were closed", nftablesPlane, dropped), "s", took.Seconds(), "")
	return nil
}

// sampleCPUPercent returns a child process's CPU usage over the duration d, as a percentage of one
// core.
func (b *bench) sampleCPUPercent(ctx context.Context, p *helper, d time.Duration) (float64, error) {
	var before, after usage
	if err := p.call(ctx, "usage", false, &before); err != nil {
		return 0, err
	}
	if err := sleep(ctx, d); err != nil {
		return 0, err
	}
	if err := p.call(ctx, "usage", false, &after); err != nil {
		return 0, err
	}
	return 100 * float64(after.CPU-before.CPU) / float64(after.At-before.At), nil
}

// waitForConnectionCount waits until the data plane reports want open connections for a draining
// target, and returns the elapsed time.
func (s *testbed) waitForConnectionCount(ctx context.Context, target netip.Addr, want int64) (time.Duration, error) {
	began := time.Now()
	for {
		var u usage
		if err := s.plane.call(ctx, "usage", false, &u); err != nil {
			return 0, err
		}
		if took := time.Since(began); u.Draining[target] == want {
			return took, nil
		} else if took > time.Minute {
			return 0, fmt.Errorf("the draining target has %d connections after %s, want %d", u.Draining[target], took.Round(time.Second), want)
		}
		if err := sleep(ctx, 50*time.Millisecond); err != nil {
			return 0, err
		}
	}
}
