package explain

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"k8s.io/apimachinery/pkg/types"
)

func TestConnectSetsServed(t *testing.T) {
	const unreachable = "The load balancer is configured, but not reachable from this host.\n"
	for name, c := range map[string]struct {
		server func(net.Listener)
		want   []string
	}{
		"open":    {func(net.Listener) {}, []string{" from 127.0.0.1\nServed.\n"}},
		"refused": {func(l net.Listener) { l.Close() }, []string{"from 127.0.0.1: connect: connection refused", "ip route add 127.0.0.1 via", unreachable}},
		"closed at once": {func(l net.Listener) {
			go func() {
				if conn, err := l.Accept(); err == nil {
					conn.Close()
				}
			}()
		}, []string{"closed without data", "ready Pods", unreachable}},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			o, key := clitest.BaseObjects(t), types.NamespacedName{Namespace: "default", Name: "web"}
			e, l := Service(o, "prod-eu", key), findLoadBalancerFor(o, "prod-eu", key)
			l.Status.Addresses[0].Value, l.Spec.Ports[0].Port = "127.0.0.1", int32(listener.Addr().(*net.TCPAddr).Port)
			c.server(listener)
			e.Connect(t.Context(), o, "prod-eu", key)
			var out strings.Builder
			if err := e.WriteText(&out); err != nil {
				t.Fatal(err)
			}
			for _, want := range c.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("missing %q in:\n%s", want, &out)
				}
			}
			if e.Served != (name == "open") || e.Served != (e.Connections[0].Error == "") {
				t.Errorf("served = %v with connections %+v", e.Served, e.Connections)
			}
		})
	}
}

func TestRoutedAddressWarnsOnlyOnTheSubnetOfAProxy(t *testing.T) {
	o := clitest.BaseObjects(t)
	l := findLoadBalancerFor(o, "prod-eu", types.NamespacedName{Namespace: "default", Name: "web"})
	l.Status.Addresses[0].Value = "10.77.1.1"
	_, class := o.ClassOf(l)
	class.Spec.Proxy.Announce = v1alpha1.AnnounceBGP
	o.Proxy("edge-1").Spec.Addresses = []string{"10.77.0.3"}

	for subnet, want := range map[string]bool{"10.77.0.2/24": true, "10.78.0.2/24": false, "10.77.0.2/16": false} {
		if got := repliesBypassRouter(o, l, []netip.Prefix{netip.MustParsePrefix(subnet)}); got != want {
			t.Errorf("client %s: got %t, want %t", subnet, got, want)
		}
	}
}
