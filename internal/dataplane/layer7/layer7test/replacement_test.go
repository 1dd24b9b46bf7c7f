//go:build e2e

package layer7test

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

// supervised is an Envoy as its DaemonSet runs it.
type supervised struct {
	envoy.Supervisor
	terminate func()
	exited    atomic.Bool
	err       error
}

func (e *env) supervise(id string, drainTime time.Duration, args ...string) *supervised {
	command := []string{
		"sh", "-c", `echo $$ >"$0"; exec "$@" >/dev/null`, e.runtimeFile(id + ".pid"),
		program(e.T, "make envoy", "../../../../bin/envoy", "envoy"), "--config-path", e.runtimeFile("envoy.json"),
		"--disable-hot-restart", "--concurrency", "2", "--log-level", "critical",
	}
	ctx, terminate := context.WithCancel(e.Context())
	s := &supervised{terminate: terminate, Supervisor: envoy.Supervisor{
		ID:        id,
		SocketDir: e.runtimeFile(""),
		Command:   append(command, args...),
		DrainTime: drainTime,
		Logger:    logger(e.T),
	}}

	var running sync.WaitGroup
	running.Go(func() {
		s.err = s.Run(ctx)
		s.exited.Store(true)
	})
	e.Cleanup(func() {
		if !s.exited.Load() {
			e.signal(s, syscall.SIGKILL)
		}
		running.Wait()
	})
	return s
}

func (e *env) signal(s *supervised, signal syscall.Signal) {
	text, err := os.ReadFile(e.runtimeFile(s.ID + ".pid"))
	check(e.T, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	check(e.T, err)
	check(e.T, syscall.Kill(pid, signal))
}

func (e *env) ready(s *supervised) *supervised {
	ctx, cancel := context.WithTimeout(e.Context(), timeout)
	defer cancel()
	check(e.T, s.WaitUntilReady(ctx))
	return s
}

// keepRequesting sends requests that no client repeats, on new and on reused connections. stop returns their number.
func (e *env) keepRequesting(host string) (stop func() uint64) {
	var stopped atomic.Bool
	var sent atomic.Uint64
	var clients sync.WaitGroup
	for i := range 4 {
		client := e.client(false)
		client.DisableKeepAlives = i > 0
		clients.Go(func() {
			for ticks := time.Tick(10 * time.Millisecond); !stopped.Load(); <-ticks {
				sent.Add(1)
				if r := send(client, e.request(http.MethodPost, "http://"+host, nil)); r.status() != http.StatusOK {
					e.Errorf("a request got status %d and error %v", r.status(), r.err)
				}
			}
		})
	}
	return func() uint64 {
		stopped.Store(true)
		clients.Wait()
		return sent.Load()
	}
}

// idleConnection returns a function that waits until Envoy has closed a connection, because it drains.
func (e *env) idleConnection(host string) (awaitClose func()) {
	c := e.begin(host, "/")
	e.equal("status", readHeaders(c).status(), http.StatusOK)
	return func() {
		e.Helper()
		_, err := c.Read(make([]byte, 1))
		e.equal("the end of an idle connection", err, "EOF")
		c.Close()
	}
}

func TestEnvoyIsReplacedWithoutFailedRequests(t *testing.T) {
	t.Parallel()
	e := newEnvoyEnv(t, 244)
	host := e.authenticatedHost(tenant, answerEmpty)
	e.apply(host)
	stop := e.keepRequesting(host.Name)
	defer stop()

	// The first Envoy has no supervisor.
	awaitDrain := e.idleConnection(host.Name)
	second := e.ready(e.supervise("second", time.Hour))
	awaitDrain()
	sent := stop()
	e.eventually(fmt.Sprint("the counters of both to add up to ", sent+1), func() bool {
		samples, _ := e.Server.(*envoy.Server).ReadCounters(e.Context())
		var counted uint64
		for _, sample := range samples {
			counted += sample.Counters.Requests[1]
		}
		return counted == sent+1
	})
	defer e.keepRequesting(host.Name)()
	e.crash()

	// The order is that of a deleted Pod, whose proxy restarts at the same time.
	e.restart()
	second.terminate()
	third := e.supervise("third", time.Hour)
	e.apply(host)
	e.ready(third)
	e.eventually("the idle Envoy to exit", second.exited.Load)
	check(t, second.err)
}

func TestDrainingEnvoyFollowsChanges(t *testing.T) {
	t.Parallel()
	e := newEnvoyEnv(t, 245)
	e.crash()
	old := e.supervise("old", time.Hour)
	e.apply(e.host("a.test", e.all("a")))
	e.ready(old)
	ping := e.webSocket("https://a.test/")

	// A stream keeps each of these connections to the old Envoy open.
	pinned := func() *http.Transport {
		client := e.client(true)
		response, err := client.RoundTrip(e.request(http.MethodGet, "https://a.test/ticks", nil))
		check(t, err)
		t.Cleanup(func() { response.Body.Close() })
		return client
	}
	first, second, third := pinned(), pinned(), pinned()
	get := func(client *http.Transport) result {
		return send(client, e.request(http.MethodGet, "https://a.test/", nil))
	}

	awaitDrain := e.idleConnection("a.test")
	next := e.ready(e.supervise("next", time.Second))
	old.terminate()
	awaitDrain()

	e.restart()
	e.apply(e.host("a.test", e.all("b")), e.host("new.test", e.all("a")))
	e.equal("the backend after a change", get(first), "b")
	for range 20 {
		e.expect("a", "https://new.test/")
	}

	server := e.Server.(*envoy.Server)
	e.stream("http://a.test")
	e.eventually("the requests of both to count", func() bool {
		load, _ := server.Load(e.Context())
		return load.Tenants[tenant].Requests == 5
	})
	check(t, server.Refuse(e.Context(), map[lb.TenantID]layer7.Refusal{tenant: {Requests: true}}))
	e.equal("the status above the quota", get(second), "503")
	check(t, server.Refuse(e.Context(), nil))

	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) { r.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")} })))
	e.equal("the status after a restriction", get(third), "403")
	e.applyConfig(&layer7.Config{})
	ping()

	next.terminate()
	e.eventually("the drain time to end a stream", next.exited.Load)
}

func TestEnvoyThatRejectsTheConfigurationReplacesNothing(t *testing.T) {
	t.Parallel()
	e := newEnvoyEnv(t, 246)
	host := e.host("a.test", e.all("a"))
	e.apply(host)
	defer e.keepRequesting(host.Name)()

	broken := e.supervise("broken", time.Hour, "--disable-extensions", "envoy.filters.listener/envoy.filters.listener.tls_inspector")
	e.eventually("the new Envoy to exit", broken.exited.Load)
	e.equal(fmt.Sprint("the cause in ", broken.err), strings.Contains(fmt.Sprint(broken.err), "rejects"), true)
	e.apply(host)
	e.expect("a", "https://a.test/")
}

func TestSupervisorEndsOnlyHungEnvoy(t *testing.T) {
	t.Parallel()
	e := newEnvoyEnv(t, 247)
	e.crash()
	idle, hung := e.supervise("idle", time.Hour), e.supervise("hung", time.Hour)
	e.apply(e.host("a.test", e.all("a")))
	e.ready(idle)
	e.ready(hung)
	e.restart() // The proxy stays down.

	e.signal(hung, syscall.SIGSTOP)
	e.eventually("the hung Envoy to exit", hung.exited.Load)
	e.equal(fmt.Sprint("the cause in ", hung.err), strings.Contains(fmt.Sprint(hung.err), "hangs"), true)
	e.expect("a", "http://a.test/")
}
