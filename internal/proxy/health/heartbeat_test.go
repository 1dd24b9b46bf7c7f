package health

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
	"golang.org/x/sys/unix"
)

type fakeHandshake struct{ answered time.Time }

func (h fakeHandshake) pending() bool { return time.Now().Before(h.answered) }
func (fakeHandshake) close()          {}

func TestHeartbeatsRemoveOnlySilentHosts(t *testing.T) {
	second, tuned := p1, p1
	second.Check.Port, tuned.Check.Fall = 81, 5
	for name, test := range map[string]struct {
		// delays lists the response times of successive handshakes with a1.
		delays     [4]time.Duration
		otherDelay time.Duration
		silentPort uint16
		want       lb.HealthStatus
	}{
		"dead host":         {delays: [4]time.Duration{time.Hour, time.Hour, time.Hour, time.Hour}, want: lb.Unhealthy},
		"three lost SYNs":   {delays: [4]time.Duration{time.Hour, time.Hour, time.Hour, 0}, want: lb.Healthy},
		"late response":     {delays: [4]time.Duration{700 * time.Millisecond, time.Hour, time.Hour, time.Hour}, want: lb.Healthy},
		"one silent port":   {silentPort: 80, want: lb.Healthy},
		"proxy is isolated": {delays: [4]time.Duration{time.Hour, time.Hour, time.Hour, time.Hour}, otherDelay: time.Hour, want: lb.Healthy},
	} {
		t.Run(name, func(t *testing.T) {
			withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
				c.SetProbes(singleTenant(p1, second, tuned, p2))
				advance(0)
				w.hang(a1, true)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				attempts := 0
				go c.runHeartbeats(ctx, func(to netip.AddrPort) handshake {
					delay := test.otherDelay
					if to.Addr() == a1 {
						delay = test.delays[attempts%4]
						attempts++
					}
					if to == netip.AddrPortFrom(a1, test.silentPort) {
						delay = time.Hour
					}
					return fakeHandshake{time.Now().Add(delay)}
				})
				advance(1800 * time.Millisecond)
				cancel()
				expectStatus(t, c, p1, test.want)
				expectStatus(t, c, second, test.want)
				expectStatus(t, c, tuned, lb.Healthy)
				expectStatus(t, c, p2, lb.Healthy)
				w.hang(a1, false)
				advance(check.Timeout + hintInterval)
				expectStatus(t, c, p1, lb.Healthy)
			})
		})
	}
}

func TestHandshakeIsPendingOnlyWithoutResponse(t *testing.T) {
	ln, err := net.Listen("tcp4", "127.0.0.1:0") // It never accepts.
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	to := netip.MustParseAddrPort(ln.Addr().String())
	answered := startHandshake(to)
	defer answered.close()
	poll.Eventually(t, time.Minute, "the kernel to respond", func(context.Context) error {
		if answered.pending() {
			return errors.New("the handshake is pending")
		}
		return nil
	})

	fillAcceptQueue(t, ln.(*net.TCPListener))
	dropped := startHandshake(to)
	defer dropped.close()
	if !dropped.pending() {
		t.Error("the handshake is not pending although its SYN was dropped")
	}
}

// fillAcceptQueue makes the kernel drop further SYNs for ln. Unlike a socket filter, that needs no
// privileges.
func fillAcceptQueue(t *testing.T, ln *net.TCPListener) {
	t.Helper()
	f, err := ln.File()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fd := int(f.Fd())

	conn, err := net.Dial("tcp4", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	poll.True(t, time.Minute, "the connection is queued", func() bool {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err == nil && info.Unacked > 0 // For a listener, this is the length of the queue.
	})

	// A queue is full if it is longer than the backlog.
	if err := unix.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
}
