package proxy

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
)

// switchFixture runs proxies with different data planes on one host. Only the data plane "kernel"
// forwards in the kernel.
type switchFixture struct {
	t        *testing.T
	dir      string
	purged   []string
	purgeErr error
}

type namedDataplane struct {
	*fakeDataplane
	name string
	host *switchFixture
}

func (d namedDataplane) Name() string { return d.name }

func (d namedDataplane) Capabilities() dataplane.Capabilities {
	return dataplane.Capabilities{ForwardsInKernel: d.name == "kernel"}
}

func (d namedDataplane) Purge() error {
	d.host.purged = append(d.host.purged, d.name)
	return d.host.purgeErr
}

func (s *switchFixture) newFixture(proxyName, dataplaneName string) *fixture {
	w := unstarted(s.t)
	w.configure = func(o *Options) {
		o.Name = proxyName
		o.Dataplane = namedDataplane{w.dp, dataplaneName, s}
		o.NewDataplane = func(name string) (dataplane.Dataplane, error) {
			return namedDataplane{&fakeDataplane{}, name, s}, nil
		}
	}
	return w
}

// runAndExpectPurged starts and stops a proxy, and checks which data planes it purged.
func (s *switchFixture) runAndExpectPurged(proxyName, dataplaneName string, want ...string) {
	s.t.Helper()
	s.purged = nil
	w := s.newFixture(proxyName, dataplaneName)
	w.start(s.dir)
	synctest.Wait()
	w.stop()
	if !slices.Equal(s.purged, want) {
		s.t.Errorf("%s with %s purged %v, want %v", proxyName, dataplaneName, s.purged, want)
	}
}

func TestProxyPurgesOnlyItsOwnPreviousDataplane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &switchFixture{t: t, dir: t.TempDir()}
		s.runAndExpectPurged("edge-1", "kernel")
		s.runAndExpectPurged("edge-1", "kernel")
		s.runAndExpectPurged("edge-2", "sockets")
		s.runAndExpectPurged("edge-1", "sockets", "kernel")
		s.runAndExpectPurged("edge-1", "sockets")
		s.runAndExpectPurged("edge-1", "kernel")
	})
}

func TestProxyDoesNotStartUntilPreviousDataplaneIsPurged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &switchFixture{t: t, dir: t.TempDir()}
		s.runAndExpectPurged("edge-1", "kernel")

		s.purgeErr = errors.New("injected failure")
		w := s.newFixture("edge-1", "sockets")
		w.newProcess(s.dir)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := w.proxy.Run(ctx); !errors.Is(err, s.purgeErr) {
			t.Errorf("got %v, want the error of Purge", err)
		}

		s.purgeErr = nil
		s.runAndExpectPurged("edge-1", "sockets", "kernel")
	})
}
