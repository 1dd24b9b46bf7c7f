package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"fairlead.dev/fairlead/test/bench/stats"
	"golang.org/x/sys/unix"
)

const (
	// packetsPerBatch is small so that a spike of background load affects few packets.
	packetsPerBatch = 200
	// batchesPerFlush is the maximum number of packet batches sent between two flushes of the
	// conntrack table.
	batchesPerFlush = 25
)

// measureFlows measures the CPU cost of forwarding one packet, for new and for existing flows. The
// backends do not reply, so the kernel does all the work on the sender's thread. That thread's CPU
// clock is barely affected by background load.
func (b *bench) measureFlows(ctx context.Context) error {
	net, err := newNetwork()
	if err != nil {
		return err
	}
	defer net.Close()
	for _, h := range net.backends {
		if err := (&balancer{host: h}).nft(ctx, sinkRules); err != nil {
			return err
		}
	}
	sender, err := net.client.start("sender")
	if err != nil {
		return err
	}
	defer sender.stop()
	addresses := targetAddresses(2)
	balancers := map[string]*balancer{}
	for _, name := range []string{direct, nftablesPlane, handwritten} {
		lb, err := net.addBalancer(name)
		if err != nil {
			return err
		}
		t := &traffic{bench: b, targets: map[string][]netip.AddrPort{}, planes: map[string]*helper{}}
		stop, err := t.startVariant(ctx, net, lb, addresses)
		if err != nil {
			return fmt.Errorf("setting up %s: %w", name, err)
		}
		defer stop()
		balancers[name] = lb
	}
	paramsFor := func(name string, running bool) sendParams {
		lb := balancers[name]
		p := sendParams{From: lb.client, To: netip.AddrPortFrom(lb.service, servicePort), ExistingFlow: running, Batch: packetsPerBatch}
		if name == direct {
			p.To = netip.AddrPortFrom(addresses[0], httpPort)
		}
		return p
	}
	for _, kind := range []struct {
		name    string
		running bool
	}{{"first packet of a flow", false}, {"packet of an existing flow", true}} {
		costs := map[string][]float64{}
		for range b.flows {
			p := interleaveParams{Passes: batchesPerFlush}
			names := []string{direct, nftablesPlane, handwritten}
			for _, name := range names {
				p.Batches = append(p.Batches, paramsFor(name, kind.running))
			}
			var out [][]float64
			if err := sender.call(ctx, "turns", p, &out); err != nil {
				return err
			}
			for i, name := range names {
				costs[name] = append(costs[name], out[i]...)
			}
			if err := errors.Join(balancers[nftablesPlane].flushConntrack(), balancers[handwritten].flushConntrack()); err != nil {
				return err
			}
		}
		overhead := make([]float64, len(costs[nftablesPlane]))
		for i := range overhead {
			overhead[i] = costs[nftablesPlane][i] - costs[handwritten][i]
		}
		x := stats.IntervalOf(overhead)
		b.results.Note(kind.name+": CPU time without a load balancer", "ns", stats.IntervalOf(costs[direct]).Median, "")
		b.results.Note(kind.name+": CPU time with handwritten rules", "ns", stats.IntervalOf(costs[handwritten]).Median, "")
		b.results.Note(kind.name+": extra CPU time of nftables over handwritten rules", "ns", x.Median,
			fmt.Sprintf("median of %d paired batches of %d packets, confidence interval %.0f to %.0f", len(overhead), packetsPerBatch, x.Low, x.High))
	}
	return nil
}

// sinkRules makes a backend drop all incoming packets.
const sinkRules = `table ip sink {
	chain prerouting {
		type filter hook prerouting priority raw; policy drop
	}
}
`

// sendParams describes a batch of packets. If ExistingFlow is true, they all belong to one existing
// flow. Otherwise each packet starts a new flow.
type sendParams struct {
	From         netip.Addr
	To           netip.AddrPort
	ExistingFlow bool
	Batch        int
}

type interleaveParams struct {
	Batches []sendParams
	Passes  int
}

// senderOps returns the operations of a client that sends raw SYN packets and expects no reply.
func senderOps() ops {
	debug.SetGCPercent(-1) // Collect garbage only between measurements.
	s := &sender{}
	return ops{"turns": op(s.interleave)}
}

type sender struct {
	fd int
	// flowCount is used to give each flow a different source address and port.
	flowCount uint32
}

// interleave sends the given batches repeatedly, reversing their order on every pass. It returns
// the CPU time per packet in nanoseconds, indexed by batch and then by pass.
func (s *sender) interleave(p interleaveParams) ([][]float64, error) {
	runtime.GC()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return nil, os.NewSyscallError("opening a raw socket", err)
	}
	defer unix.Close(fd)
	s.fd = fd
	costs := make([][]float64, len(p.Batches))
	for pass := range p.Passes {
		order := make([]int, len(p.Batches))
		for i := range order {
			order[i] = i
		}
		if pass%2 == 1 {
			slices.Reverse(order)
		}
		for _, i := range order {
			cost, err := s.sendBatch(p.Batches[i])
			if err != nil {
				return nil, err
			}
			costs[i] = append(costs[i], float64(cost)/float64(p.Batches[i].Batch))
		}
	}
	return costs, nil
}

// sendBatch sends one batch and returns the CPU time that the calling thread used.
func (s *sender) sendBatch(p sendParams) (time.Duration, error) {
	packets := make([][]byte, p.Batch)
	for i := range packets {
		if i == 0 || !p.ExistingFlow {
			s.flowCount++
		}
		packets[i] = syn(p.From, p.To, s.flowCount)
	}
	to := &unix.SockaddrInet4{Addr: p.To.Addr().As4()}
	if p.ExistingFlow { // Create the flow before the measurement starts.
		if err := unix.Sendto(s.fd, packets[0], 0, to); err != nil {
			return 0, os.NewSyscallError("sending", err)
		}
	}
	began := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
	for _, packet := range packets {
		if err := unix.Sendto(s.fd, packet, 0, to); err != nil {
			return 0, os.NewSyscallError("sending", err)
		}
	}
	return cpuTime(unix.CLOCK_THREAD_CPUTIME_ID) - began, nil
}

// syn returns the TCP SYN packet of flow n. It varies the source port and address with n, so that
// the kernel sees distinct flows.
func syn(from netip.Addr, to netip.AddrPort, n uint32) []byte {
	const ports, clients = 50000, 200
	source, dest := from.As4(), to.Addr().As4()
	source[3] += byte(n / ports % clients)
	p := make([]byte, 40)
	ip, tcp := p[:20], p[20:]
	ip[0], ip[8], ip[9] = 0x45, 64, unix.IPPROTO_TCP
	binary.BigEndian.PutUint16(ip[2:], uint16(len(p)))
	copy(ip[12:], source[:])
	copy(ip[16:], dest[:])
	binary.BigEndian.PutUint16(tcp, uint16(1024+n%ports))
	binary.BigEndian.PutUint16(tcp[2:], to.Port())
	binary.BigEndian.PutUint32(tcp[4:], n)
	tcp[12], tcp[13] = 5<<4, 2
	binary.BigEndian.PutUint16(tcp[14:], 65535)
	pseudo := slices.Concat(source[:], dest[:], []byte{0, unix.IPPROTO_TCP, 0, byte(len(tcp))}, tcp)
	binary.BigEndian.PutUint16(tcp[16:], checksum(pseudo))
	return p
}

// checksum returns the Internet checksum of an even number of bytes.
func checksum(data []byte) uint16 {
	var sum uint32
	for i := 0; i < len(data); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(data[i:]))
	}
	for sum>>16 > 0 {
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}
