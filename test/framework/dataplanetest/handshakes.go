package dataplanetest

import (
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
)

// handshakeScenarios returns the conformance tests for counting the completed and failed TCP handshakes of
// clients, one for each way of forwarding. See testHandshakes.
func handshakeScenarios() []scenario {
	newScenario := func(name, mode string, configure func(*service)) scenario {
		template := web(m(1))
		configure(&template)
		return scenario{
			name:        name,
			description: "Failed handshakes are counted, excluding port scans" + mode,
			targets:     1,
			requires:    func() []service { return []service{template} },
			run:         func(w *testEnv, p *proxy) { testHandshakes(w, p, template) },
		}
	}
	return []scenario{
		newScenario("Handshakes", "", func(*service) {}),
		newScenario("HandshakesPreserved", ", with preserved client addresses", func(s *service) { s.pool.PreserveSourceIP = true }),
		newScenario("HandshakesDirect", ", with direct forwarding", func(s *service) { s.front.Forwarding = lb.ForwardDirect }),
		newScenario("HandshakesProxyProtocol", ", with the PROXY protocol", func(s *service) {
			s.front.ProxyProtocol = 2
			s.front.AssignAddress = true
		}),
	}
}

// Handshakes calls HandshakeCounter.Handshakes.
func (h *Host) Handshakes(_ Empty, out *map[lb.Socket]dataplane.Outcomes) (err error) {
	*out, err = h.dp.(dataplane.HandshakeCounter).Handshakes()
	return err
}

func (p *proxy) handshakes() (outcomes map[lb.Socket]dataplane.Outcomes) {
	p.w.Helper()
	p.invoke("Handshakes", Empty{}, &outcomes)
	return outcomes
}

// handshakeFault is a firewall rule that affects one client port.
type handshakeFault struct {
	ns         *netns.Namespace
	hook, rule string
	failures   uint64
}

// testHandshakes checks that a data plane counts the completed and failed TCP handshakes of each port's
// clients. It breaks one handshake in each of several ways with firewall rules. A SYN scan, an excluded client
// and an unserved port must not count as failures, and a busy port must not use up the samples of the others.
// template selects the way of forwarding.
func testHandshakes(w *testEnv, p *proxy, template service) {
	isDirect := template.front.Forwarding == lb.ForwardDirect
	isForwarded := p.capabilities().ForwardsInKernel && template.front.ProxyProtocol == 0
	server := w.hosts[0].ns
	if isForwarded {
		server = w.targets[1].ns
	}
	faults := []handshakeFault{
		{server, "input", "tcp sport %d drop", 1},
		{server, "input", "tcp sport %d reject with tcp reset", 1},
		{server, "input", "tcp sport %d reject", 1},
		{w.client, "input", "tcp dport %d drop", 1},
		{w.client, "output", "tcp sport %d tcp flags != syn drop", 1},
		{w.client, "input", "tcp dport %d reject with tcp reset", 0}, // A SYN scan.
	}
	if isDirect {
		w.useNodes()
	} else if isForwarded {
		faults = append(faults,
			handshakeFault{w.hosts[0].ns, "forward", "tcp sport %d drop", 1},
			handshakeFault{server, "input", "tcp sport %d tcp flags != syn drop", 1},
		)
	}

	// Each fault gets a load balancer in each IP family, with one affected and one working client.
	const firstClientPort = 700 // Masquerading keeps a privileged port.
	var services []service
	affected := map[netip.AddrPort]netip.AddrPort{}
	want := map[lb.Socket]dataplane.Outcomes{}
	for i, f := range faults {
		port := uint16(firstClientPort + i)
		chain := fmt.Sprintf("type filter hook %s priority 0; %s;", f.hook, fmt.Sprintf(f.rule, port))
		w.command(f.ns, "nft", fmt.Sprintf("table inet faults { chain fault%d { %s }; }", i, chain))

		for _, s := range []service{placed(template, vip(i+1, 80), m(1)), placed(template, vip6(i+1, 80), m6(1))} {
			services = append(services, s)
			affected[s.addr] = netip.AddrPortFrom(clientOf(s, 1).Addr(), port)

			o := dataplane.Outcomes{Completed: 1, Failed: f.failures}
			if o.Failed > 0 {
				o.Client = affected[s.addr].Addr()
			}
			if o.Failed > 0 && isDirect {
				o.Target = netip.AddrPortFrom(s.targets[0].Address, s.addr.Port())
			} else if o.Failed > 0 && isForwarded {
				o.Target = netip.AddrPortFrom(s.targets[0].Address, s.port)
			}
			want[s.id().Socket()] = o
		}
	}
	busy, private := placed(template, vip(1, 53), m(1)), placed(template, vip(2, 53), m(1))
	private.front.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	p.apply(append(services, busy, private)...)

	const busyConnections = 600 // This exceeds the samples that all ports share.
	for range busyConnections {
		w.dial(busy.addr).abort()
	}
	w.attempt(client(1), private.addr)
	w.attempt(client(1), vip(1, 81))
	for _, s := range services {
		w.dialFrom(clientOf(s, 2), s.addr).abort()
		w.attempt(affected[s.addr], s.addr)
		p.handshakes() // Samples expire unless they are read.
	}
	// This connection is counted last.
	w.dialFrom(client6(2), services[1].addr)
	last := want[services[1].id().Socket()]
	last.Completed++
	want[services[1].id().Socket()] = last

	var got map[lb.Socket]dataplane.Outcomes
	if !wait(waitTimeout, func() bool {
		got = p.handshakes()
		maps.DeleteFunc(got, func(at lb.Socket, o dataplane.Outcomes) bool { return at.Port != 80 && o.Failed == 0 })
		return maps.EqualFunc(got, want, func(a, b dataplane.Outcomes) bool {
			b.FailedAt = a.FailedAt
			return a == b && a.FailedAt.IsZero() == (a.Failed == 0)
		})
	}) {
		w.Errorf("got the outcomes\n%v, want\n%v", got, want)
	}
	if n := p.handshakes()[busy.id().Socket()].Completed; n == 0 || n >= busyConnections {
		w.Errorf("%d of %d connections to a busy port were counted, want a sample", n, busyConnections)
	}
}

// placed returns a copy of a service with its own name, address and target.
func placed(s service, at netip.AddrPort, target lb.Target) service {
	s.name = strings.NewReplacer("[", "", "]", "", ":", "-").Replace(at.String())
	s.addr, s.targets = at, []lb.Target{target}
	return s
}

// clientOf returns the nth client in the IP family of a service.
func clientOf(s service, n int) netip.AddrPort {
	if s.addr.Addr().Is6() {
		return client6(n)
	}
	return client(n)
}

// attempt sends one SYN from the client, and gives up before it would be retransmitted. A scenario with a
// firewall fault thereby causes exactly one handshake for the data plane to count.
func (w *testEnv) attempt(source, to netip.AddrPort) {
	w.Helper()
	w.must(w.client.Do(func() error {
		family := unix.AF_INET6
		if to.Addr().Is4() {
			family = unix.AF_INET
		}
		fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		// Unlike the timeout of a net.Dialer, this delay cannot pass before the SYN is sent.
		defer time.AfterFunc(500*time.Millisecond, func() { unix.Close(fd) })

		if err := unix.Bind(fd, sockaddrOf(source)); err != nil {
			return err
		}
		_ = unix.Connect(fd, sockaddrOf(to))
		return nil
	}))
}

func sockaddrOf(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}
