//go:build e2e

package nftables_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestPortsShareSourceRanges(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	for _, size := range []struct{ ports, ranges int }{{2, 2}, {1000, 2000}, {1, 2}} {
		sources := []netip.Prefix{netip.MustParsePrefix("10.1.0.2/32")}
		for i := range size.ranges - 1 {
			sources = append(sources, netip.MustParsePrefix(fmt.Sprintf("11.%d.%d.0/25", i/256, i%256)))
		}
		b := newConfigBuilder().group("acme", "nodes", newTarget(11, false)).pool("acme", "web", "nodes", 8080)
		for i := range size.ports {
			b.frontend("acme", "web", lb.TCP, fmt.Sprint("198.18.0.1:", 1+2*i), "web", func(f *lb.Frontend) { f.Sources = sources })
		}
		if o := w.apply(b.build()); len(o.Rejected) > 0 || o.Result != dataplane.Hot {
			t.Fatalf("%+v: %+v", size, o)
		}
		if n := strings.Count(w.run(w.host, "nft", "list", "table", "inet", "fairlead"), ".0/25"); n != size.ranges-1 {
			t.Fatalf("%+v: the table has %d /25 ranges, want %d", size, n, size.ranges-1)
		}
		w.mustDial("10.1.0.2", fmt.Sprint("198.18.0.1:", 2*size.ports-1)).Close()
		w.restart()
	}
}
