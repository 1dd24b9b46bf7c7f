package control

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestLockAdmitsOneProcess(t *testing.T) {
	dir := t.TempDir()
	first, err := Lock(t.Context(), dir, "edge-1", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(t.Context(), dir, "edge-1", 0); !errors.Is(err, ErrLocked) {
		t.Fatalf("got %v, want ErrLocked", err)
	}

	first.Close()
	second, err := Lock(t.Context(), dir, "edge-1", LockTimeout)
	if err != nil {
		t.Fatal(err)
	}
	second.Close()
}

func TestSocketIsPrivateAndWorksInLongDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 150))
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	listener, err := Listen(dir, "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if info, err := os.Stat(socketPath(dir, "edge-1")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got socket %v and error %v, want mode 0600", info, err)
	}

	client, err := Dial(t.Context(), dir, "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	want := Message{Step: StepDecommission, Proxy: "edge-1", Timeout: time.Minute, Force: true}
	if err := client.Send(want); err != nil {
		t.Fatal(err)
	}

	server := <-listener.Conns()
	defer server.Close()
	if got, err := server.Receive(Timeout); err != nil || got != want {
		t.Errorf("got %+v and error %v, want %+v", got, err, want)
	}
}

func TestListenerAcceptsAgainAfterAnError(t *testing.T) {
	dir := t.TempDir()
	listener, err := Listen(dir, "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	// Accepting fails while the deadline is in the past.
	listener.socket.SetDeadline(time.Now())
	time.Sleep(acceptRetryDelay)
	listener.socket.SetDeadline(time.Time{})

	client, err := Dial(t.Context(), dir, "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	select {
	case server := <-listener.Conns():
		server.Close()
	case <-time.After(Timeout):
		t.Error("the Listener did not accept the connection")
	}
}
