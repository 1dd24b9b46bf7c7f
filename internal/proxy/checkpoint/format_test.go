package checkpoint

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// sampleCheckpoint returns the contents of a checkpoint file with two committed batches of records.
func sampleCheckpoint(t testing.TB) []byte {
	dir := t.TempDir()
	f := NewWriter(OS{}, dir, Header{Proxy: "edge-1", Pool: "edge", HubUID: "h", ProxyUID: "p", InstanceID: "b"})
	defer f.Close()
	l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	for n, batch := range [][]watch.Change{
		{{Resource: watch.LoadBalancers, Key: watch.KeyOf(l), Object: l}, {Resource: watch.Addresses, Key: watch.KeyOf(a), Object: a}, {Resource: watch.Classes, Key: watch.KeyOf(proxytest.Class()), Object: proxytest.Class()}},
		{{Resource: watch.LoadBalancers, Key: watch.KeyOf(l), Object: nil}},
	} {
		if err := f.Write(batch, watch.Versions{watch.LoadBalancers: string(rune('1' + n))}, Buffered); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(filepath.Join(dir, "edge-1.checkpoint"))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// FuzzCheckpoint checks that any accepted input round-trips, and that a partial last line is
// ignored.
func FuzzCheckpoint(f *testing.F) {
	text := sampleCheckpoint(f)
	f.Add(text, uint16(0))
	f.Add(text, uint16(7))
	f.Add([]byte(`{"kind":"tenants","data":null}`), uint16(1))
	f.Add([]byte(`{"kind":"tenants","data":{"metadata":{"name":"\ud800"}},"deleted":{"Name":"x"}}`+"\n{}"), uint16(0))
	valid := text
	f.Fuzz(func(t *testing.T, text []byte, torn uint16) {
		for _, input := range [][]byte{text, appendBatch(valid, string(text), "{}")} {
			if g, err := parse(input); err == nil {
				expectRoundTrip(t, g)
			}
		}
		whole := text[:len(text)-min(int(torn), len(text))]
		left, err := parse(whole)
		if err != nil {
			return
		}
		upTo, err := parse(whole[:bytes.LastIndexByte(whole, '\n')+1])
		if err != nil || !reflect.DeepEqual(left, upTo) {
			t.Fatalf("with a partial last line got %+v, without it %+v, %v", left, upTo, err)
		}
	})
}

func expectRoundTrip(t *testing.T, g *Checkpoint) {
	var text bytes.Buffer // Real files would slow down fuzzing.
	for c := range g.Objects.All {
		if watch.KeyOf(c.Object) != c.Key {
			t.Fatalf("%s %v is stored as %v", c.Resource, watch.KeyOf(c.Object), c.Key)
		}
	}
	if _, err := encode(&text, g); err != nil {
		t.Fatalf("encoding a parsed checkpoint: %v", err)
	}
	again, err := parse(text.Bytes())
	if err != nil || !reflect.DeepEqual(g, again) {
		t.Fatalf("read %+v\nthen %+v, %v", g, again, err)
	}
}

// appendBatch appends arbitrary records and a commit with a valid checksum.
func appendBatch(text []byte, records, commit string) []byte {
	sum := crc32.ChecksumIEEE([]byte(records + "\n" + commit))
	return fmt.Appendf(slices.Clone(text), "%s\n"+`{"kind":"commit","data":%s,"crc32":%d}`+"\n", records, commit, sum)
}

func TestReaderSkipsUnknownKinds(t *testing.T) {
	g, err := parse(appendBatch(sampleCheckpoint(t),
		`{"kind":"widgets","data":[1]}`+"\n"+`{"kind":"tenants","data":{"metadata":{"name":"shop"}}}`,
		`{"versions":{"widgets":"8","tenants":"9"},"hub":{"hubUID":"h"}}`))
	if err != nil || len(g.Objects[watch.Tenants]) != 1 || len(g.Objects[watch.Addresses]) != 1 || g.Versions[watch.Tenants] != "9" || g.Hub.HubUID != "h" {
		t.Errorf("got %+v, %v", g, err)
	}
}
