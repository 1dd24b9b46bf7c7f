package hotrestart

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// ErrLocked: another process has the state directory's file.
var ErrLocked = errors.New("another process runs under this name and state directory")

// Lock makes this process the only one that writes the last-good file, and reports. It lasts
// until the file that it returns is closed, at the latest with the process.
func Lock(ctx context.Context, dir, proxy string, within time.Duration) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("making the state directory: %w", err)
	}
	f, err := os.OpenFile(LockFile(dir, proxy), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("locking the state directory: %w", err)
	}
	raw, err := f.SyscallConn()
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("locking the state directory: %w", err)
	}
	for until := time.Now().Add(within); ; {
		var failed error
		err := raw.Control(func(fd uintptr) { failed = unix.Flock(int(fd), unix.LOCK_EX|unix.LOCK_NB) })
		switch {
		case err == nil && failed == nil:
			return f, nil
		case errors.Is(failed, unix.EWOULDBLOCK):
			err = fmt.Errorf("%s: %w", f.Name(), ErrLocked)
		default:
			err = fmt.Errorf("locking %s: %w", f.Name(), errors.Join(err, failed))
		}
		if !errors.Is(err, ErrLocked) || time.Now().After(until) {
			f.Close()
			return nil, err
		}
		select {
		case <-ctx.Done():
			f.Close()
			return nil, context.Cause(ctx)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
