package nl

import (
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// GrowBuffers is a socket option for google/nftables.
// It makes room for a transaction with a whole table, and for its acknowledgments.
func GrowBuffers(c *netlink.Conn) error {
	const socketBuffer = 32 << 20
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) {
		// This is not permitted in a user namespace, where small tables still work.
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, socketBuffer)
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBuffer)
	})
}
