//go:build long

package tunnel_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
	"fairlead.dev/fairlead/internal/tunnel/userspace"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun/tuntest"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

const (
	attackTTL    = 99
	removeFilter = "tc filter delete dev fairlead-tunnel ingress"
	// observer counts the packets with attackTTL before and after the proxy's rules.
	observer = `nft 'table inet observer {
	counter arrived {}; counter admitted {}
	chain first { type filter hook prerouting priority -500; ip ttl 99 counter name arrived; ip6 hoplimit 99 counter name arrived; }
	chain last { type filter hook prerouting priority -180; ip ttl 99 counter name admitted; ip6 hoplimit 99 counter name admitted; }
}'`
)

func be16(n int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(n)) }

// ipPacket also fills in the payload's checksum.
func ipPacket(from, to netip.Addr, protocol byte, payload []byte) []byte {
	addresses := slices.Concat(from.AsSlice(), to.AsSlice())
	offsets := map[byte]int{unix.IPPROTO_TCP: 16, unix.IPPROTO_UDP: 6, unix.IPPROTO_ICMP: 2, unix.IPPROTO_ICMPV6: 2}
	if offset, ok := offsets[protocol]; ok {
		covered := payload
		if protocol != unix.IPPROTO_ICMP {
			covered = slices.Concat(addresses, []byte{0, protocol}, be16(len(payload)), payload)
		}
		checksum.Put(payload[offset:], ^checksum.Checksum(covered, 0))
	}

	if from.Is6() {
		return slices.Concat([]byte{0x60, 0, 0, 0}, be16(len(payload)), []byte{protocol, attackTTL}, addresses, payload)
	}
	return seal(slices.Concat([]byte{0x45, 0, 0, 0, 0, 1, 0, 0, attackTTL, protocol, 0, 0}, addresses, payload))
}

func seal(ip header.IPv4) []byte {
	ip.SetTotalLength(uint16(len(ip)))
	ip.SetChecksum(0)
	ip.SetChecksum(^ip.CalculateChecksum())
	return ip
}

func udp(from, to netip.AddrPort, text string) []byte {
	datagram := slices.Concat(be16(int(from.Port())), be16(int(to.Port())), be16(8+len(text)), be16(0), []byte(text))
	return ipPacket(from.Addr(), to.Addr(), unix.IPPROTO_UDP, datagram)
}

func tcp(from, to netip.AddrPort, flags header.TCPFlags) []byte {
	segment := make(header.TCP, header.TCPMinimumSize)
	segment.Encode(&header.TCPFields{SrcPort: from.Port(), DstPort: to.Port(), DataOffset: 20, Flags: flags, WindowSize: 1000})
	return ipPacket(from.Addr(), to.Addr(), unix.IPPROTO_TCP, segment)
}

func icmp(from, to netip.Addr, kind, code byte, quoted []byte) []byte {
	message := slices.Concat([]byte{kind, code, 0, 0, 0, 0}, be16(600), quoted)
	if from.Is6() {
		return ipPacket(from, to, unix.IPPROTO_ICMPV6, message)
	}
	return ipPacket(from, to, unix.IPPROTO_ICMP, message)
}

func fragments(packet []byte) [][]byte {
	first, second := header.IPv4(slices.Clone(packet[:28])), header.IPv4(slices.Concat(packet[:20], packet[28:]))
	first.SetFlagsFragmentOffset(header.IPv4FlagMoreFragments, 0)
	second.SetFlagsFragmentOffset(0, 8)
	return [][]byte{seal(first), seal(second)}
}

func ipv6(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(tunneladdr.IPv6(a.Addr()), a.Port())
}

func localAddress(conn net.Conn) netip.AddrPort {
	return netip.MustParseAddrPort(conn.LocalAddr().String())
}

// rogue has a connector's key, and sends any packet to one proxy. It answers pings, and echoes other datagrams.
type rogue struct {
	*tuntest.ChannelTUN
	proxy *netns.Namespace
	// flow leads from the proxy's host to the rogue.
	flow  net.Conn
	syncs int
}

func startRogue(t *testing.T, host, proxy *netns.Namespace, config tunnel.ConnectorConfig) *rogue {
	r := &rogue{ChannelTUN: tuntest.NewChannelTUN(), proxy: proxy}
	<-r.TUN().Events() // This event would open the socket outside the host.
	device := userspace.New(r.TUN(), slog.New(slog.DiscardHandler))
	t.Cleanup(device.Close)

	target := config.Proxies[0]
	peer := tunnel.RouteTo(target.Keys[0], netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0"))
	peer.Endpoint = net.UDPAddrFromAddrPort(netip.MustParseAddrPort(target.Endpoint))
	kubetest.Must(t, device.Configure(wgtypes.Config{PrivateKey: &config.PrivateKey, Peers: []wgtypes.PeerConfig{peer}}))
	kubetest.Must(t, host.Do(device.Up))
	go r.answer(t.Context())

	poll.Eventually(t, timeout, "a flow to the rogue connector", func(context.Context) error {
		from := netip.AddrPortFrom(ping.Address(config.Block, 0, 0), ping.Port)
		greeting := ping.Reply{State: ping.Serving, Unsolicited: true}
		r.Outbound <- udp(from, netip.AddrPortFrom(target.Address, ping.Port), string(greeting.Encode()))
		r.flow = dialUDP(t, proxy, netip.AddrPortFrom(tunneladdr.Alias(config.Block, 9), 53))
		return r.sync(time.Second)
	})
	return r
}

func (r *rogue) answer(ctx context.Context) {
	for {
		var ip header.IPv4
		select {
		case ip = <-r.Inbound:
		case <-ctx.Done():
			return
		}
		if !ip.IsValid(len(ip)) || ip.Protocol() != unix.IPPROTO_UDP {
			continue
		}
		datagram := header.UDP(ip.Payload())
		from := netip.AddrPortFrom(netip.AddrFrom4(ip.SourceAddress().As4()), datagram.SourcePort())
		to := netip.AddrPortFrom(netip.AddrFrom4(ip.DestinationAddress().As4()), datagram.DestinationPort())
		if tunneladdr.LaneOf(to.Addr()) != 0 {
			continue
		}

		payload := datagram.Payload()
		if to.Port() == ping.Port {
			payload = ping.Reply{State: ping.Serving}.Encode()
		}
		reply := header.IPv4(udp(to, from, string(payload)))
		reply.SetTTL(64)
		select {
		case r.Outbound <- seal(reply):
		case <-ctx.Done():
		}
	}
}

// sync waits for an echo. WireGuard keeps the order of packets, so the proxy has then processed all earlier ones.
func (r *rogue) sync(limit time.Duration) error {
	r.syncs++
	want, buffer := fmt.Sprint(r.syncs), make([]byte, 100)
	r.flow.SetDeadline(time.Now().Add(limit))
	if _, err := r.flow.Write([]byte(want)); err != nil {
		r.flow.Write([]byte(want)) // The first call has reported an ICMP error.
	}
	for {
		n, err := r.flow.Read(buffer)
		if string(buffer[:n]) == want || err != nil && !errors.Is(err, unix.ECONNREFUSED) {
			return err
		}
	}
}

// outcome is how far packets get on the proxy's host.
type outcome string

const (
	droppedByInterface outcome = "dropped by WireGuard or the tc filter"
	droppedByRules     outcome = "dropped by the rules"
	admitted           outcome = "admitted"
)

func (r *rogue) send(t *testing.T, packets ...[]byte) outcome {
	for _, packet := range packets {
		r.Outbound <- packet
	}
	kubetest.Must(t, r.sync(timeout))

	counters := shell(t, r.proxy, "nft reset counters table inet observer")
	counted := func(name string) bool { return regexp.MustCompile(name + ` {\s+packets [1-9]`).MatchString(counters) }
	switch {
	case counted("admitted"):
		return admitted
	case counted("arrived"):
		return droppedByRules
	}
	return droppedByInterface
}

func dialUDP(t *testing.T, host *netns.Namespace, to netip.AddrPort) net.Conn {
	conn, err := host.Dial(t.Context(), net.Dialer{}, "udp", to.String())
	kubetest.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	conn.Write([]byte("hello"))
	return conn
}

func (f attacks) rawPackets(t *testing.T) {
	host := f.Proxies[0].Host
	_, state := connectorState(t, f.hostile)
	for _, c := range f.hostile.Connectors {
		kill(t, c.Process)
	}
	config := state.Config(0)
	config.Proxies[0].Endpoint = fmt.Sprint("10.1.0.11:", tunneladdr.Port) // The entry address would not survive the flush.
	r := startRogue(t, f.hostile.Connectors[0].Host, host, config)
	shell(t, host, observer)
	expect := func(name string, want outcome, packets ...[]byte) {
		t.Run(name, func(t *testing.T) {
			if got := r.send(t, packets...); got != want {
				t.Errorf("the packets were %s, want them %s", got, want)
			}
		})
	}

	at, parse := netip.AddrPortFrom, netip.MustParseAddrPort
	inTunnel := func(conn net.Conn) netip.AddrPort {
		translated := at(config.Proxies[0].Address, localAddress(conn).Port())
		if localAddress(conn).Addr().Is6() {
			return ipv6(translated)
		}
		return translated
	}
	own, client := parse(r.flow.RemoteAddr().String()), inTunnel(r.flow)
	proxy, daemon := at(client.Addr(), 2222), parse("10.1.0.11:2222")
	victim := f.fromProxies(t, f.victim, lan.HTTPPort)[0].Address
	pings := at(proxy.Addr(), ping.Port)
	stopped := string(ping.Reply{State: ping.Stopped}.Encode())
	ownError := func(kind, code byte) []byte { return icmp(own.Addr(), proxy.Addr(), kind, code, udp(client, own, "")) }

	expect("ControlReply", admitted, udp(own, client, "reply"))
	expect("ControlFragments", admitted, fragments(udp(own, client, "reply"))...)
	expect("ControlPortUnreachable", admitted, ownError(3, 3))

	// These two defenses remain if the ruleset is flushed while the proxy is stopped.
	ownSockets := at(localAddress(r.flow).Addr(), 2222)
	toHost := [][]byte{udp(own, daemon, "x"), udp(own, ownSockets, "x"), udp(ipv6(own), ipv6(ownSockets), "x"), udp(ipv6(own), parse("[fd02::50]:8080"), "x")}
	expect("FilterWithoutRules", droppedByInterface, toHost...)
	if routes := shell(t, host, "ip route show table local dev fairlead-tunnel"); slices.Contains(strings.Fields(routes), proxy.Addr().String()) {
		t.Errorf("the filter admits %s, which is an address of the host:\n%s", proxy.Addr(), routes)
	}

	// The rules must also hold without the filter.
	shell(t, host, removeFilter)
	for i, packet := range toHost {
		expect(fmt.Sprint("ControlWithoutFilter", i), droppedByRules, packet)
	}
	expect("SYNToProxy", droppedByRules, tcp(own, proxy, header.TCPFlagSyn))
	expect("SYNToSecondLane", droppedByRules, tcp(own, at(tunneladdr.OnLane(proxy.Addr(), 1), 2222), header.TCPFlagSyn))
	expect("SYNToHost", droppedByRules, tcp(own, daemon, header.TCPFlagSyn))
	expect("SYNToHubNetwork", droppedByRules, tcp(own, parse("10.2.0.50:8080"), header.TCPFlagSyn))
	expect("SYNToLoopback", droppedByRules, tcp(own, f.Hub.APIServerAddress(), header.TCPFlagSyn))
	expect("SYNToLoadBalancer", droppedByRules, tcp(own, service(t, f.victim, "web").Address, header.TCPFlagSyn))
	expect("SYNToOtherTenant", droppedByRules, tcp(own, victim, header.TCPFlagSyn))
	expect("MidstreamTCP", droppedByRules, tcp(own, proxy, header.TCPFlagAck), tcp(own, proxy, header.TCPFlagSyn|header.TCPFlagAck))
	expect("ReplyFromOtherPort", droppedByRules, udp(at(own.Addr(), 54), client, "x"))
	expect("Broadcast", droppedByRules, udp(own, parse("255.255.255.255:68"), "x"), udp(own, parse("224.0.0.1:5353"), "x"))
	expect("Fragments", droppedByRules, fragments(tcp(own, proxy, header.TCPFlagSyn))...)
	expect("IPInIP", droppedByRules, ipPacket(own.Addr(), proxy.Addr(), unix.IPPROTO_IPIP, udp(own, daemon, "x")))
	expect("ICMPEcho", droppedByRules, icmp(own.Addr(), proxy.Addr(), 8, 0, nil))
	expect("ICMPRedirect", droppedByRules, ownError(5, 1))
	expect("ICMPSmallMTU", droppedByRules, ownError(3, 4))
	expect("IPv6ToProxy", droppedByRules, tcp(ipv6(own), ipv6(proxy), header.TCPFlagSyn))
	expect("IPv6ToHubNetwork", droppedByRules, udp(ipv6(own), parse("[fd02::50]:8080"), "x"))
	expect("RouterAdvertisement", droppedByRules, icmp(ipv6(own).Addr(), netip.IPv6LinkLocalAllNodes(), 134, 0, make([]byte, 8)))
	expect("PingFromTargetAlias", droppedByRules, udp(at(own.Addr(), ping.Port), pings, stopped))

	var forged [][]byte
	for _, to := range []netip.AddrPort{victim, ipv6(victim)} {
		from := inTunnel(dialUDP(t, host, to))
		for lane := range tunneladdr.Lanes {
			quoted := at(tunneladdr.OnLane(from.Addr(), lane), from.Port())
			if to.Addr().Is4() {
				forged = append(forged, icmp(own.Addr(), quoted.Addr(), 3, 3, udp(quoted, to, "")))
			} else {
				forged = append(forged, icmp(ipv6(own).Addr(), quoted.Addr(), 1, 4, udp(quoted, to, "")))
			}
		}
	}
	expect("ICMPAboutOtherTenant", droppedByRules, forged...)
	expect("SpoofedAlias", droppedByInterface, udp(victim, client, "x"), udp(ipv6(victim), ipv6(client), "x"))
	expect("SpoofedHubAddress", droppedByInterface, udp(parse("10.2.0.50:53"), daemon, "x"))
	expect("SpoofedPing", droppedByInterface, udp(at(ping.Address(tunneladdr.BlockOf(victim.Addr()), 0, 0), ping.Port), pings, stopped))

	reply, looseRoute := udp(own, client, "x"), []byte{1, 131, 7, 4, 10, 2, 0, 50}
	expect("SourceRoutedReply", droppedByRules, seal(slices.Concat([]byte{0x47}, reply[1:20], looseRoute, reply[20:])))

	t.Run("FlushedRuleset", func(t *testing.T) { r.attackDuringFlush(t, own, daemon) })
}

func (r *rogue) attackDuringFlush(t *testing.T, from, to netip.AddrPort) {
	listener, err := r.proxy.ListenPacket("udp4", to.String())
	kubetest.Must(t, err)
	defer listener.Close()

	flushed := make(chan error, 1)
	go func() {
		_, err := lan.Shell(r.proxy, "for i in 1 2 3; do nft flush ruleset; sleep 0.3; done")
		flushed <- err
	}()
	for len(flushed) == 0 {
		r.Outbound <- udp(from, to, "attack")
		time.Sleep(5 * time.Millisecond)
	}
	kubetest.Must(t, <-flushed)
	poll.Eventually(t, timeout, "the repair", func(context.Context) error {
		_, err := lan.Shell(r.proxy, "nft list table inet fairlead-tunnel")
		return errors.Join(err, r.sync(time.Second))
	})

	// The rules match the interface's name, so after a change of that name only the repaired filter stops packets.
	inject(t, r.proxy, lan.Fault{Cause: "ip link set fairlead-tunnel name open", Repair: "ip link set open name fairlead-tunnel"})
	dropped := func() string {
		return regexp.MustCompile(`dropped \d+`).FindString(shell(t, r.proxy, "tc -statistics qdisc show dev open ingress"))
	}
	before := dropped()
	r.Outbound <- udp(from, to, "attack without rules")
	poll.Eventually(t, timeout, "the filter to drop the packet", func(context.Context) error {
		if dropped() == before {
			return fmt.Errorf("it still reports %q", before)
		}
		return nil
	})

	shell(t, r.proxy, "tc filter delete dev open ingress")
	r.Outbound <- udp(from, to, "control")
	buffer := make([]byte, 100)
	listener.SetDeadline(time.Now().Add(timeout))
	n, _, err := listener.ReadFrom(buffer)
	if string(buffer[:n]) != "control" {
		t.Errorf("the host first received %q and the error %v, want the control", buffer[:n], err)
	}
}
