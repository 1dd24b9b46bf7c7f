package proxy

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"github.com/prometheus/client_golang/prometheus"
)

func TestConfigBuilderIgnoresHubUntilItLeavesCheckpoint(t *testing.T) {
	newBuilder := func() Builder { return translate.New(translate.Options{ProxyPool: "edge"}) }
	b := &configBuilder{metrics: NewMetrics(prometheus.NewRegistry()), hub: newBuilder()}
	f := newTestObjects()
	objects := watch.NewObjects()
	for _, o := range f.all() {
		objects.Apply(watch.Change{Resource: watch.ResourceOf(o), Key: watch.KeyOf(o), Object: o})
	}
	expectListeners := func(config *lb.Config, want int) {
		t.Helper()
		if got := len(config.Listeners); got != want {
			t.Errorf("got %d listeners, want %d", got, want)
		}
	}

	b.restore(newBuilder(), &checkpoint.Checkpoint{Objects: objects})
	for c := range objects.All {
		b.record(c)
	}
	expectListeners(b.checkpointConfig, len(allSockets))
	expectListeners(b.hub.Config(), 0)

	b.leaveCheckpoint(objects.All)
	expectListeners(b.fromHub(), len(allSockets))
	if b.checkpointConfig != nil {
		t.Error("the checkpoint's configuration was not freed")
	}

	b.record(watch.Change{Resource: watch.LoadBalancers, Key: watch.KeyOf(f.web)})
	expectListeners(b.fromHub(), len(allSockets)-1)
}
