package hotrestart

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// ErrLocked is returned when another process holds the lock.
var ErrLocked = errors.New("another proxy process is running with the same name and state directory")

// Lock acquires the exclusive right to write the proxy's saved configuration and its status. The
// lock is released when the returned file is closed or the process exits.
func Lock(ctx context.Context, dir, proxy string, timeout time.Duration) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating the state directory: %w", err)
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
	for until := time.Now().Add(timeout); ; {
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
