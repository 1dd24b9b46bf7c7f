package builtin

import (
	"net"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

// The proxy must prefer other targets to one that accepts connections and immediately resets them,
// whether or not the client sent data first.
func TestEarlyResetPenalizesTarget(t *testing.T) {
	for _, test := range []struct {
		name                 string
		clientSends          bool
		minFailed, maxFailed int
	}{
		// The minimum is 0 failed connections, because the proxy tries another target if the reset
		// arrives while it is still dialing.
		{"before the client sends data", false, 0, 3},
		{"after the client sends data", true, 1, 3 * earlyResetThreshold},
	} {
		t.Run(test.name, func(t *testing.T) {
			web, m1, m2 := tcpService(t)
			m1.stop()
			m2.stop()
			readRequest := func(c net.Conn) {
				if test.clientSends {
					c.Read(make([]byte, 10))
				}
			}
			listenWith(t, "m1", addrPort("127.0.1.1", web.port), func(c net.Conn) {
				readRequest(c)
				c.(*net.TCPConn).SetLinger(0)
			})
			listenWith(t, "m2", addrPort("127.0.1.2", web.port), func(c net.Conn) {
				readRequest(c)
				c.Write([]byte("m2\n"))
			})
			p := start(t, Options{})
			p.apply(web)
			failed := 0
			for range 60 {
				c, err := net.Dial("tcp", web.address.String())
				if err != nil { // The reset arrived before Dial returned.
					failed++
					continue
				}
				c.SetDeadline(time.Now().Add(testTimeout))
				if test.clientSends {
					c.Write([]byte("hello"))
				}
				if _, err := c.Read(make([]byte, 10)); err != nil {
					failed++
				}
				c.Close()
			}
			if failed < test.minFailed || failed > test.maxFailed {
				t.Errorf("%d of 60 requests failed, want %d to %d", failed, test.minFailed, test.maxFailed)
			}
			connects := p.metrics.targets[[2]string{"tenant", "m1"}].connects
			poll.True(t, testTimeout, "Suspect is called for every reset, including resets during the dial", func() bool {
				return p.suspected(web.targets[0].Address) == failed+int(counter(t, connects[refused]))
			})
			if n := counter(t, connects[earlyReset]); n != float64(failed) {
				t.Errorf("got %v resets in the metric, want %d", n, failed)
			}
		})
	}
}

// Many healthy servers close connections with a reset after responding.
func TestResetAfterResponseIsNotPenalized(t *testing.T) {
	web, m1, _ := tcpService(t)
	m1.stop()
	listenWith(t, "m1", addrPort("127.0.1.1", web.port), func(c net.Conn) {
		c.Write([]byte("m1\n"))
		c.Read(make([]byte, 1))
		c.(*net.TCPConn).SetLinger(0)
	})
	p := start(t, Options{})
	p.apply(web)
	responses := map[string]int{}
	for range 60 {
		c, err := connect(web.address)
		if err != nil {
			t.Fatal(err)
		}
		responses[c.name]++
		c.Write([]byte("bye\n"))
		c.in.ReadByte()
		c.Close()
	}
	if responses["m1"] < 10 {
		t.Errorf("got responses %v, want at least 10 from m1", responses)
	}
	if n := p.suspected(web.targets[0].Address); n > 0 {
		t.Errorf("got %d Suspect calls, want 0", n)
	}
}

func TestDialsCountEachClientOnce(t *testing.T) {
	web, m1, m2 := tcpService(t)
	p := start(t, Options{})
	p.apply(web)
	connectAndExpect := func(completed, failed uint64) {
		if c, err := net.Dial("tcp", web.address.String()); err == nil { // A reset can arrive before Dial returns.
			defer c.Close()
		}
		poll.True(t, testTimeout, "the client is counted", func() bool {
			totals, _ := p.Dials()
			for _, got := range totals {
				hasExample := got.Client.IsValid() && got.Target.IsValid()
				if got.Completed == completed && got.Failed == failed && hasExample == (failed > 0) {
					return true
				}
			}
			return false
		})
	}

	m1.stop()
	connectAndExpect(1, 0)
	m2.stop()
	connectAndExpect(1, 1)
}
