package envoy

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

// newConnectedServer returns a Server with an Envoy that never responds.
func newConnectedServer(t *testing.T) (*Server, *session) {
	s, err := New(Options{SocketDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close(context.Background()) })
	s.listening = true
	current := newSession(nil, nil, reporting{})
	s.addSession(current)
	return s, current
}

func configWithOneListener() *layer7.Config {
	return &layer7.Config{Listeners: []*layer7.Listener{{}}}
}

func TestApplyDoesNotRejectListenersOfSlowEnvoy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newConnectedServer(t)
		problems, err := s.Apply(t.Context(), configWithOneListener())
		if len(problems) > 0 || err == nil {
			t.Errorf("got problems %v and error %v, want only an error", problems, err)
		}
	})
}

func TestApplyRejectsListenersOfDisconnectedEnvoy(t *testing.T) {
	for name, c := range map[string]struct {
		cause error
		wait  time.Duration
	}{
		"Envoy exited":     {cause: context.Canceled},
		"update timed out": {cause: context.DeadlineExceeded, wait: reconnectTime},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, current := newConnectedServer(t)
				s.removeSession(current, c.cause)

				started := time.Now()
				problems, err := s.Apply(t.Context(), configWithOneListener())
				if len(problems) != 1 || err != nil || time.Since(started) != c.wait {
					t.Errorf("got problems %v and error %v after %v, want one problem after %v", problems, err, time.Since(started), c.wait)
				}
			})
		})
	}
}

// Whoever can connect to the socket receives all private keys.
func TestSocketAdmitsOnlyOwnerAndGroup(t *testing.T) {
	_, dir := startServer(t, Options{}, &layer7.Config{})
	info, err := os.Stat(filepath.Join(dir, xdsSocket))
	must(t, err)
	if got := info.Mode().Perm(); got != 0o660 {
		t.Errorf("got mode %#o, want 0660", got)
	}
}
