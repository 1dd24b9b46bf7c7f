package report

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"github.com/prometheus/client_golang/prometheus"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

func TestFlushSavesUpdatesThatRunDidNotTake(t *testing.T) {
	dir := t.TempDir()
	r := testReporter(nil, checkpoint.NewWriter(checkpoint.OS{}, dir, checkpoint.Header{Proxy: "edge-1"}))
	l, _ := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	r.Submit(Update{State: &State{FromHub: true}, Changes: []watch.Change{{Resource: watch.LoadBalancers, Key: watch.KeyOf(l), Object: l}}})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r.Run(ctx)
	r.Flush()
	if g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); err != nil || len(g.Objects[watch.LoadBalancers]) != 1 {
		t.Errorf("file %+v, %v", g, err)
	}
}

func TestChangesAreNotBufferedWithoutCheckpoint(t *testing.T) {
	r := testReporter(nil, nil)
	for range 1000 {
		r.take(&Update{State: &State{FromHub: true}, Changes: []watch.Change{{Resource: watch.Tenants, Key: watch.Key{Name: "a"}, Object: &v1alpha1.Tenant{}}}}, time.Now())
		if _, err := r.syncCheckpoint(time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	if len(r.unsaved) > 0 {
		t.Errorf("got %d buffered changes, want 0", len(r.unsaved))
	}
}

func TestEpochMatchesReportedState(t *testing.T) {
	in := watch.NewInbox(func(watch.Resource, string) {})
	in.Adopt(0, 4, 0)
	r := &Reporter{inbox: in, state: &State{Epoch: 3, Frozen: &recovery.Frozen{}}}
	if n := r.epoch(); n != 3 {
		t.Errorf("epoch = %d, want 3 from the State", n)
	}
	r.generation = 1
	if n := r.epoch(); n != 4 {
		t.Errorf("epoch = %d in a new watch generation, want 4", n)
	}
}

// The hub is replaced after the proxy has saved its state to disk, but before it creates its Proxy
// object.
func TestHubChangeIsSavedBeforeRegistration(t *testing.T) {
	hub, dir := &emptyHub{}, t.TempDir()
	r := testReporter(hub, checkpoint.NewWriter(checkpoint.OS{}, dir, checkpoint.Header{Proxy: "edge-1"}))
	r.state = &State{FromHub: true, Config: &lb.Config{}}
	in := r.inbox

	in.RecordWrite(0, "one", "px", 5)
	r.removal = true
	if _, err := r.syncCheckpoint(time.Now()); err != nil {
		t.Fatal(err)
	}
	in.Lost(watch.SelfProxy)
	q, _ := in.BeginVerification()
	in.FinishVerification(q, watch.HubState{HubUID: "hub-uid"})
	if _, err := r.syncHub(context.Background(), time.Now(), 0); err != nil || hub.registered {
		t.Errorf("registered: %v, %v", hub.registered, err)
	}
	// Calling register directly must also fail until the hub replacement is recorded on disk.
	if err := r.register(context.Background()); err == nil || hub.registered {
		t.Errorf("registered: %v, %v", hub.registered, err)
	}
	if _, err := r.sync(context.Background(), time.Now()); err != nil || !hub.registered {
		t.Errorf("registered: %v, %v", hub.registered, err)
	}
	if g, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); err != nil || g.Hub.Frozen != v1alpha1.ReasonHubReplaced {
		t.Errorf("got error %v and checkpoint %+v, want it frozen", err, g)
	}
}

func TestRepeatedConflictsFailTheWrite(t *testing.T) {
	r := testReporter(conflictingHub{}, nil)
	write := &task{namespace: "shop", want: &content{Truncated: true}, current: &report{object: &v1alpha1.ProxyReport{}}}
	if _, _, err := r.writeReport(t.Context(), write); !apierrors.IsConflict(err) {
		t.Errorf("got %v, want a conflict", err)
	}
}

// conflictingHub is a fake hub in which a ProxyReport changes before every update.
type conflictingHub struct{ watch.Hub }

func (conflictingHub) GetReport(context.Context, string, string) (*v1alpha1.ProxyReport, error) {
	return &v1alpha1.ProxyReport{}, nil
}

func (conflictingHub) UpdateReport(_ context.Context, o *v1alpha1.ProxyReport) (*v1alpha1.ProxyReport, error) {
	return nil, apierrors.NewConflict(schema.GroupResource{Resource: "proxyreports"}, o.Name, nil)
}

func testReporter(hub watch.Hub, f *checkpoint.Writer) *Reporter {
	in := watch.NewInbox(func(watch.Resource, string) {})
	o := Options{Name: "edge-1", Pool: "edge", Hub: hub, Logger: slog.New(slog.DiscardHandler), Metrics: NewMetrics(prometheus.NewRegistry(), nil)}
	return New(o, "instanceID", in, watch.NewSelf(in), f)
}

// emptyHub is a fake hub that has no objects and lets a proxy register.
type emptyHub struct {
	watch.Hub
	registered bool
}

func (*emptyHub) UID(context.Context) (string, error) { return "hub-uid", nil }

func (*emptyHub) GetProxy(_ context.Context, name string) (*v1alpha1.Proxy, error) {
	return nil, apierrors.NewNotFound(schema.GroupResource{Resource: "proxies"}, name)
}

func (h *emptyHub) CreateProxy(_ context.Context, px *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	h.registered = true
	return px, nil
}

func (*emptyHub) UpdateProxyStatus(_ context.Context, px *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	return px, nil
}

func (*emptyHub) ListReports(context.Context, string) ([]v1alpha1.ProxyReport, error) {
	return nil, nil
}

func TestReportVersionIsRecordedAfterLostResponse(t *testing.T) {
	s := newReports(Options{Name: "edge-1"}, "this")
	of := func(instanceID, version string) *v1alpha1.ProxyReport {
		return &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "edge-1", ResourceVersion: version}, InstanceID: instanceID}
	}
	s.observeVersion(of("another", "7"))
	if s.version != "" || s.statusStale {
		t.Errorf("version = %q after another instance's report, want none", s.version)
	}
	s.observeVersion(of("this", "8"))
	if s.version != "8" || !s.statusStale {
		t.Errorf("version = %q, statusStale = %v; want 8, true", s.version, s.statusStale)
	}
	s.applyEvent("prod", watch.NewReportEvent(of("this", "9")))
	if s.version != "9" {
		t.Errorf("version = %q after the watch event, want 9", s.version)
	}
}
