package checkpoint

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// FuzzMarkerAndHealth checks that the files that store the hub's identity (the marker) and health
// check results round-trip whenever they can be parsed.
func FuzzMarkerAndHealth(f *testing.F) {
	dir := f.TempDir()
	written := NewWriter(OS{}, dir, Header{Proxy: "edge-1"})
	p := lb.Probe{Address: netip.MustParseAddr("192.0.2.1")}
	if err := errors.Join(written.createMarker(), written.overwriteMarker([]byte(`{"hubUID":"x"}`)), written.SaveHealth(lb.HealthWithUnhealthy([]lb.Probe{p}))); err != nil {
		f.Fatal(err)
	}
	for _, path := range []string{MarkerPath(dir, "edge-1"), HealthPath(dir, "edge-1")} {
		text, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
	}
	for _, text := range []string{``, ` `, `null`, `[]`, `{}`, `[{}]`, `[{},{}]`, `[null]`, `[{"Address":"fe80::1%x"}]`, `{"stale":true`, `{"Stale":1}`} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		dir := t.TempDir()
		file := NewWriter(OS{}, dir, Header{Proxy: "edge-1"})
		for _, path := range []string{MarkerPath(dir, "edge-1"), HealthPath(dir, "edge-1"), filepath.Join(dir, "edge-1.checkpoint")} {
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		mark, err := readMarker(OS{}, dir, "edge-1")
		if err != nil && mark != nil {
			t.Fatalf("got error %v together with result %+v", err, mark)
		}
		if mark != nil {
			if err := file.createMarker(); err != nil {
				t.Fatal(err)
			}
			file.identity = *mark
			if err := file.WriteMarker(); err == nil { // The write fails if the hub identity does not fit into the fixed-size file.
				again, err := readMarker(OS{}, dir, "edge-1")
				if err != nil || again == nil && *mark != (watch.HubIdentity{}) || again != nil && *again != *mark {
					t.Fatalf("read %+v, then %+v, %v", mark, again, err)
				}
			}
		}
		probes, err := ReadHealth(OS{}, dir, "edge-1")
		if err != nil && probes != nil {
			t.Fatalf("got error %v together with result %+v", err, probes)
		}
		if err != nil {
			return
		}
		known := lb.HealthWithUnhealthy(probes)
		if err := file.SaveHealth(known); err != nil {
			t.Fatal(err)
		}
		again, err := ReadHealth(OS{}, dir, "edge-1")
		slices.SortFunc(probes, compareProbes)
		if err != nil || !slices.Equal(slices.Compact(probes), again) {
			t.Fatalf("read %+v, then %+v, %v", probes, again, err)
		}
	})
}

func TestMarker(t *testing.T) {
	dir := t.TempDir()
	f := NewWriter(OS{}, dir, Header{Proxy: "edge-1"})
	f.SetIdentity(watch.HubIdentity{HubUID: "hub", Sequence: 5})
	changed := watch.HubIdentity{HubUID: "hub", Sequence: 5, Frozen: v1alpha1.ReasonHubRestored, Restored: true}
	holds := func(want watch.HubIdentity) {
		t.Helper()
		if g, err := Read(OS{}, dir, "edge-1"); err != nil || g.Hub != want {
			t.Errorf("identity = %+v, %v; want %+v", g.Hub, err, want)
		}
		if s, err := os.Stat(MarkerPath(dir, "edge-1")); err != nil || s.Size() != markerSize {
			t.Errorf("marker is missing or has the wrong size: %v, %v", s, err)
		}
	}
	write := func() {
		t.Helper()
		if err := f.Write(nil, watch.Versions{}, Buffered); err != nil {
			t.Fatal(err)
		}
	}
	mark := func() {
		t.Helper()
		if err := f.WriteMarker(); err != nil {
			t.Fatal(err)
		}
	}
	write()
	holds(f.identity)
	same := f.identity
	f.SetIdentity(changed)
	mark()
	holds(changed)
	f.SetIdentity(same)
	write()
	holds(same)
	f.SetIdentity(changed)
	mark()
	f = NewWriter(OS{}, dir, Header{Proxy: "edge-1"})
	f.SetIdentity(same)
	write()
	holds(same)
	if err := os.WriteFile(MarkerPath(dir, "edge-1"), []byte("torn"), 0o600); err != nil {
		t.Fatal(err)
	}
	if g, err := Read(OS{}, dir, "edge-1"); err == nil {
		t.Errorf("Read ignored a corrupted marker: %+v", g.Hub)
	}
	if err := f.Remove(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(MarkerPath(dir, "edge-1")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("marker after Remove: got %v, want ErrNotExist", err)
	}
	// Without a checkpoint, WriteMarker does nothing.
	f.SetIdentity(changed)
	mark()
	if _, err := readMarker(OS{}, dir, "edge-1"); err != nil {
		t.Error(err)
	}
}
