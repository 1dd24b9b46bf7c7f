//go:build e2e

package nftables_test

import (
	"io"
	"net"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestTenantCannotFillConntrack(t *testing.T) {
	const capacity, other = 200, "198.18.0.2:80"
	w := newTestEnv(t)
	w.dp.Close(w.ctx)
	w.options.ConntrackMax = capacity
	w.start()
	w.serve(8080, 11, 12)
	w.serveUDP(8080, 11)
	w.apply(newConfigBuilder().
		group("acme", "nodes", newTarget(11, false)).pool("acme", "web", "nodes", 8080).
		group("globex", "nodes", newTarget(12, false)).pool("globex", "web", "nodes", 8080).
		frontend("acme", "web", lb.TCP, vip, "web").frontend("acme", "web", lb.UDP, vip, "web").
		frontend("globex", "web", lb.TCP, other, "web").build())

	for range 2 * capacity { // Closed connections do not count toward the limit.
		s := w.mustDial("", vip)
		s.Conn.(*net.TCPConn).CloseWrite()
		io.Copy(io.Discard, s)
		s.Close()
	}
	w.eventually("entries of closed connections are deleted", func() bool { return w.entries() < capacity })

	open := w.mustDial("", vip)
	for range capacity * 4 / 5 {
		w.dialUDP(vip).Write([]byte("?"))
	}
	connects := func() bool {
		s, err := w.dial(w.client, "", vip)
		if err == nil {
			s.Close()
		}
		return err == nil
	}
	w.eventually("new connections are refused", func() bool { return !connects() })
	if got := queryUDP(w.dialUDP(vip)); got != "" {
		t.Errorf("a new flow reached %s although the tenant is at its limit", got)
	}
	w.eventually("refusals are counted", func() bool { return w.dp.Usage()["acme"].Rejected > 0 })
	if w.counted().Rejections == 0 {
		t.Error("the traffic counters have no rejections")
	}
	if err := open.echo(); err != nil {
		t.Errorf("an open connection broke: %v", err)
	}
	w.mustDial("", other)
	w.run(w.host, "conntrack", "-D", "-p", "udp")
	w.eventually("the tenant is served again", connects)
}
