//go:build e2e

package nftables_test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestUDPIdleTimeout(t *testing.T) {
	w := newTestEnv(t)
	w.serveUDP(8080, 11)
	for port, c := range map[int]struct{ set, want time.Duration }{53: {0, 2 * time.Minute}, 54: {time.Hour, time.Hour}, 55: {time.Hour, time.Hour}} {
		at := fmt.Sprint("198.18.0.1:", port)
		w.apply(newConfigBuilder().group("acme", "nodes", newTarget(11, false)).pool("acme", "dns", "nodes", 8080).
			frontend("acme", "dns", lb.UDP, at, "dns", func(f *lb.Frontend) { f.IdleTimeout = c.set }).build())
		conn := w.dialUDP(at)
		w.eventually("the target replies", func() bool { return queryUDP(conn) == "10.2.0.11" })
		entry := w.run(w.host, "conntrack", "-L", "-p", "udp", "--dport", strconv.Itoa(port))
		seconds := regexp.MustCompile(`udp +17 (\d+)`).FindStringSubmatch(entry)
		if seconds == nil {
			t.Fatalf("no conntrack entry: %s", entry)
		}
		if left, _ := time.ParseDuration(seconds[1] + "s"); left > c.want || left < c.want/2 {
			t.Errorf("the flow expires in %s, want %s", left, c.want)
		}
		w.restart()
	}
}
