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
func dupFiles(t testing.TB, files []dataplane.SocketFile) []dataplane.SocketFile {
	t.Helper()
	out := make([]dataplane.SocketFile, len(files))
	for i, p := range files {
		fd, err := unix.FcntlInt(uintptr(p.FD), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		out[i] = dataplane.SocketFile{Metadata: p.Metadata, FD: fd}
	}
	return out
}

// hotRestart starts a new data plane for the given services and transfers the sockets of p to it.
func (p *plane) hotRestart(services ...service) *plane {
	p.Helper()
	next := start(p.TB, Options{})
	next.Inherit(dupFiles(p.TB, p.Listeners()))
	next.apply(services...)
	next.Adopt(dupFiles(p.TB, p.Suspend()))
	p.Yield()
	next.SetPredecessorConnections(p.OpenConnections())
	return next
}

// udpLoad sends requests over long-lived UDP flows and counts lost replies and target changes.
type udpLoad struct {
	stop       chan struct{}
	wg         sync.WaitGroup
	sent, lost atomic.Int64
	moved      atomic.Int64
}

func startUDPLoad(t *testing.T, n int, s service) *udpLoad {
	u := &udpLoad{stop: make(chan struct{})}
	for range n {
		a := newUDPClient(t, s.address)
		u.wg.Go(func() {
			last := ""
			for {
				select {
				case <-u.stop:
					return
				default:
				}
				name := a.query(2 * time.Second)
				u.sent.Add(1)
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

func TestHotRestartLosesNoTraffic(t *testing.T) {
	web, _, _ := tcpService(t)
	dns, _, _ := udpService(t)
	p := start(t, Options{})
	p.apply(web, dns)
	held := mustConnect(t, web.address)
	u, d := startTCPLoad(4, web.address), startUDPLoad(t, 4, dns)
	const times = 20
	for i := range times {
		poll.True(t, testTimeout, "traffic flows", func() bool {
			return u.requests.Load() > int64(50*(i+1)) && d.sent.Load() > int64(50*(i+1))
		})
		next := p.hotRestart(web, dns)
		if n := len(next.Observe().Draining) + len(next.Observe().Closing); n > 0 {
			t.Errorf("got %d draining objects, want 0", n)
		}
		p = next
	}
	u.finish(t, u.requests.Load()+200)
	close(d.stop)
	d.wg.Wait()
	if d.lost.Load() > 0 || d.moved.Load() > 0 {
		t.Errorf("sent %d datagrams: got %d lost and %d moved flows, want 0", d.sent.Load(), d.lost.Load(), d.moved.Load())
	}
	held.SetDeadline(time.Now().Add(testTimeout))
	if err := held.checkEcho(); err != nil {
		t.Errorf("connection opened before the first hot restart failed: %v", err)
	}
	t.Logf("sent %d requests and %d datagrams during %d hot restarts", u.requests.Load(), d.sent.Load(), times)
}

// A connection in the kernel's accept queue must survive the old process closing its listener.
func TestHotRestartKeepsAcceptQueue(t *testing.T) {
	web, _, _ := tcpService(t)
	p := start(t, Options{})
	p.apply(web)
	next := start(t, Options{})
	next.Inherit(dupFiles(t, p.Listeners())) // next does not accept until Apply is called.
	p.Suspend()
	p.Yield()
	waiting := make(chan error, 1)
	go func() {
		c, err := connect(web.address)
		if err == nil {
			c.Close()
		}
		waiting <- err
	}()
	timer := time.NewTimer(noReplyTimeout)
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

func TestResumeAfterFailedHotRestart(t *testing.T) {
	web, _, _ := tcpService(t)
	dns, _, _ := udpService(t)
	p := start(t, Options{})
	p.apply(web, dns)
	a := newUDPClient(t, dns.address)
	a.mustQuery(t)
	if n := len(p.Suspend()); n != 1 {
		t.Errorf("got %d flows, want 1", n)
	}
	if name := a.query(noReplyTimeout); name != "" {
		t.Errorf("got a reply from %s while suspended, want none", name)
	}
	p.Resume()
	a.mustQuery(t)
	mustConnect(t, web.address)
}

func TestNewProcessCountsPredecessorConnections(t *testing.T) {
	web, _, _ := tcpService(t)
	key := web.targets[0].Key()
	p := start(t, Options{})
	p.apply(web)
	c := connectTo(t, web.address, "m1")
	id := p.config.Listeners[0].Frontends[0]
	next := p.hotRestart(web)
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
	c.expectReset(t)
	p.apply()
	poll.True(t, testTimeout, "the old process has closed its connections to m1", func() bool {
		for _, m := range p.OpenConnections().Targets {
			if m.Key == key {
				return false
			}
		}
		return true
	})
	next.SetPredecessorConnections(dataplane.OpenConnections{})
	if o := next.Observe(); len(o.Draining)+len(o.Closing) > 0 {
		t.Errorf("got %+v after the old process exited, want nothing draining", o)
	}
}

func TestOnlyNewProcessListensAfterHotRestart(t *testing.T) {
	web, _, _ := tcpService(t)
	more := web
	more.name, more.address = "more", addrPort("127.0.0.1", freePort(t, "127.0.0.1"))
	p := start(t, Options{})
	p.apply(web)
	next := p.hotRestart(web)
	p.apply(web, more)
	if _, err := connect(more.address); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("frontend added to the old process after the hot restart: got %v, want connection refused", err)
	}
	next.apply(web, more)
	mustConnect(t, more.address)
	next.apply(more)
	if _, err := connect(web.address); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("frontend removed from the new process: got %v, want connection refused", err)
	}
}

func TestUnusedInheritedSocketsAreClosed(t *testing.T) {
	web, _, _ := tcpService(t)
	p := start(t, Options{})
	p.apply(web)
	p.hotRestart()
	if _, err := connect(web.address); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want connection refused", err)
	}
}

func TestAdoptedFlowsOfDrainingTargetAreCounted(t *testing.T) {
	s, _, _ := udpService(t)
	key := s.targets[0].Key()
	p := start(t, Options{})
	p.apply(s)
	a := flowOn(t, s.address, "m1")
	s = draining(s, 0)
	p.apply(s)
	next := p.hotRestart(s)
	if n := next.draining(key); n < 1 {
		t.Errorf("got %d draining flows, want at least 1", n)
	}
	if name := a.mustQuery(t); name != "m1" {
		t.Errorf("got target %s, want m1", name)
	}
	poll.True(t, testTimeout, "the old process has no open flows", func() bool { o := p.OpenConnections(); return o.Empty() })
}
