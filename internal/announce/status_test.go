package announce

import (
	"encoding/base64"
	"errors"
	"log/slog"
	"reflect"
	"testing"
	"testing/synctest"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/wake"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestStatusAndMetricsDescribeAnnouncement(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, _ := l.addThree()
		l.start(manyFrontends()...)

		want := v1alpha1.ProxyAnnouncement{
			Links: []v1alpha1.HostLink{
				{Address: "192.0.2.11/24", MAC: "02:00:00:00:00:61"},
				{Address: "2001:db8::11/64", MAC: "02:00:00:00:00:61"},
				{Address: "198.51.100.11/24", MAC: "02:00:00:00:01:61"},
			},
			Addresses: int32(len(a.owned())),
			PublicKey: base64.StdEncoding.EncodeToString(a.key.PublicKey().Bytes()),
			Subnets: []v1alpha1.AnnouncementSubnet{{
				Address:    "192.0.2.11/24",
				Interface:  "eth0",
				MAC:        a.linkOn(subnet4).mac,
				Announcers: []string{"a", "b", "c"},
			}},
		}
		if got := a.status().ProxyAnnouncement; !reflect.DeepEqual(got, want) {
			t.Errorf("got status %+v, want %+v", got, want)
		}

		metrics := a.process.metrics
		if got := testutil.CollectAndCount(metrics.announced); got != len(a.owned()) {
			t.Errorf("the metrics list %d addresses, want %d", got, len(a.owned()))
		}

		a.draining = true
		l.settle()
		if got := testutil.CollectAndCount(metrics.announced); got != 0 {
			t.Errorf("the metrics list %d addresses after a drain", got)
		}
		if got := testutil.ToFloat64(metrics.announcers); got != 2 {
			t.Errorf("the metrics count %v announcers, want 2", got)
		}
	})
}

func TestChangedIsSignaledOnlyForNewStatus(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(viaLayer2(address4))
		changed := a.process.coordinator.Changed()
		<-changed

		l.settle()
		if len(changed) > 0 {
			t.Error("got a signal without a change")
		}

		a.serve()
		l.settle()
		if len(changed) == 0 {
			t.Error("got no signal after a withdrawal")
		}
	})
}

func TestProxyAnnouncesNothingWithoutConfiguration(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		a.hubUnreachable = true
		l.start(viaLayer2(address4))
		l.expectAnswering("", address4)
		if got := a.status(); got != nil {
			t.Errorf("got status %+v, want none", got)
		}

		a.hubUnreachable = false
		l.settle()
		l.expectSharedBy(a)
	})
}

func TestFailedHostOperationIsReportedAndRetried(t *testing.T) {
	operations := []operation{listLinks, restrictARP, openResponder, openSocket, startSpeaker, addBGPPeers, answerARP, installRing}
	for _, op := range operations {
		t.Run(string(op), func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a := l.add("a")
				a.faults[op] = errors.New("not permitted")
				l.pool.BGP = peerWith(localRouter)
				web := viaLayer2(address4)
				web.AssignAddress = true
				l.start(web, viaBGP(remoteAddress))
				a.expectProblem(v1alpha1.ReasonAnnouncementFailed, "not permitted")
				if got := testutil.ToFloat64(a.process.metrics.problem); got != 1 {
					t.Errorf("the problem metric is %v, want 1", got)
				}

				clear(a.faults)
				l.settle()
				a.expectHealthy()
				l.expectOwner(address4, "a")
				l.expectAdvertising("a", remoteAddress)
				if got := testutil.ToFloat64(a.process.metrics.problem); got != 0 {
					t.Errorf("the problem metric is %v, want 0", got)
				}
			})
		})
	}
}

func TestRunFailsIfItCannotWatchLinks(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		want := errors.New("not permitted")
		a.faults[watchLinks] = want

		if err := a.newProcess().coordinator.Run(t.Context(), a.key); !errors.Is(err, want) {
			t.Errorf("got error %v, want %v", err, want)
		}
	})
}

func TestMalformedHeartbeatIsCounted(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(viaLayer2(address4))

		a.deliver([]byte("garbage"), 7980)
		synctest.Wait()
		if got := testutil.ToFloat64(a.process.metrics.dropped.WithLabelValues("malformed")); got != 1 {
			t.Errorf("%v packets were counted, want 1", got)
		}
	})
}

func TestStatusPublisherSignalsOnlyChanges(t *testing.T) {
	p := newStatusPublisher(slog.New(slog.DiscardHandler), NewMetrics(prometheus.NewRegistry()))

	for i, step := range []struct{ drained, wantSignal bool }{{false, true}, {false, false}, {true, true}} {
		p.invalidate()
		p.publish(&Status{Drained: step.drained})

		if got := wake.Pending(p.changed); got != step.wantSignal {
			t.Errorf("step %d: got signal %t, want %t", i, got, step.wantSignal)
		}
		if p.outdated || p.latest.Load().Drained != step.drained {
			t.Errorf("step %d: the status is outdated", i)
		}
	}
}
