package envoy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	discoveryv3 "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestClosedServerLeavesSocketOfItsSuccessor(t *testing.T) {
	_, dir := startServer(t, Options{}, &layer7.Config{})
	path := filepath.Join(dir, xdsSocket)
	previous, err := listen(path)
	must(t, err)
	next, err := listen(path)
	must(t, err)
	defer next.Close()

	must(t, previous.Close())
	connection, err := net.Dial("unix", path)
	must(t, err)
	connection.Close()
}

func TestApplyReportsAndRetriesFailureToListen(t *testing.T) {
	_, parent := startServer(t, Options{}, &layer7.Config{})
	dir := filepath.Join(parent, "run")
	must(t, os.WriteFile(dir, nil, 0o600))
	s, err := New(Options{SocketDir: dir})
	must(t, err)
	defer s.Close(t.Context())

	if problems := applyAndWait(t, s, configWithOneListener()); len(problems) != 1 {
		t.Errorf("got problems %v, want one", problems)
	}

	must(t, os.Remove(dir))
	applyAndWait(t, s, &layer7.Config{})
	_, err = os.Stat(filepath.Join(dir, xdsSocket))
	must(t, err)
	info, err := os.Stat(dir)
	must(t, err)
	if mode := info.Mode().Perm(); mode&0o007 != 0 {
		t.Errorf("the directory has mode %#o, want no access for others", mode)
	}
}

func TestCloseEndsSessions(t *testing.T) {
	f := newFixture(t)
	must(t, f.server.Close(t.Context()))
	if f.server.newest() != nil {
		t.Error("a session outlived Close")
	}
}

func TestOnlyNewestEnvoyDeterminesResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, old := newConnectedServer(t)
		newest := newSession(nil, nil, reporting{})
		s.addSession(newest)
		go func() {
			<-newest.wake
			s.completeUpdate(old, s.desired, nil)
			synctest.Wait()
			s.completeUpdate(newest, s.desired, []lb.Problem{{}})
		}()

		if problems := applyAndWait(t, s, configWithOneListener()); len(problems) != 1 {
			t.Errorf("got problems %v, want that of the newest Envoy", problems)
		}
		s.removeSession(old, context.Canceled)
		if len(s.Changed()) > 0 {
			t.Error("got a signal although the result is unchanged")
		}
		s.removeSession(newest, context.Canceled)
		if len(s.Changed()) == 0 {
			t.Error("got no signal after the last Envoy disconnected")
		}
	})
}

func TestUpdateThatOutlastsApplySignalsChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, current := newConnectedServer(t)
		if _, err := s.Apply(t.Context(), configWithOneListener()); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got error %v, want a timeout", err)
		}

		s.completeUpdate(current, s.desired, nil)
		if len(s.Changed()) == 0 {
			t.Error("got no signal")
		}
	})
}

// silentStream is the stream of an Envoy that sends nothing.
type silentStream struct {
	discoveryv3.AggregatedDiscoveryService_DeltaAggregatedResourcesServer
	ctx context.Context
}

func (s silentStream) Context() context.Context { return s.ctx }

func (s silentStream) Recv() (*discoveryv3.DeltaDiscoveryRequest, error) {
	<-s.ctx.Done()
	return nil, s.ctx.Err()
}

func TestStreamOfSilentEnvoyEndsAfterSyncTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, previous := newConnectedServer(t)
		s.removeSession(previous, context.Canceled)
		s.desired = &update{config: &layer7.Config{}}

		started := time.Now()
		err := service{server: s}.DeltaAggregatedResources(silentStream{ctx: t.Context()})
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(started) != syncTimeout {
			t.Errorf("got error %v after %v, want a timeout after %v", err, time.Since(started), syncTimeout)
		}

		// Envoy may still serve old listeners, so even an empty Config waits for it.
		started = time.Now()
		applyAndWait(t, s, &layer7.Config{})
		if got := time.Since(started); got != reconnectTime {
			t.Errorf("Apply waited %v, want %v", got, reconnectTime)
		}
	})
}

func TestReconnectedEnvoyLosesResourcesRemovedMeanwhile(t *testing.T) {
	f := newFixture(t)
	f.apply(f.host("a.test", f.rule("a", "/")))
	f.stop()

	server, dir := startServer(t, Options{}, &layer7.Config{})
	f.connect(server, dir)
	applyAndWait(t, server, &layer7.Config{})
	f.expect("listeners", f.names(listenerType))
	f.expect("clusters", f.names(clusterType))
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestAdminErrorFailsWaitForListeners(t *testing.T) {
	a := newAdmin(adminSocket)
	a.client.Transport = transportFunc(func(*http.Request) (*http.Response, error) {
		response := httptest.NewRecorder()
		response.WriteHeader(http.StatusServiceUnavailable)
		response.WriteString("listener_manager.workers_started: 1\n")
		return response.Result(), nil
	})

	if err := newSession(nil, a, reporting{}).awaitListening(t.Context()); err == nil {
		t.Error("got no error")
	}
}
