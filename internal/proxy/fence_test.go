package proxy

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
)

func TestCheckpointWaitsForFenceFromSlowHub(t *testing.T) {
	for name, frozen := range map[string]bool{"same hub": false, "frozen": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestObjects()
				dir := t.TempDir()
				w := newFixture(t, dir)
				w.openProxyWatch()
				w.list(f.all()...)
				advance(5 * time.Second)
				if frozen {
					w.breakWatches()
					w.hub.replace("another")
					w.openProxyWatch()
					advance(5 * time.Second)
					w.expectFrozen(v1alpha1.ReasonHubReplaced)
				}
				w.stop()
				w.fence(&v1alpha1.Fence{By: "me", Reason: "addresses were reallocated"})
				w.hub.mu.Lock()
				w.hub.latency = 3 * time.Second
				w.hub.mu.Unlock()
				w.restart(dir)
				defer w.stop()
				for range 1000 {
					advance(10 * time.Millisecond)
					w.expectListeners()
				}
				if _, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1"); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("reading checkpoint after fencing: got %v, want ErrNotExist", err)
				}
			})
		})
	}
}

// If the hub accepts connections but never responds, the proxy eventually serves the configuration
// that it saved to disk.
func TestFenceReadTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		dir := t.TempDir()
		w := newFixture(t, dir)
		w.openProxyWatch()
		w.list(f.all()...)
		advance(5 * time.Second)
		w.stop()
		w.hub.mu.Lock()
		w.hub.latency = time.Hour
		w.hub.mu.Unlock()
		w.restart(dir)
		advance(fenceReadTimeout - time.Second)
		w.expectListeners()
		advance(2 * time.Second)
		w.expectListeners(allSockets...)
		w.stop()
	})
}

// A proxy that is marked out of service (spec.fenced) stops forwarding traffic even if it cannot
// write to the hub.
func TestFenceAppliesWithoutRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		dir := t.TempDir()
		w := newFixture(t, dir)
		w.openProxyWatch()
		w.list(f.all()...)
		advance(5 * time.Second)
		w.stop()
		w.fence(&v1alpha1.Fence{By: "me", Reason: "addresses were reallocated"})
		w.hub.disconnect()
		w.restart(dir)
		defer w.stop()
		advance(5 * time.Second)
		w.expectListeners(allSockets...)
		w.hub.mu.Lock()
		w.hub.readOnly = true
		w.hub.mu.Unlock()
		w.hub.reconnect()
		advance(5 * time.Second)
		w.expectListeners()
	})
}

func TestReadFenceDetectsReachableHub(t *testing.T) {
	at, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer at.Close()
	ask := func() (reached bool) {
		t.Helper()
		scheme := runtime.NewScheme()
		if err := v1alpha1.AddToScheme(scheme); err != nil {
			t.Fatal(err)
		}
		c, err := watch.NewClient(&rest.Config{Host: at.Addr().String()}, scheme, "edge-1", func(string, error) {})
		if err != nil {
			t.Fatal(err)
		}
		in := watch.NewInbox(func(watch.Resource, string) {})
		reader := fenceReader{name: "edge-1", hub: c, inbox: in, self: watch.NewSelf(in), log: slog.New(slog.DiscardHandler)}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		var r atomic.Bool
		if reader.read(ctx, &r) {
			t.Error("read = true without a response")
		}
		return r.Load()
	}
	if !ask() {
		t.Error("reached = false for a hub that accepts connections")
	}
	at.Close()
	if ask() {
		t.Error("reached = true for a hub that refuses connections")
	}
}

func TestFenceStateClearsFenceOnlyInSyncWithVerifiedHub(t *testing.T) {
	for name, tc := range map[string]struct{ unregistered, outOfSync, unverified, wantFenced bool }{
		"in sync":      {},
		"unregistered": {unregistered: true, wantFenced: true},
		"out of sync":  {outOfSync: true, wantFenced: true},
		"unverified":   {unverified: true, wantFenced: true},
	} {
		state := fenceState{unverified: tc.unverified}

		if state.update(watch.SelfState{Known: !tc.unregistered, Fence: &v1alpha1.Fence{}}, tc.outOfSync) == nil {
			t.Errorf("%s: the fence did not take effect", name)
		}
		if got := state.update(watch.SelfState{Known: !tc.unregistered}, tc.outOfSync) != nil; got != tc.wantFenced {
			t.Errorf("%s: got fenced %t after spec.fenced was cleared, want %t", name, got, tc.wantFenced)
		}
	}
}
