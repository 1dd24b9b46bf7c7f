//go:build long

package isolation

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestNoisyTenant floods one tenant with more connections than the proxy's host can carry. Another
// tenant is unaffected while the first has a limit, and fails once the limit is removed.
func TestNoisyTenant(t *testing.T) {
	binary := kubetest.Build(t, "cmd/fairlead")
	for _, dataplane := range []string{"builtin", "nftables"} {
		t.Run(dataplane, func(t *testing.T) {
			t.Parallel()
			runNoisyTenant(t, binary, dataplane)
		})
	}
}

func runNoisyTenant(t *testing.T, binary, dataplane string) {
	const capacity, quota, requests = 2000, 100, 1000
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := fleet.Start(ctx, fleet.Options{Binary: binary, Dir: t.TempDir(), Dataplane: dataplane, Namespaces: true, Tenants: 2, Logf: t.Logf})
	defer f.Stop()
	must(err)
	noisy, quiet, proxy := f.Tenants[0], f.Tenants[1], f.Proxies[0]
	setQuota := func(value string) {
		patch := client.RawPatch(types.MergePatchType, []byte(`{"spec":{"quota":{"connections":`+value+`}}}`))
		must(f.Hub.API.Patch(ctx, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: noisy.Name()}}, patch))
	}
	setQuota(strconv.Itoa(quota))
	routes := map[*fleet.Tenant]traffic.Route{}
	request := func(tenant *fleet.Tenant) error {
		_, err := tenant.Request(ctx, routes[tenant], v1.ProtocolTCP, "web")
		return err
	}
	for _, tenant := range f.Tenants {
		must(f.ApplyExample(ctx, tenant.Cluster, "web.yaml"))
		s, err := f.WaitForService(ctx, tenant, "web")
		must(err)
		routes[tenant] = proxy.Route(netip.MustParseAddr(s.Status.LoadBalancer.Ingress[0].IP), fleet.WebPort)
		must(poll.Until(ctx, 20*time.Millisecond, "a response", func(context.Context) error { return request(tenant) }))
	}

	// nf_conntrack_max applies to the whole machine, so a rule in the proxy's network namespace gives
	// the host its small capacity.
	nft := exec.CommandContext(ctx, "nsenter", "-n", "-t", strconv.Itoa(proxy.Process.PID()), "nft", "-f", "-")
	nft.Stdin = strings.NewReader(fmt.Sprintf(`table ip capacity {
	chain postrouting {
		type filter hook postrouting priority 0
		oifname "back" tcp dport 30000-32767 ct state new ct count over %d drop
	}
}
`, capacity))
	if out, err := nft.CombinedOutput(); err != nil {
		t.Fatalf("nft: %v: %s", err, out)
	}

	held := 0
	hold := func() bool {
		if holdConnection(t, routes[noisy]) != nil {
			return false
		}
		held++
		return true
	}
	for hold() {
		if held > quota {
			time.Sleep(20 * time.Millisecond) // The nftables data plane counts connections periodically.
		}
		if held >= capacity-requests {
			t.Fatalf("the noisy tenant has %d connections with a quota of %d", held, quota)
		}
	}
	if held < quota-1 { // The first request may still be closing.
		t.Fatalf("the noisy tenant got only %d connections with a quota of %d", held, quota)
	}
	for i := range requests {
		for range capacity / requests {
			hold()
		}
		if err := request(quiet); err != nil {
			t.Fatalf("request %d of the quiet tenant failed: %v", i+1, err)
		}
	}
	t.Logf("0 of %d requests failed while the noisy tenant was limited to %d connections", requests, held)
	must(poll.Until(ctx, 100*time.Millisecond, "the limit in the status", func(ctx context.Context) error {
		l, err := f.LoadBalancerFor(ctx, noisy, "web")
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionDegraded); c == nil || c.Reason != "ConnectionLimitReached" {
			return fmt.Errorf("got Degraded condition %v", c)
		}
		return nil
	}))

	setQuota("null")
	must(poll.Until(ctx, 50*time.Millisecond, "the quiet tenant to fail without the limit", func(context.Context) error {
		for held < 2*capacity {
			if !hold() {
				break
			}
		}
		if held < capacity-requests || request(quiet) == nil {
			return errors.New("the host still has capacity")
		}
		return nil
	}))
	t.Logf("control: a request failed once the noisy tenant had %d connections", held)
}

// holdConnection sends a request on a new connection, which then stays open until the test ends.
func holdConnection(t *testing.T, route traffic.Route) error {
	ctx, cancel := context.WithTimeout(t.Context(), traffic.Timeout)
	defer cancel()
	c, err := route.Dial(ctx, "tcp", route.Address.String())
	if err != nil {
		return err
	}
	c.SetDeadline(time.Now().Add(traffic.Timeout))
	if _, err = io.WriteString(c, "GET / HTTP/1.1\r\nHost: web\r\n\r\n"); err == nil {
		_, err = http.ReadResponse(bufio.NewReader(c), nil)
	}
	if err != nil {
		c.Close()
		return err
	}
	t.Cleanup(func() { c.Close() })
	return nil
}
