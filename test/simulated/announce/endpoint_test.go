//go:build long

package announce_test

import (
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/lan"
)

// TestEndpointCommandsKeepClusterReachable uses "fairlead endpoint" in ways that could cut a cluster off.
func TestEndpointCommandsKeepClusterReachable(t *testing.T) {
	e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 3})
	apiServers, err := e.StartAPIServers(e.ctx)
	e.must(err)
	servers := apiServers.Addresses()
	run := func(e env, want string, args ...string) {
		e.t.Helper()
		if out, _ := e.fairlead(append([]string{"endpoint"}, args...)...); !strings.Contains(out, want) {
			e.t.Fatalf("got %s, want %q", out, want)
		}
	}
	explain := func(name string) []string { return []string{"explain", "loadbalancer", name, "-n", "fairlead-system"} }

	// Each proxy gets its turn, so the holder's host is once the address's owner, and twice a peer.
	for _, holder := range e.Proxies {
		e.step("the old holder runs on "+holder.Name(), func(e env) {
			virtualIP := netip.MustParseAddr("10.1.3.1")
			hold := "ip address add " + virtualIP.String() + "/32 dev lan0"
			release := "ip address flush to " + virtualIP.String()
			isHolder := func(p *lan.Proxy) bool { return p == holder }

			e.shell(holder.Host, hold)
			e.must(e.WaitForProxy(e.ctx, holder, func(p *v1alpha1.Proxy) bool {
				return p.Status.Announcement != nil && len(p.Status.Announcement.ExtraAddresses) > 0
			}))
			run(e, "is prepared", "create", "moved", servers[0], "--class=layer2", "--virtual-ip="+virtualIP.String())
			time.Sleep(5 * time.Second) // Leave time for an unwanted takeover.
			_, err := e.Owner(e.ctx, virtualIP, isHolder)
			e.must(err)
			e.waitForOutput("✗ traffic     DuplicateAddress", explain("moved")...)

			e.shell(holder.Host, release)
			e.waitForOutput("Served.", explain("moved")...)
			run(e, "use --force", "delete", "moved")

			e.shell(holder.Host, hold)
			e.waitForOutput("✗ traffic     DuplicateAddress", explain("moved")...)
			run(e, "Deleted", "delete", "moved")
			e.shell(holder.Host, release)
		})
	}

	e.step("all servers are removed at once", func(e env) {
		run(e, "kubeadm init", append([]string{"create", "new", "--class=layer2"}, servers...)...)
		e.waitForOutput("3 of 3 targets", explain("new")...)

		var removed atomic.Int32
		var running sync.WaitGroup
		for _, server := range servers {
			running.Go(func() {
				out, err := e.fairlead("endpoint", "remove-server", "new", server)
				e.t.Log(out)
				if err == nil {
					removed.Add(1)
				}
			})
		}
		running.Wait()
		if got := removed.Load(); got != 2 {
			e.t.Errorf("%d servers were removed, want all but one", got)
		}
	})
}
