package envoy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// checkGroup records whether a newly connected Envoy runs with a Unix group that cannot use tunnels. The host's
// tunnels admit only the proxy's primary group and UserID. collectProblems then tells the owners of the Routes
// with backends behind a tunnel why those fail.
func (s *Server) checkGroup(ctx context.Context, current *session) {
	group, err := listenerGroup(ctx, current.admin.socket)
	if err != nil {
		s.log.Warn("failed to read Envoy's group", "err", err)
		return
	}

	current.tunnelRefusal = tunnelRefusal(group)
	if current.tunnelRefusal != "" {
		s.log.Warn("Envoy cannot use tunnels with its group", "group", group, "required", UserID)
	}
}

// tunnelRefusal returns the cause and the fix if an Envoy with this primary group cannot use tunnels.
func tunnelRefusal(group int) string {
	if group == UserID || group == os.Getegid() {
		return ""
	}
	return fmt.Sprintf("the proxy's Envoy cannot use the tunnel, because it runs with group %d; "+
		"ask the hub administrator to run it with group %d", group, UserID)
}

// listenerGroup returns the primary group of the process that listens on a unix socket. checkGroup passes
// Envoy's admin socket, to find out whether the host's tunnels admit Envoy's connections.
func listenerGroup(ctx context.Context, socket string) (int, error) {
	connection, err := dialNoFollow(ctx, socket)
	if err != nil {
		return 0, err
	}
	defer connection.Close()
	raw, err := connection.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0, err
	}

	var peer *unix.Ucred
	var peerErr error
	err = raw.Control(func(fd uintptr) {
		peer, peerErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	if err := errors.Join(err, peerErr); err != nil {
		return 0, err
	}
	return int(peer.Gid), nil
}
