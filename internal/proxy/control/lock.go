package control

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"golang.org/x/sys/unix"
)

const (
	// LockTimeout is how long to wait for another process to unlock the state directory.
	LockTimeout = 5 * time.Second

	lockRetryDelay = 20 * time.Millisecond
)

// ErrLocked is returned when another process holds the lock.
var ErrLocked = errors.New("another proxy process is running with the same name and state directory")

// LockFile returns the path of a proxy's lock file.
func LockFile(dir, proxy string) string { return filepath.Join(dir, proxy+".lock") }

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

	if err := waitForLock(ctx, f, timeout); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// waitForLock takes the file lock that lets only one process act as a proxy and write its saved state. It
// returns ErrLocked if another process still holds the lock after timeout.
func waitForLock(ctx context.Context, f *os.File, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, unix.EWOULDBLOCK):
			return fmt.Errorf("locking %s: %w", f.Name(), err)
		case time.Now().After(deadline):
			return fmt.Errorf("%s: %w", f.Name(), ErrLocked)
		}

		if !backoff.Sleep(ctx, lockRetryDelay) {
			return context.Cause(ctx)
		}
	}
}
