package builtin

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/test/framework/poll"
	"golang.org/x/sys/unix"
)

// dupFiles duplicates the file descriptors, as passing them to another process would.
func sent(t testing.TB, parts []dataplane.Part) []dataplane.Part {
	t.Helper()
	out := make([]dataplane.Part, len(parts))
	for i, p := range parts {
		fd, err := unix.FcntlInt(uintptr(p.FD), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		out[i] = dataplane.Part{What: p.What, FD: fd}
	}
	return out
}

// hotRestart starts a new data plane for the given services and transfers the sockets of p to it.
func (p *plane) succeed(services ...service) *plane {
	p.Helper()
	next := start(p.TB, Options{})
	next.Inherit(sent(p.TB, p.Listeners()))
	next.apply(services...)
	next.Adopt(sent(p.TB, p.Suspend()))
	p.Yield()
	next.Remain(p.Open())
	return next
}

// udpLoad sends requests over long-lived UDP flows and counts lost replies and target changes.
type upper struct {
	stop        chan struct{}
	wg          sync.WaitGroup
	asked, lost atomic.Int64
	moved       atomic.Int64
}

func startUpper(t *testing.T, n int, s service) *upper {
	u := &upper{stop: make(chan struct{})}
	for range n {
		a := newAsker(t, s.at)
		u.wg.Go(func() {
			last := ""
			for {
				select {
				case <-u.stop:
					return
				default:
				}
				name := a.once(2 * time.Second)
				u.asked.Add(1)
				if name == "" {
					u.lost.Add(1)
				} else if last != "" && last != name {
					u.moved.Add(1)
				}
				last = name
			}
		})
	}
	return u
}

func TestHandOverLosesNothing(t *testing.T) {
	web, _, _ := pair(t)
	dns, _, _ := dns(t)
	p := start(t, Options{})
	p.apply(web, dns)
	held := mustConnect(t, web.at)
	u, d := startUsers(4, web.at), startUpper(t, 4, dns)
	const times = 20
	for i := range times {
		poll.True(t, patience, "traffic flows", func() bool {
			return u.requests.Load() > int64(50*(i+1)) && d.asked.Load() > int64(50*(i+1))
		})
		next := p.succeed(web, dns)
		if n := len(next.Observe().Draining) + len(next.Observe().Closing); n > 0 {
			t.Errorf("got %d draining objects, want 0", n)
		}
		p = next
	}
	u.end(t, u.requests.Load()+200)
	close(d.stop)
	d.wg.Wait()
	if d.lost.Load() > 0 || d.moved.Load() > 0 {
		t.Errorf("sent %d datagrams: got %d lost and %d moved flows, want 0", d.asked.Load(), d.lost.Load(), d.moved.Load())
	}
	held.SetDeadline(time.Now().Add(patience))
	if err := held.echoes(); err != nil {
		t.Errorf("connection opened before the first hot restart failed: %v", err)
	}
	t.Logf("sent %d requests and %d datagrams during %d hot restarts", u.requests.Load(), d.asked.Load(), times)
}

// A connection in the kernel's accept queue must survive the old process closing its listener.
func TestHandOverKeepsTheQueue(t *testing.T) {
	web, _, _ := pair(t)
	p := start(t, Options{})
	p.apply(web)
	next := start(t, Options{})
	next.Inherit(sent(t, p.Listeners())) // next does not accept until Apply is called.
	p.Suspend()
	p.Yield()
	waiting := make(chan error, 1)
	go func() {
		c, err := connect(web.at)
		if err == nil {
			c.Close()
		}
		waiting <- err
	}()
	timer := time.NewTimer(silence)
	defer timer.Stop()
	select {
	case err := <-waiting:
		t.Fatalf("connect returned %v, want it to wait in the accept queue", err)
	case <-timer.C:
	}
	next.apply(web)
	next.Adopt(nil)
	if err := <-waiting; err != nil {
		t.Error(err)
	}
}

func TestHandOverThatFailsIsUndone(t *testing.T) {
	web, _, _ := pair(t)
	dns, _, _ := dns(t)
	p := start(t, Options{})
	p.apply(web, dns)
	a := newAsker(t, dns.at)
	a.mustHear(t)
	if n := len(p.Suspend()); n != 1 {
		t.Errorf("got %d flows, want 1", n)
	}
	if name := a.once(silence); name != "" {
		t.Errorf("got a reply from %s while suspended, want none", name)
	}
	p.Resume()
	a.mustHear(t)
	mustConnect(t, web.at)
}

func TestSuccessorCountsWhatThePredecessorHasOpen(t *testing.T) {
	web, _, _ := pair(t)
	key := web.members[0].Key()
	p := start(t, Options{})
	p.apply(web)
	c := on(t, web.at, "m1")
	id := p.now.Listeners[0].Frontends[0]
	next := p.succeed(web)
	next.apply(draining(web, 0))
	if n := next.draining(key); n < 1 {
		t.Errorf("got %d connections on the draining target, want the old process's connections counted", n)
	}
	next.apply()
	if n := next.Observe().Closing[id]; n < 1 {
		t.Errorf("got %d connections on the removed frontend, want the old process's connections counted", n)
	}
	// The old process still applies updates, so it enforces the drain timeout.
	p.apply(draining(web, time.Millisecond))
	c.mustBeCut(t)
	p.apply()
	poll.True(t, patience, "the old process has closed its connections to m1", func() bool {
		for _, m := range p.Open().Members {
			if m.Key == key {
				return false
			}
		}
		return true
	})
	next.Remain(dataplane.Open{})
	if o := next.Observe(); len(o.Draining)+len(o.Closing) > 0 {
		t.Errorf("got %+v after the old process exited, want nothing draining", o)
	}
}

func TestAfterTheHandOverOnlyTheSuccessorListens(t *testing.T) {
	web, _, _ := pair(t)
	more := web
	more.name, more.at = "more", at("127.0.0.1", freePort(t, "127.0.0.1"))
	p := start(t, Options{})
	p.apply(web)
	next := p.succeed(web)
	p.apply(web, more)
	if _, err := connect(more.at); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("frontend added to the old process after the hot restart: got %v, want connection refused", err)
	}
	next.apply(web, more)
	mustConnect(t, more.at)
	next.apply(more)
	if _, err := connect(web.at); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("frontend removed from the new process: got %v, want connection refused", err)
	}
}

func TestInheritedSocketsWithoutUseAreClosed(t *testing.T) {
	web, _, _ := pair(t)
	p := start(t, Options{})
	p.apply(web)
	p.succeed()
	if _, err := connect(web.at); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want connection refused", err)
	}
}

func TestHandedFlowsOfADrainingMemberStayCounted(t *testing.T) {
	s, _, _ := dns(t)
	key := s.members[0].Key()
	p := start(t, Options{})
	p.apply(s)
	a := flowOn(t, s.at, "m1")
	s = draining(s, 0)
	p.apply(s)
	next := p.succeed(s)
	if n := next.draining(key); n < 1 {
		t.Errorf("got %d draining flows, want at least 1", n)
	}
	if name := a.mustHear(t); name != "m1" {
		t.Errorf("got target %s, want m1", name)
	}
	poll.True(t, patience, "the old process has no open flows", func() bool { o := p.Open(); return o.Empty() })
}
