package layer7

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"golang.org/x/sys/unix"
)

// The layouts of struct inet_diag_req_v2, inet_diag_msg and inet_diag_sockid. See sock_diag(7).
const (
	diagRequestLen, diagMessageLen = 56, 72
	requestID, messageID, idLen    = 8, 4, 48
	// openStates selects the states in which data can still arrive or be sent by the application.
	openStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_CLOSE_WAIT
)

// eachConnection calls visit for each open TCP connection in the network namespace, and resets those
// for which it returns true. Without CAP_NET_ADMIN, they stay open.
func eachConnection(visit func(local, remote netip.AddrPort) (cut bool)) error {
	c, err := nl.Dial(unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return err
	}
	defer c.Close()
	var cuts [][]byte
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		request := func(id []byte) []byte {
			b := make([]byte, diagRequestLen)
			b[0], b[1] = family, unix.IPPROTO_TCP
			binary.NativeEndian.PutUint32(b[4:], openStates)
			copy(b[requestID:], id)
			return b
		}
		err := c.Dump(unix.SOCK_DIAG_BY_FAMILY, request(nil), nil, diagMessageLen, func(m []byte, _ nl.Attrs) error {
			id := m[messageID : messageID+idLen]
			if visit(socketAddress(family, id[4:20], id[0:2]), socketAddress(family, id[20:36], id[2:4])) {
				cuts = append(cuts, request(id))
			}
			return nil
		})
		if err != nil && (family == unix.AF_INET || !errors.Is(err, unix.ENOENT)) {
			return fmt.Errorf("listing TCP sockets: %w", err)
		}
	}
	for _, request := range cuts {
		c.Do(unix.SOCK_DESTROY, 0, request, nil) // A connection that survives is still counted.
	}
	return nil
}

func socketAddress(family byte, address, port []byte) netip.AddrPort {
	a := netip.AddrFrom16([16]byte(address)).Unmap()
	if family == unix.AF_INET {
		a = netip.AddrFrom4([4]byte(address))
	}
	return netip.AddrPortFrom(a, binary.BigEndian.Uint16(port))
}
