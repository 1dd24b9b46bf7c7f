package main

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"time"

	"github.com/ti-mo/conntrack"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// side is one end of a TCP connection.
type side int

const (
	clientSide side = iota
	serverSide
)

func (s side) other() side { return 1 - s }

// link returns the name of the link between this side and the proxy.
func (s side) link() string { return [...]string{"clients", "nodes"}[s] }

const flagFIN, flagSYN, flagACK = 0x01, 0x02, 0x10

// segment is one step of a TCP connection. size is the length of its payload.
type segment struct {
	from  side
	flags byte
	size  int
}

// replayedConn holds the state of a connection, indexed by side. Each side has its own addresses, because the
// proxy may translate them.
type replayedConn struct {
	local, remote [2]netip.AddrPort
	sequence      [2]uint32
}

// packet returns the IP packet for a segment, and advances the sequence number. It has no TCP checksum.
func (c *replayedConn) packet(s segment) []byte {
	const headerLen = 20
	p := make([]byte, 2*headerLen+s.size)
	ip, tcp := p[:headerLen], p[headerLen:]
	from, to := c.local[s.from], c.remote[s.from]

	ip[0], ip[8], ip[9] = 0x45, 64, unix.IPPROTO_TCP
	binary.BigEndian.PutUint16(ip[2:], uint16(len(p)))
	copy(ip[12:], from.Addr().AsSlice())
	copy(ip[16:], to.Addr().AsSlice())
	binary.BigEndian.PutUint16(ip[10:], checksum(ip))

	binary.BigEndian.PutUint16(tcp, from.Port())
	binary.BigEndian.PutUint16(tcp[2:], to.Port())
	binary.BigEndian.PutUint32(tcp[4:], c.sequence[s.from])
	binary.BigEndian.PutUint32(tcp[8:], c.sequence[s.from.other()])
	tcp[12], tcp[13] = 5<<4, s.flags
	binary.BigEndian.PutUint16(tcp[14:], 65535)

	c.sequence[s.from] += uint32(s.size)
	if s.flags&(flagSYN|flagFIN) != 0 {
		c.sequence[s.from]++
	}
	return p
}

// replayer sends the packets of TCP connections to a proxy, from a host that discards whatever comes back. The
// kernel does the proxy's work on the sending thread, and no TCP stack takes part.
type replayer struct {
	// socket and links belong to the sending host, and conntrack to the proxy.
	socket    int
	links     *netlink.Handle
	conntrack *conntrack.Conn
	proxy     [2]unix.SockaddrLinklayer
	// connCount gives each connection its own client address and port.
	connCount uint32
}

func newReplayer(sender, proxy *host) (*replayer, error) {
	r := &replayer{}
	err := sender.Do(func() (err error) {
		if r.links, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
			return err
		}
		r.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return nil, err
	}

	return r, proxy.Do(func() (err error) {
		for _, s := range []side{clientSide, serverSide} {
			if r.proxy[s], err = r.proxyAddress(s); err != nil {
				return err
			}
		}
		r.conntrack, err = conntrack.Dial(nil)
		return err
	})
}

// proxyAddress must run in the proxy's namespace.
func (r *replayer) proxyAddress(s side) (address unix.SockaddrLinklayer, err error) {
	near, err := r.links.LinkByName(s.link())
	if err != nil {
		return address, err
	}
	far, err := netlink.LinkByName(s.link())
	if err != nil {
		return address, err
	}

	address.Ifindex = near.Attrs().Index
	address.Protocol = binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP))
	address.Halen = uint8(copy(address.Addr[:], far.Attrs().HardwareAddr))
	return address, nil
}

func (r *replayer) close() {
	unix.Close(r.socket)
	r.links.Close()
	r.conntrack.Close()
}

// newConns returns a batch of connections to a frontend, each from another address in replayedClients.
func (r *replayer) newConns(frontend netip.AddrPort) []replayedConn {
	const firstPort, ports = 32768, 28001
	conns := make([]replayedConn, packetsPerBatch)
	for i := range conns {
		r.connCount++
		address := replayedClients.Addr().As4()
		binary.BigEndian.PutUint16(address[2:], uint16(r.connCount))
		client := netip.AddrPortFrom(netip.AddrFrom4(address), uint16(firstPort+r.connCount%ports))

		conns[i].local = [2]netip.AddrPort{client, frontend}
		conns[i].remote = [2]netip.AddrPort{frontend, client}
	}
	return conns
}

// learnTranslations gives the servers the addresses that the proxy has chosen for them.
func (r *replayer) learnTranslations(conns []replayedConn) error {
	flows, err := r.conntrack.Dump(nil)
	if err != nil {
		return fmt.Errorf("reading the conntrack table: %w", err)
	}
	replies := map[netip.AddrPort]conntrack.Tuple{}
	for _, f := range flows {
		replies[netip.AddrPortFrom(f.TupleOrig.IP.SourceAddress, f.TupleOrig.Proto.SourcePort)] = f.TupleReply
	}

	for i := range conns {
		c := &conns[i]
		reply, ok := replies[c.local[clientSide]]
		if !ok {
			return fmt.Errorf("client %s has no conntrack entry", c.local[clientSide])
		}
		c.local[serverSide] = netip.AddrPortFrom(reply.IP.SourceAddress, reply.Proto.SourcePort)
		c.remote[serverSide] = netip.AddrPortFrom(reply.IP.DestinationAddress, reply.Proto.DestinationPort)
	}
	return nil
}

// send sends a segment on each connection, and returns the CPU time that the calling thread used.
func (r *replayer) send(conns []replayedConn, s segment) (time.Duration, error) {
	packets := make([][]byte, len(conns))
	for i := range conns {
		packets[i] = conns[i].packet(s)
	}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
	for _, packet := range packets {
		if err := unix.Sendto(r.socket, packet, 0, &r.proxy[s.from]); err != nil {
			return 0, os.NewSyscallError("sending", err)
		}
	}
	return cpuTime(unix.CLOCK_THREAD_CPUTIME_ID) - began, nil
}

// received returns the number of packets that the proxy has sent to one side.
func (r *replayer) received(s side) (uint64, error) {
	link, err := r.links.LinkByName(s.link())
	if err != nil {
		return 0, err
	}
	return link.Attrs().Statistics.RxPackets, nil
}
