package layer7

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/util/deadpeer"
	"golang.org/x/sys/unix"
)

// The layouts of struct inet_diag_req_v2, inet_diag_msg and inet_diag_sockid. See sock_diag(7).
const (
	diagRequestLen, diagMessageLen = 56, 72
	requestID, messageID, idLen    = 8, 4, 48
	messageState, messageUser      = 1, 64

	// diagMemory is INET_DIAG_SKMEMINFO, an array of 32-bit values with the indexes SK_MEMINFO_*.
	diagMemory = 7
	// diagInfo is INET_DIAG_INFO, a struct tcp_info.
	diagInfo = 2

	// openStates selects the states in which data can still arrive or be sent by the application.
	openStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_CLOSE_WAIT
	// bufferingStates adds the states of a closing socket, which keeps its buffers.
	bufferingStates = openStates | 1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_FIN_WAIT2 |
		1<<unix.BPF_TCP_CLOSING | 1<<unix.BPF_TCP_LAST_ACK
	listenState = 1 << unix.BPF_TCP_LISTEN
)

// socket is an entry of the kernel's table of TCP sockets.
type socket struct {
	connection
	// state has one of the bits of the state masks.
	state uint32
	user  uint32
	// memory is the kernel memory of the socket's buffers in bytes, which cgroup v2 charges to its
	// process. unread is the part that holds received data.
	memory, unread int64
	// isSilent is true if the peer has vanished.
	isSilent bool

	family byte
	id     [idLen]byte
}

// listSockets returns the TCP sockets of the network namespace that are in one of the states, and for which keep
// returns true.
func listSockets(states uint32, keep func(connection) bool) (sockets []socket, err error) {
	c, err := nl.Dial(unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		request := diagRequest(family, states, nil)
		err := c.Dump(unix.SOCK_DIAG_BY_FAMILY, request, nil, diagMessageLen, func(message []byte, attrs nl.Attrs) error {
			if s := parseSocket(family, message, attrs); keep(s.connection) {
				sockets = append(sockets, s)
			}
			return nil
		})
		if err != nil && (family == unix.AF_INET || !errors.Is(err, unix.ENOENT)) {
			return nil, fmt.Errorf("listing TCP sockets: %w", err)
		}
	}
	return sockets, nil
}

// resetSockets resets connections. Without CAP_NET_ADMIN, they stay open.
func resetSockets(sockets []socket) error {
	if len(sockets) == 0 {
		return nil
	}
	c, err := nl.Dial(unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return err
	}
	defer c.Close()

	for _, s := range sockets {
		// A connection that survives is still counted.
		c.Do(unix.SOCK_DESTROY, 0, diagRequest(s.family, s.state, s.id[:]), nil)
	}
	return nil
}

// eachConnection calls visit for each open TCP connection in the network namespace, and resets those
// for which it returns true.
func eachConnection(visit func(local, remote netip.AddrPort) (cut bool)) error {
	sockets, err := listSockets(openStates, func(c connection) bool { return visit(c.local, c.remote) })
	if err != nil {
		return err
	}
	return resetSockets(sockets)
}

func diagRequest(family byte, states uint32, id []byte) []byte {
	request := make([]byte, diagRequestLen)
	request[0] = family
	request[1] = unix.IPPROTO_TCP
	request[2] = 1<<(diagMemory-1) | 1<<(diagInfo-1)
	binary.NativeEndian.PutUint32(request[4:], states)
	copy(request[requestID:], id)
	return request
}

// parseSocket decodes one entry of a sock_diag dump: an inet_diag_msg, and the attributes with the socket's memory
// use and TCP state.
func parseSocket(family byte, message []byte, attrs nl.Attrs) socket {
	s := socket{
		state:  1 << message[messageState],
		user:   binary.NativeEndian.Uint32(message[messageUser:]),
		family: family,
		id:     [idLen]byte(message[messageID:]),
	}
	s.local = socketAddress(family, s.id[4:20], s.id[0:2])
	s.remote = socketAddress(family, s.id[20:36], s.id[2:4])

	// The entry has no such attribute if it only waits for the peer's FIN.
	if info := attrs.Find(diagMemory); len(info) >= 4*(unix.SK_MEMINFO_WMEM_QUEUED+1) {
		field := func(index int) int64 { return int64(int32(binary.NativeEndian.Uint32(info[4*index:]))) }
		s.unread = field(unix.SK_MEMINFO_RMEM_ALLOC)
		s.memory = s.unread + field(unix.SK_MEMINFO_WMEM_QUEUED) + field(unix.SK_MEMINFO_FWD_ALLOC)
	}

	const retransmits, probes, lastAck = 2, 3, 56 // These are offsets in struct tcp_info.
	if info := attrs.Find(diagInfo); len(info) >= lastAck+4 {
		s.isSilent = deadpeer.IsSilent(&unix.TCPInfo{
			Retransmits:   info[retransmits],
			Probes:        info[probes],
			Last_ack_recv: binary.NativeEndian.Uint32(info[lastAck:]),
		})
	}
	return s
}

func socketAddress(family byte, address, port []byte) netip.AddrPort {
	a := netip.AddrFrom16([16]byte(address)).Unmap()
	if family == unix.AF_INET {
		a = netip.AddrFrom4([4]byte(address))
	}
	return netip.AddrPortFrom(a, binary.BigEndian.Uint16(port))
}
