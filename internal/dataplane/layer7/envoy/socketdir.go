package envoy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// The proxy owns the socket directory, and shares it and both sockets with Envoy's group. As a member of
// that group, it needs neither CAP_CHOWN nor CAP_DAC_OVERRIDE. Envoy can replace any entry, so the proxy
// keeps no files there and follows no links.

// UserID is the UID and the GID of Envoy. It differs from 65532, which many other containers use.
const UserID = 65529

const (
	xdsSocket   = "xds.sock"
	adminSocket = "admin.sock"

	sharedDirMode fs.FileMode = 0o770
)

// inEnvoyGroup is false where Envoy runs as the proxy's own user, or not at all.
func inEnvoyGroup() bool {
	groups, err := os.Getgroups()
	return os.Getegid() == UserID || (err == nil && slices.Contains(groups, UserID))
}

// PrepareSocketDir creates the directory without which Envoy cannot start. It does nothing unless this
// process is in Envoy's group.
func PrepareSocketDir(dir string) error {
	if !inEnvoyGroup() {
		return nil
	}
	return shareDir(dir, UserID, sharedDirMode)
}

// shareDir keeps an existing directory and its entries, because a running Envoy may have mounted it.
func shareDir(dir string, group int, mode fs.FileMode) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.Chown(dir, -1, group); err != nil {
		return err
	}
	return os.Chmod(dir, mode)
}

// listen creates a socket to which Envoy can connect, and its directory.
func listen(path string) (net.Listener, error) {
	if inEnvoyGroup() {
		return listenForGroup(path, UserID)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, err
	}
	return replaceSocket(path)
}

// listenForGroup listens on a unix socket that belongs to group, so that Envoy can connect although it runs as
// another user.
func listenForGroup(path string, group int) (net.Listener, error) {
	// The sticky bit keeps Envoy from replacing the socket with a link while its mode changes. The bit
	// cannot stay, because Envoy must be able to remove an admin socket that another user has left.
	dir := filepath.Dir(path)
	if err := shareDir(dir, group, sharedDirMode|fs.ModeSticky); err != nil {
		return nil, err
	}
	socket, err := replaceSocket(path)
	if err != nil {
		return nil, err
	}

	groupErr := os.Lchown(path, -1, group)
	modeErr := os.Chmod(dir, sharedDirMode)
	if err := errors.Join(groupErr, modeErr); err != nil {
		socket.Close()
		return nil, err
	}
	return socket, nil
}

// replaceSocket listens on a unix socket that only its owner and group can use, in place of any that an earlier
// process left.
func replaceSocket(path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		return nil, err
	}
	// When this process stops, the path may already belong to the next one.
	socket.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o660); err != nil {
		socket.Close()
		return nil, err
	}
	return socket, nil
}

// dialNoFollow connects to a unix socket, and fails if path is a symbolic link. Envoy can replace any entry of
// the socket directory, and must not be able to make the proxy connect to another socket of the host.
func dialNoFollow(ctx context.Context, path string) (net.Conn, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("opening %s: %w", path, err)
	}
	defer unix.Close(fd)

	connection, err := new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d", fd))
	if failure, ok := errors.AsType[*net.OpError](err); ok {
		failure.Addr = &net.UnixAddr{Net: "unix", Name: path} // The descriptor's number means nothing in a log.
	}
	return connection, err
}
