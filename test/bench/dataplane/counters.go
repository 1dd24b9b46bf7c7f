package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// withoutCounters is the suffix of a data plane's name that turns off its traffic counters.
	withoutCounters = "-counters"

	counterRounds       = 30
	connectionsPerPhase = 1000
	readLoadBalancers   = 10000
	ethernetHeader      = 14
)

// measureCounters measures the cost and the accuracy of each data plane's traffic counters.
func (b *bench) measureCounters(ctx context.Context) error {
	for _, name := range []string{builtinPlane, nftablesPlane} {
		for _, measure := range []func(context.Context, string) error{b.measureCounterCost, b.measureCounterAccuracy, b.measureCounterReads} {
			if err := measure(ctx, name); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return nil
}

func (b *bench) measureCounterCost(ctx context.Context, name string) error {
	n := counterRounds
	if b.quick {
		n = b.rounds
	}

	return b.withTraffic(ctx, []string{name, name + withoutCounters}, func(t *traffic) error {
		x, failed, err := t.compare(ctx, name, name+withoutCounters, workloads[0], n, counterCostBounds[name])
		if err != nil {
			return err
		}
		b.results.AddRatio("counters: new connections through "+name+", with relative to without", x, counterCostBounds[name], "")
		b.results.Add("counters: failed requests through "+name, "", float64(failed), report.None(), "")
		return nil
	})
}

// counterReading is the result and the duration of one call of ReadCounters.
type counterReading struct {
	Samples []telemetry.Sample
	// CPU includes the garbage collector.
	Took, CPU time.Duration
}

func (p *plane) readCounters(empty) (counterReading, error) {
	began, cpu := time.Now(), cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID)
	samples, err := p.Dataplane.(telemetry.CounterReader).ReadCounters(context.Background())
	return counterReading{samples, time.Since(began), cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID) - cpu}, err
}

func (p *plane) shutDown(empty) (empty, error) {
	ctx, cancel := context.WithTimeout(context.Background(), progressTimeout)
	defer cancel()
	return empty{}, p.Close(ctx)
}

// measureCounterAccuracy compares the counters of two successive processes with what the client has sent.
func (b *bench) measureCounterAccuracy(ctx context.Context, name string) error {
	s, err := newTestbed(ctx, name, b.frontends, 2, 0)
	if err != nil {
		return err
	}
	defer s.close()
	a := &audit{testbed: s, last: map[telemetry.Series]telemetry.Counters{}}
	if err := a.run(ctx, b.cpus); err != nil {
		return err
	}

	var counted telemetry.Counters
	for _, c := range a.last {
		counted = counted.Add(c)
	}
	compare := func(what string, counted, actual uint64) {
		deviation := 100 * math.Abs(float64(counted)/float64(actual)-1)
		details := fmt.Sprintf("counted %d, the client saw %d", counted, actual)
		b.results.Add(fmt.Sprintf("counters: error in %s across a restart of %s", what, name), "%", deviation, counterErrorPercentBounds, details)
	}
	compare("connections", counted.Connections, a.actual.Connections)
	compare("received bytes", counted.ReceivedBytes, a.actual.ReceivedBytes)
	compare("sent bytes", counted.SentBytes, a.actual.SentBytes)
	if name == nftablesPlane {
		compare("received packets", counted.ReceivedPackets, a.actual.ReceivedPackets)
		compare("sent packets", counted.SentPackets, a.actual.SentPackets)
	}
	return nil
}

// audit sends known traffic through a data plane that restarts.
type audit struct {
	*testbed
	// actual is what the client saw, with the directions named as the proxy would.
	actual telemetry.Counters
	last   map[telemetry.Series]telemetry.Counters
}

func (a *audit) run(ctx context.Context, cpus []int) error {
	inKernel := a.lb.Name() == nftablesPlane
	if err := a.startServers(ctx, cpus); err != nil {
		return err
	}
	if err := a.serveAndExit(ctx); err != nil {
		return err
	}
	if inKernel { // No process runs now.
		if err := a.sendRequests(ctx); err != nil {
			return err
		}
	}

	next, err := a.lb.start("plane")
	if err != nil {
		return err
	}
	defer next.stop()
	a.plane = next
	if err := next.call(ctx, "new", planeParams{a.lb.Name(), a.spec}, nil); err != nil {
		return err
	}
	if err := a.serveAndExit(ctx); err != nil {
		return err
	}

	if inKernel {
		return a.client.Do(a.useInterfaceStatistics)
	}
	return nil
}

func (a *audit) startServers(ctx context.Context, cpus []int) error {
	for i, backend := range a.backends {
		server, err := backend.start("server")
		if err != nil {
			return err
		}
		a.stops = append(a.stops, server.stop)

		at := netip.AddrPortFrom(a.spec.Targets[i], a.spec.TargetPort)
		if err := server.call(ctx, "serve", serveParams{HTTP: []netip.AddrPort{at}, CPUs: cpus}, nil); err != nil {
			return err
		}
	}
	return nil
}

// serveAndExit takes one process through its life, and records its final counters.
func (a *audit) serveAndExit(ctx context.Context) error {
	defer a.plane.stop()
	if err := a.plane.call(ctx, "load", empty{}, nil); err != nil {
		return err
	}
	if err := a.sendRequests(ctx); err != nil {
		return err
	}
	if err := a.plane.call(ctx, "close", empty{}, nil); err != nil {
		return err
	}

	var reading counterReading
	if err := a.plane.call(ctx, "counters", empty{}, &reading); err != nil {
		return err
	}
	for _, s := range reading.Samples {
		a.last[s.Series] = s.Counters
	}
	return nil
}

func (a *audit) sendRequests(ctx context.Context) error {
	for range connectionsPerPhase {
		if err := a.sendRequest(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (a *audit) sendRequest(ctx context.Context) error {
	c, err := a.client.Dial(ctx, net.Dialer{Timeout: progressTimeout}, "tcp", a.spec.last().String())
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(progressTimeout))

	request, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: bench\r\n\r\n", closePath)
	if err != nil {
		return err
	}
	response, err := io.Copy(io.Discard, c)
	a.actual = a.actual.Add(telemetry.Counters{Connections: 1, ReceivedBytes: uint64(request), SentBytes: uint64(response)})
	return err
}

// useInterfaceStatistics replaces the payload with whole IP packets, which is what the kernel counts. It must
// run in the client's namespace.
func (a *audit) useInterfaceStatistics() error {
	link, err := netlink.LinkByName("lb1")
	if err != nil {
		return err
	}
	s := link.Attrs().Statistics
	a.actual.ReceivedPackets = s.TxPackets
	a.actual.ReceivedBytes = s.TxBytes - ethernetHeader*s.TxPackets
	a.actual.SentPackets = s.RxPackets
	a.actual.SentBytes = s.RxBytes - ethernetHeader*s.RxPackets
	return nil
}

// measureCounterReads times ReadCounters when every load balancer has had traffic.
func (b *bench) measureCounterReads(ctx context.Context, name string) error {
	s, err := newTestbed(ctx, name, readLoadBalancers, 2, 1)
	if err != nil {
		return err
	}
	defer s.close()
	if _, _, err := s.load(ctx); err != nil {
		return err
	}
	for i := range readLoadBalancers {
		// Most target ports are closed, but a refused connection also counts.
		if c, err := s.client.Dial(ctx, net.Dialer{Timeout: time.Second}, "tcp", s.spec.socket(i).String()); err == nil {
			c.Close()
		}
	}

	var reading counterReading
	var durations, cpuTimes []time.Duration
	for range b.repeats {
		if err := s.plane.call(ctx, "counters", empty{}, &reading); err != nil {
			return err
		}
		durations = append(durations, reading.Took)
		cpuTimes = append(cpuTimes, reading.CPU)
	}
	title := fmt.Sprintf("counters: reading %d load balancers from %s", readLoadBalancers, name)
	b.results.Note(title, "ms", 1000*stats.Median(durations).Seconds(), fmt.Sprintf("median of %d reads of %d series", b.repeats, len(reading.Samples)))
	b.results.Note(title+", CPU time", "ms", 1000*stats.Median(cpuTimes).Seconds(), "")
	return nil
}
