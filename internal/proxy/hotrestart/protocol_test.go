package hotrestart

import (
	"net"
	"os"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/hotrestart/wire"
	"golang.org/x/sys/unix"
)

func openFiles(t testing.TB) int {
	all, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(all)
}

// FuzzHandover checks that arbitrary input yields only valid file descriptors and leaks none.
func FuzzHandover(f *testing.F) {
	frame := func(body string) []byte {
		return append([]byte{0, 0, byte(len(body) >> 8), byte(len(body))}, body...)
	}
	f.Add([]byte{}, uint8(0))
	f.Add([]byte{255, 255, 255, 255, '{'}, uint8(1))
	f.Add(append(frame(`{"step":"listeners","files":["a","b"]}`), frame(`{"step":"listenersDone","serving":true,"unhealthy":[{}]}`)...), uint8(2))
	f.Add(append(frame(`{"step":"listeners","files":["a","b"]}`), frame(`{"step":"complete","files":["x"],"connections":{"Targets":[{}]}}`)...), uint8(3))
	f.Add(frame(`{"step":"listeners","files":["a","b","c"]}`), uint8(2))
	f.Add(frame(`{"step":7}`), uint8(1))
	f.Add(frame(`null`), uint8(1))
	dir := f.TempDir()
	l, err := wire.Listen(dir, "x.sock")
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { l.Close() })
	f.Fuzz(func(t *testing.T, text []byte, files uint8) {
		old := openFiles(t)
		checkReceive(t, l, dir, text, int(files%16))
		if after := openFiles(t); after != old {
			t.Fatalf("got %d open files, want %d", after, old)
		}
	})
}

func checkReceive(t *testing.T, l *wire.Listener, dir string, text []byte, files int) {
	raw, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: dir + "/x.sock", Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	sent := make(chan error, 1)
	go func() { sent <- sendRaw(raw, text, files) }()
	defer func() {
		c.Close()
		<-sent // The send may fail because the receiver closed early.
	}()
	sockets, last, err := receiveSockets(c, stepListeners)
	defer closeSockets(sockets)
	if err != nil && len(sockets) > 0 {
		t.Fatalf("got error %v together with %d sockets", err, len(sockets))
	}
	if err == nil && last.Step == stepListeners {
		t.Fatalf("last message = %+v, want a different step", last)
	}
	for _, p := range sockets {
		if p.FD <= 0 {
			t.Fatalf("invalid file descriptor in %+v", p)
		}
	}
	if health := lb.HealthWithUnhealthy(last.Unhealthy); (len(health) == 0) != (len(last.Unhealthy) == 0) || len(health.Unhealthy()) > len(last.Unhealthy) {
		t.Fatalf("unexpected HealthWithUnhealthy(%v) = %v", last.Unhealthy, health)
	}
}

// sendRaw sends text with the given number of file descriptors, and closes c.
func sendRaw(c *net.UnixConn, text []byte, files int) error {
	defer c.Close()
	if len(text) == 0 {
		return nil
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	var rights []byte
	if files > 0 {
		fds := make([]int, files)
		for i := range fds {
			fds[i] = int(null.Fd())
		}
		rights = unix.UnixRights(fds...)
	}
	n, _, err := c.WriteMsgUnix(text, rights, nil)
	if err == nil && n < len(text) {
		_, err = c.Write(text[n:])
	}
	return err
}
