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
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Whatever stands beside the last-good file: it is read or refused, and what is read is written and read again the same.
func FuzzBesideTheLastGoodFile(f *testing.F) {
	dir := f.TempDir()
	written := NewWriter(OS{}, dir, Header{Proxy: "edge-1"})
	p := lb.Probe{Address: netip.MustParseAddr("192.0.2.1")}
	if err := errors.Join(written.makeMark(), written.overwriteMark([]byte(`{"hubUID":"x"}`)), written.SaveHealth(lb.HealthWithUnhealthy([]lb.Probe{p}))); err != nil {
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
		for _, path := range []string{MarkerPath(dir, "edge-1"), HealthPath(dir, "edge-1"), filepath.Join(dir, "edge-1.last-good")} {
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		mark, err := readMark(OS{}, dir, "edge-1")
		if err != nil && mark != nil {
			t.Fatalf("%v, and %+v", err, mark)
		}
		if mark != nil {
			if err := file.makeMark(); err != nil {
				t.Fatal(err)
			}
			file.memory = *mark
			if err := file.WriteMarker(); err == nil { // else it is larger than a mark is
				again, err := readMark(OS{}, dir, "edge-1")
				if err != nil || again == nil && *mark != (watch.HubIdentity{}) || again != nil && *again != *mark {
					t.Fatalf("read %+v, then %+v, %v", mark, again, err)
				}
			}
		}
		found, err := ReadHealth(OS{}, dir, "edge-1")
		if err != nil && found != nil {
			t.Fatalf("%v, and %+v", err, found)
		}
		if err != nil {
			return
		}
		known := lb.HealthWithUnhealthy(found)
		if err := file.SaveHealth(known); err != nil {
			t.Fatal(err)
		}
		again, err := ReadHealth(OS{}, dir, "edge-1")
		slices.SortFunc(found, compareProbes)
		if err != nil || !slices.Equal(slices.Compact(found), again) {
			t.Fatalf("read %+v, then %+v, %v", found, again, err)
		}
	})
}

// A mark is written in place, counts while it isn't blank, and goes with the file.
func TestAMark(t *testing.T) {
	dir := t.TempDir()
	f := NewWriter(OS{}, dir, Header{Proxy: "edge-1"})
	f.SetIdentity(watch.HubIdentity{HubUID: "hub", Seq: 5})
	changed := watch.HubIdentity{HubUID: "hub", Seq: 5, Frozen: v1alpha1.ReasonHubRestored, Restored: true}
	holds := func(want watch.HubIdentity) {
		t.Helper()
		if g, err := Read(OS{}, dir, "edge-1"); err != nil || g.Hub != want {
			t.Errorf("it holds %+v, %v; want %+v", g.Hub, err, want)
		}
		if s, err := os.Stat(MarkerPath(dir, "edge-1")); err != nil || s.Size() != markSize {
			t.Errorf("the mark: %v, %v", s, err)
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
	holds(f.memory)
	same := f.memory
	f.SetIdentity(changed)
	mark()
	holds(changed)
	f.SetIdentity(same)
	write()
	holds(same)
	// The next process's first write lets the file count, too.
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
		t.Errorf("a damaged mark is passed over: %+v", g.Hub)
	}
	if err := f.Remove(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(MarkerPath(dir, "edge-1")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the mark of a file that is gone: %v", err)
	}
	// Without a file there is nothing that it could be instead of.
	f.SetIdentity(changed)
	mark()
	if _, err := readMark(OS{}, dir, "edge-1"); err != nil {
		t.Error(err)
	}
}
