package leader

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

type lease struct {
	record *resourcelock.LeaderElectionRecord
	fails  error
	reads  int
}

func (l *lease) Get(context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	l.reads++
	if l.fails != nil {
		return nil, nil, l.fails
	}
	if l.record == nil {
		return nil, nil, apierrors.NewNotFound(schema.GroupResource{Resource: "leases"}, "x")
	}
	raw, err := json.Marshal(l.record)
	copied := *l.record
	return &copied, raw, err
}

func (l *lease) Update(_ context.Context, r resourcelock.LeaderElectionRecord) error {
	if l.fails != nil {
		return l.fails
	}
	r.RenewTime = metav1.NewTime(r.RenewTime.Truncate(time.Microsecond))
	l.record = &r
	return nil
}

func (l *lease) Create(ctx context.Context, r resourcelock.LeaderElectionRecord) error {
	return l.Update(ctx, r)
}
func (*lease) RecordEvent(string) {}
func (*lease) Identity() string   { return "me" }
func (*lease) Describe() string   { return "lease" }

// fixture is a WriteFence with a fake Lease, hub UID and clock.
type fixture struct {
	*WriteFence
	lease     *lease
	now       time.Time
	hub       string
	uidReads  int
	changeErr error
}

func newFixture() *fixture {
	s := &fixture{lease: &lease{}, now: time.Unix(1000, 123456789), hub: "hub"}
	s.WriteFence = New(Options{
		Lock: s.lease, ReadLock: s.lease, RenewDeadline: 10 * time.Second, Now: func() time.Time { return s.now },
		HubUID: func(context.Context) (string, error) { s.uidReads++; return s.hub, nil },
	})
	s.OnChange(func(err error) { s.changeErr = err })
	return s
}

func (s *fixture) renew(holder string, term int) error {
	return s.Update(context.Background(), resourcelock.LeaderElectionRecord{HolderIdentity: holder, LeaderTransitions: term, RenewTime: metav1.NewTime(s.now)})
}

func TestCheckRequiresRecentRenewal(t *testing.T) {
	s, ctx := newFixture(), t.Context()
	if err := s.Check(ctx); !errors.Is(err, ErrNotLeading) {
		t.Errorf("Check() before the first renewal = %v, want ErrNotLeading", err)
	}
	for _, c := range []struct {
		name  string
		do    func()
		after time.Duration
		want  error
	}{
		{"renewed", func() { _ = s.renew("me", 1) }, 9 * time.Second, nil},
		{"renew deadline passed", func() {}, time.Second, ErrNotLeading},
		{"renewed again", func() { _ = s.renew("me", 1) }, 0, nil},
		{"a renewal fails", func() { s.lease.fails = errors.New("unreachable"); _ = s.renew("me", 1); s.lease.fails = nil }, 10 * time.Second, ErrNotLeading},
		{"released", func() { _ = s.renew("me", 1); _ = s.renew("", 1) }, 0, ErrNotLeading},
	} {
		c.do()
		s.now = s.now.Add(c.after)
		if err := s.Check(ctx); !errors.Is(err, c.want) || (err == nil) != (c.want == nil) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestCheckDetectsHubChange(t *testing.T) {
	older := func(s *fixture) { s.lease.record.RenewTime = metav1.NewTime(s.now.Add(-time.Minute)) }
	for name, c := range map[string]struct {
		change  func(*fixture)
		changed bool
	}{
		"nothing":          {func(*fixture) {}, false},
		"an older renewal": {older, true},
		"earlier term with a newer time": {func(s *fixture) {
			s.lease.record.LeaderTransitions, s.lease.record.RenewTime = 2, metav1.NewTime(s.now.Add(time.Hour))
		}, true},
		"later term with an older time": {func(s *fixture) { s.lease.record.LeaderTransitions++; older(s) }, false},
		"the Lease is gone":             {func(s *fixture) { s.lease.record = nil }, true},
		"another hub":                   {func(s *fixture) { s.hub = "other" }, true},
		"hub unreachable":               {func(s *fixture) { s.lease.fails = errors.New("unreachable") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture()
			if err := s.renew("me", 3); err != nil {
				t.Fatal(err)
			}
			if err := s.Check(t.Context()); err != nil {
				t.Fatal(err)
			}
			c.change(s)
			if err := s.Check(t.Context()); err != nil {
				t.Fatalf("Check() without a new list or watch = %v, want nil", err)
			}
			s.RecordListOrWatch()
			if err := s.Check(t.Context()); errors.Is(err, ErrHubChanged) != c.changed || errors.Is(s.changeErr, ErrHubChanged) != c.changed {
				t.Errorf("unexpected error %v or OnChange error %v", err, s.changeErr)
			}
			if c.changed {
				if err := s.Check(t.Context()); !errors.Is(err, ErrHubChanged) {
					t.Errorf("second Check() = %v, want ErrHubChanged", err)
				}
			}
		})
	}
}

func TestGetDetectsOlderLease(t *testing.T) {
	s := newFixture()
	if err := s.renew("me", 3); err != nil {
		t.Fatal(err)
	}
	s.lease.record.RenewTime = metav1.NewTime(s.now.Add(-time.Minute))
	if _, _, err := s.Get(t.Context()); !errors.Is(err, ErrHubChanged) || s.changeErr == nil {
		t.Errorf("unexpected error %v or OnChange error %v", err, s.changeErr)
	}
}

func TestCheckVerifiesHubOnceAfterWatches(t *testing.T) {
	s := newFixture()
	if err := s.renew("me", 1); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	get := func(path string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := Transport(s.WriteFence, http.DefaultTransport).RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
	}
	for _, step := range []struct {
		path     string
		uidReads int
	}{{"/first", 1}, {"/one", 1}, {"/all?watch=true", 2}, {"/all?resourceVersion=5", 3}, {"/one", 3}} {
		get(step.path)
		get(step.path)
		for range 3 {
			if err := s.Check(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if s.uidReads != step.uidReads {
			t.Errorf("%s: got %d hub UID reads, want %d", step.path, s.uidReads, step.uidReads)
		}
	}
}

// A standby manager also has caches, so it too must detect a hub restore.
func TestStandbyDetectsHubChange(t *testing.T) {
	old := func() *fixture {
		s := newFixture()
		if err := s.renew("other", 7); err != nil {
			t.Fatal(err)
		}
		s.WriteFence = New(s.Options) // Start a second manager that has not seen the Lease.
		return s
	}
	read := func(s *fixture) error {
		s.lease.record.LeaderTransitions = 6
		_, _, err := s.Get(t.Context())
		return err
	}
	s := old()
	if err := s.RecordBaseline(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := read(s); !errors.Is(err, ErrHubChanged) {
		t.Errorf("after the Lease went back: got %v, want ErrHubChanged", err)
	}
	if err := read(old()); err != nil {
		t.Errorf("without a baseline: got %v, want nil", err)
	}

	s = newFixture()
	if err := s.RecordBaseline(t.Context()); err != nil {
		t.Errorf("without a Lease: got %v, want nil", err)
	}
	s.hub = "another"
	if err := s.renew("me", 1); err != nil {
		t.Fatal(err)
	}
	s.RecordListOrWatch()
	if err := s.Check(t.Context()); !errors.Is(err, ErrHubChanged) {
		t.Errorf("after the hub was replaced: got %v, want ErrHubChanged", err)
	}
	s = newFixture()
	s.lease.fails = errors.New("unreachable")
	if err := s.RecordBaseline(t.Context()); err == nil {
		t.Error("RecordBaseline() succeeded with an unreachable hub, want an error")
	}
}

// A decrease in the leader election Lease's resource version reveals a hub restore, even if the
// Lease's contents look newer. That can happen after two restores with no leader in between.
func TestDecreasingResourceVersionIsHubChange(t *testing.T) {
	at := func(version string) *coordinationv1.Lease {
		return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "l", ResourceVersion: version}}
	}
	for _, c := range []struct {
		before, now string
		ends        bool
	}{{"7", "7", false}, {"7", "10", false}, {"100044", "59", true}, {"10", "9", true}, {"7", "", false}, {"x", "3", false}} {
		s := newFixture()
		if err := s.renew("me", 3); err != nil {
			t.Fatal(err)
		}
		s.ObserveUpdate(at(c.before), at(c.now))
		if got := errors.Is(s.changeErr, ErrHubChanged); got != c.ends {
			t.Errorf("from %q to %q: %v", c.before, c.now, s.changeErr)
		}
		if err := s.Check(t.Context()); errors.Is(err, ErrHubChanged) != c.ends {
			t.Errorf("from %q to %q: unexpected Check() result %v", c.before, c.now, err)
		}
	}
}
