package main

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
)

const (
	directFrontends = 10000
	// roundsPerFlowsFlag converts the flag -flows to rounds of replayed connections.
	roundsPerFlowsFlag = 10
	minChangeRounds    = 15
	// segmentSize fills an MTU of 1,500 bytes.
	segmentSize = 1460
)

// The nodes are on a subnet of the proxy, as direct forwarding requires. The clients are behind a router.
var (
	replayedClients = netip.MustParsePrefix("10.4.0.0/16")
	directService   = netip.MustParseAddr("10.100.0.1")
	directNodes     = []netip.Addr{netip.MustParseAddr("10.3.0.11"), netip.MustParseAddr("10.3.0.12"), netip.MustParseAddr("10.3.0.13")}
)

// The phases of a replayed connection. A short connection has all but the download.
var (
	openPhase = []segment{
		{clientSide, flagSYN, 0},
		{serverSide, flagSYN | flagACK, 0},
		{clientSide, flagACK, 0},
		{clientSide, flagACK, 100},
		{serverSide, flagACK, 0},
		{serverSide, flagACK, 200},
		{clientSide, flagACK, 0},
	}
	// downloadPhase yields the separate costs of a full segment and of an ACK.
	downloadPhase = slices.Repeat([]segment{{serverSide, flagACK, segmentSize}, {clientSide, flagACK, 0}}, downloadSteps)
	closePhase    = []segment{
		{clientSide, flagFIN | flagACK, 0},
		{serverSide, flagFIN | flagACK, 0},
		{clientSide, flagACK, 0},
	}
)

const downloadSteps = 4

// discardRules drop the IP packets of both links on arrival. ARP still works.
const discardRules = `table netdev discard {
	chain ingress {
		type filter hook ingress devices = { clients, nodes } priority 0
		meta protocol ip drop
	}
}
`

// proxyMode says what a replayProxy does with packets.
type proxyMode string

const (
	discarding       proxyMode = "baseline"
	masquerading     proxyMode = "masquerading"
	directForwarding proxyMode = "direct forwarding"
)

// replayProxy is a proxy host with a replayer that plays its clients and nodes.
type replayProxy struct {
	*replayer
	mode proxyMode
	// plane is nil if the mode is discarding.
	plane *helper
}

// measureDirect compares direct forwarding with masquerading, both in the nftables data plane.
func (b *bench) measureDirect(ctx context.Context) error {
	net, err := newNetwork()
	if err != nil {
		return err
	}
	defer net.Close()

	var proxies []*replayProxy
	for _, mode := range []proxyMode{discarding, masquerading, directForwarding} {
		p := &replayProxy{mode: mode}
		defer p.stop()
		if err := p.start(ctx, net); err != nil {
			return fmt.Errorf("setting up %s: %w", mode, err)
		}
		proxies = append(proxies, p)
	}

	if err := b.measureDirectPackets(ctx, proxies); err != nil {
		return err
	}
	return b.measureDirectChanges(ctx, proxies[1:])
}

func (p *replayProxy) start(ctx context.Context, net *network) error {
	proxy, peers := net.addHost(string(p.mode)), net.addHost("peers of "+string(p.mode))
	net.link(peers, proxy, clientSide.link(), netip.MustParsePrefix("10.1.0.2/24"), netip.MustParsePrefix("10.1.0.1/24"))
	net.link(peers, proxy, serverSide.link(), netip.MustParsePrefix("10.3.0.2/24"), netip.MustParsePrefix("10.3.0.1/24"))
	for _, node := range directNodes {
		peers.Address(serverSide.link(), netip.PrefixFrom(node, 24).String())
	}
	proxy.Route(replayedClients.String(), "10.1.0.2")
	proxy.LocalRoute(netip.PrefixFrom(directService, 16).Masked().String())
	if err := net.Err(); err != nil {
		return err
	}

	if err := (&balancer{host: peers}).nft(ctx, discardRules); err != nil {
		return err
	}
	if err := p.configure(ctx, proxy); err != nil {
		return err
	}
	r, err := newReplayer(peers, proxy)
	if err != nil {
		return err
	}
	p.replayer = r
	return nil
}

func (p *replayProxy) configure(ctx context.Context, proxy *host) (err error) {
	spec := configSpec{Frontends: directFrontends, Targets: directNodes, Service: directService, TargetPort: httpPort}
	switch p.mode {
	case discarding:
		return (&balancer{host: proxy}).nft(ctx, discardRules)
	case directForwarding:
		spec.Forwarding = lb.ForwardDirect
	}

	if p.plane, err = proxy.start("plane"); err != nil {
		return err
	}
	if err := p.plane.call(ctx, "new", planeParams{nftablesPlane, spec}, nil); err != nil {
		return err
	}
	if err := p.plane.call(ctx, "load", empty{}, nil); err != nil {
		return err
	}
	// A network card verifies the checksums, so conntrack would not compute them.
	proxy.Sysctl("netfilter/nf_conntrack_checksum", "0")
	return proxy.setSysctls(conntrackSysctls)
}

func (p *replayProxy) stop() {
	if p.plane != nil {
		p.plane.stop()
	}
	if p.replayer != nil {
		p.close()
	}
}

// replayCost holds nanoseconds of CPU time, by the side that sent the packets.
type replayCost struct {
	// connection is the cost of a short connection, and packet that of one packet of a download.
	connection, packet [2]float64
}

// replay sends one batch of connections through the proxy.
func (p *replayProxy) replay() (cost replayCost, err error) {
	conns := p.newConns(netip.AddrPortFrom(directService, servicePort))
	for _, phase := range []struct {
		segments []segment
		total    *[2]float64
		divisor  int
	}{
		{openPhase, &cost.connection, len(conns)},
		{downloadPhase, &cost.packet, len(conns) * downloadSteps},
		{closePhase, &cost.connection, len(conns)},
	} {
		for _, s := range phase.segments {
			spent, err := p.step(conns, s)
			if err != nil {
				return cost, fmt.Errorf("%s, segment %+v: %w", p.mode, s, err)
			}
			phase.total[s.from] += float64(spent) / float64(phase.divisor)
		}
	}

	if p.mode == masquerading { // Keep learnTranslations fast.
		err = p.conntrack.Flush()
	}
	return cost, err
}

// step sends a segment on each connection if it would pass the proxy, and checks that the proxy forwards them all.
func (p *replayProxy) step(conns []replayedConn, s segment) (time.Duration, error) {
	if p.mode == directForwarding && s.from == serverSide {
		for i := range conns {
			conns[i].packet(s) // The client still acknowledges it.
		}
		return 0, nil
	}

	before, err := p.received(s.from.other())
	if err != nil {
		return 0, err
	}
	spent, err := p.send(conns, s)
	if err != nil || p.mode == discarding {
		return spent, err
	}
	if err := p.awaitForwarded(s.from.other(), before, len(conns)); err != nil {
		return 0, err
	}

	if p.mode == masquerading && s.flags == flagSYN {
		err = p.learnTranslations(conns)
	}
	return spent, err
}

// awaitForwarded waits briefly, because packets may be queued for an ARP reply.
func (p *replayProxy) awaitForwarded(to side, before uint64, want int) error {
	deadline := time.Now().Add(time.Second)
	for {
		after, err := p.received(to)
		if err != nil || int(after-before) >= want {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the proxy forwarded %d of %d packets", after-before, want)
		}
		time.Sleep(time.Millisecond)
	}
}

// inTurn returns the proxies in an order that is reversed in every second round.
func inTurn(proxies []*replayProxy, round int) []*replayProxy {
	order := slices.Clone(proxies)
	if round%2 == 1 {
		slices.Reverse(order)
	}
	return order
}

// measureDirectPackets measures the proxy's CPU time. The baseline is a proxy that discards the packets on
// arrival. Subtracting it leaves the cost of receiving, forwarding and sending each packet once.
func (b *bench) measureDirectPackets(ctx context.Context, proxies []*replayProxy) error {
	var connection, ack comparison
	var data []float64
	planned := b.flows * roundsPerFlowsFlag
	verdicts := func() []report.Verdict {
		return []report.Verdict{connection.evaluate(directConnectionBounds), downloadCost(ack, data, 2).evaluate(directDownloadBounds)}
	}
	for round := 0; report.NeedsRound(len(data), planned, verdicts()...); round++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		costs := map[proxyMode]replayCost{}
		for _, p := range inTurn(proxies, round) {
			cost, err := p.replay()
			if err != nil {
				return err
			}
			costs[p.mode] = cost
		}
		if round == 0 { // The first round resolves the neighbors.
			continue
		}

		base, control, forwarded := costs[discarding], costs[masquerading], costs[directForwarding]
		connection.add(forwarded.connection[clientSide]-base.connection[clientSide],
			control.connection[clientSide]-base.connection[clientSide]+control.connection[serverSide]-base.connection[serverSide])
		ack.add(forwarded.packet[clientSide]-base.packet[clientSide], control.packet[clientSide]-base.packet[clientSide])
		data = append(data, control.packet[serverSide]-base.packet[serverSide])
	}

	b.results.Note("direct forwarding: replayed connections per round", "", packetsPerBatch,
		"thread CPU time of the packets that pass the proxy, minus that of a proxy that discards them; excludes drivers and the expiry of flows")
	ratio, details := connection.summary("ns")
	b.results.AddRatio("direct forwarding: proxy CPU time per connection, relative to masquerading", ratio, directConnectionBounds, details)
	ratio, details = ack.summary("ns")
	b.results.AddRatio("direct forwarding: proxy CPU time per ACK, relative to masquerading", ratio, report.Bounds{}, details)

	// A direct download costs the proxy only its ACKs, so the result depends on how often the client sends one.
	// TCP recommends one for every second segment. Clients with receive offload send far fewer.
	const perByte = "direct forwarding: proxy CPU time per downloaded byte with %d segments per ACK, relative to masquerading"
	ratio, details = downloadCost(ack, data, 2).summary("ns/kB")
	b.results.AddRatio(fmt.Sprintf(perByte, 2), ratio, directDownloadBounds, details)
	ratio, details = downloadCost(ack, data, 16).summary("ns/kB")
	b.results.AddRatio(fmt.Sprintf(perByte, 16), ratio, report.Bounds{}, details)
	return nil
}

// downloadCost returns the cost of 1,000 bytes. data holds the control's cost of a full segment in each round.
func downloadCost(ack comparison, data []float64, segmentsPerACK float64) (c comparison) {
	size := segmentsPerACK * segmentSize / 1000
	for i := range data {
		c.add(ack.direct[i]/size, (ack.control[i]+segmentsPerACK*data[i])/size)
	}
	return c
}

// measureDirectChanges measures lb.Diff and Apply, after which new connections use the new configuration.
func (b *bench) measureDirectChanges(ctx context.Context, proxies []*replayProxy) error {
	elapsed, cpu := make([]comparison, len(changeKinds)), make([]comparison, len(changeKinds))
	microseconds := func(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
	verdicts := make([]report.Verdict, len(changeKinds))
	for round := 0; report.NeedsRound(round, max(b.repeats, minChangeRounds), verdicts...); round++ {
		for i, kind := range changeKinds {
			results := map[proxyMode]applyResult{}
			for _, p := range inTurn(proxies, round) {
				// Let the background work of the previous change finish.
				if err := sleep(ctx, 30*time.Millisecond); err != nil {
					return err
				}
				var a applyResult
				if err := p.plane.call(ctx, "change", changeParams{kind, directNodes[1]}, &a); err != nil {
					return fmt.Errorf("%s, %s: %w", p.mode, kind, err)
				}
				results[p.mode] = a
			}

			forwarded, control := results[directForwarding], results[masquerading]
			elapsed[i].add(microseconds(forwarded.Diff+forwarded.Apply), microseconds(control.Diff+control.Apply))
			cpu[i].add(microseconds(forwarded.CPU), microseconds(control.CPU))
			verdicts[i] = elapsed[i].evaluate(directChangeBounds[kind])
		}
	}

	for i, kind := range changeKinds {
		name := fmt.Sprintf("direct forwarding: %s among %d frontends", kind, directFrontends)
		ratio, details := elapsed[i].summary("µs")
		b.results.AddRatio(name+", time of Diff and Apply relative to masquerading", ratio, directChangeBounds[kind], details)
		ratio, details = cpu[i].summary("µs")
		b.results.AddRatio(name+", CPU time of Apply relative to masquerading", ratio, report.Bounds{}, details)
	}
	return nil
}

// comparison holds one pair of measurements per round.
type comparison struct{ direct, control []float64 }

func (c *comparison) add(forwarded, control float64) {
	c.direct = append(c.direct, forwarded)
	c.control = append(c.control, control)
}

func (c comparison) evaluate(bounds report.Bounds) report.Verdict {
	return bounds.EvaluateRatios(c.direct, c.control)
}

func (c comparison) summary(unit string) (ratio stats.Interval, details string) {
	x := stats.IntervalOf(stats.Ratios(c.direct, c.control))
	return x, fmt.Sprintf("%.0f against %.0f %s", stats.Median(c.direct), stats.Median(c.control), unit)
}
