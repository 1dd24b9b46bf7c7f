package checkpoint

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

func TestParseToleratesTruncationButNotCorruption(t *testing.T) {
	dir := t.TempDir()
	f := NewWriter(OS{}, dir, Header{Proxy: "p", Pool: "edge"})
	defer f.Close()
	l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	change := func(r watch.Resource, o watch.Object) watch.Change {
		return watch.Change{Resource: r, Key: watch.KeyOf(o), Object: o}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(f.Write([]watch.Change{change(watch.LoadBalancers, l), change(watch.Addresses, a)}, watch.Versions{watch.LoadBalancers: "1"}, Synced))
	must(f.Write([]watch.Change{{Resource: watch.LoadBalancers, Key: watch.KeyOf(l), Object: nil}}, watch.Versions{watch.LoadBalancers: "2"}, Synced))
	whole, err := os.ReadFile(f.path)
	must(err)
	g, err := parse(whole)
	must(err)
	if len(g.Objects[watch.LoadBalancers]) != 0 || len(g.Objects[watch.Addresses]) != 1 || g.Versions[watch.LoadBalancers] != "2" {
		t.Errorf("read %+v", g)
	}
	// A file truncated at any offset must parse as the state after one of the two writes.
	for n := len(whole) - 1; n > 0; n-- {
		g, err := parse(whole[:n])
		if err != nil {
			continue
		}
		if lbs := len(g.Objects[watch.LoadBalancers]); (g.Versions[watch.LoadBalancers] == "1") != (lbs == 1) {
			t.Fatalf("truncated at %d: version %s is inconsistent with %d LoadBalancers", n, g.Versions[watch.LoadBalancers], lbs)
		}
	}
	damaged := bytes.Replace(whole, []byte(`"deleted"`), []byte(`"delated"`), 1)
	if _, err := parse(damaged); err == nil {
		t.Error("parse accepted a corrupted deletion record")
	}
}

func TestCheckpointIsCompacted(t *testing.T) {
	dir := t.TempDir()
	f := NewWriter(OS{}, dir, Header{Proxy: "p", Pool: "edge"})
	defer f.Close()
	l, _ := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	for i := range 5000 {
		l := l.DeepCopy()
		l.Labels = map[string]string{"i": fmt.Sprint(i)}
		if err := f.Write([]watch.Change{{Resource: watch.LoadBalancers, Key: watch.KeyOf(l), Object: l}}, watch.Versions{watch.LoadBalancers: fmt.Sprint(i + 1)}, Buffered); err != nil {
			t.Fatal(err)
		}
	}
	s, err := os.Stat(f.path)
	if err != nil {
		t.Fatal(err)
	}
	if s.Size() > compactAfter+4096 {
		t.Errorf("checkpoint with one object grew to %d bytes", s.Size())
	}
	g, err := Read(OS{}, dir, "p")
	if err != nil || g.Objects[watch.LoadBalancers][watch.KeyOf(l)].GetLabels()["i"] != "4999" {
		t.Errorf("read %+v, %v", g, err)
	}
}

func TestSaveHealthWritesOnlyChanges(t *testing.T) {
	dir := t.TempDir()
	var down []lb.Probe
	for i := range 20 {
		down = append(down, lb.Probe{Check: lb.Check{Port: 80}, Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})})
	}
	f := NewWriter(OS{}, dir, Header{Proxy: "p"})
	keep := func(want bool, when string) {
		t.Helper()
		if err := f.SaveHealth(lb.HealthWithUnhealthy(down)); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(HealthPath(dir, "p")); (err == nil) != want {
			t.Errorf("%s: file exists = %v, want the opposite", when, err == nil)
		}
	}
	keep(true, "at first")
	if err := os.Remove(HealthPath(dir, "p")); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		keep(false, "without a change")
	}
	if err := f.removeHealth(); err != nil {
		t.Fatal(err)
	}
	keep(true, "after removal")
	nowhere := NewWriter(OS{}, filepath.Join(dir, "nowhere"), Header{Proxy: "p"})
	if err := nowhere.SaveHealth(nil); err != nil {
		t.Errorf("SaveHealth with no failing probes and no directory: %v", err)
	}
	if err := nowhere.SaveHealth(lb.HealthWithUnhealthy(down)); err == nil {
		t.Error("SaveHealth succeeded without a directory")
	}
}
