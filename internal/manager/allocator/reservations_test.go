package allocator

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"k8s.io/apimachinery/pkg/util/sets"
)

// reservingPool is an Allocator that makes reservations in one pool.
type reservingPool struct {
	*Allocator
	t *testing.T
}

func newReservingPool(t *testing.T, ranges ...string) reservingPool {
	t.Helper()
	k := newAllocator(t, newStore(1, 0), ignore, ranges...)
	k.Reservation = DefaultReservation
	return reservingPool{Allocator: k, t: t}
}

// serviceRequest returns the request of a Service that is newer than all reservations.
func serviceRequest(tenant, name string) ipam.Request {
	n := newRequest(0)
	n.Ref = ipam.Ref{Namespace: tenant, Name: name}
	n.Owner.Namespace, n.Owner.Tenant = tenant, tenant
	n.Created = time.Now().Add(time.Hour)
	n.Settings.ServiceNamespace = "shop"
	return n
}

func (p reservingPool) create(n ipam.Request) string {
	p.t.Helper()
	result, err := p.Allocate(p.t.Context(), n)
	if err != nil {
		p.t.Fatal(err)
	}
	return strings.Join(result.Addresses(), " ")
}

func (p reservingPool) expect(n ipam.Request, want string) {
	p.t.Helper()
	if got := p.create(n); got != want {
		p.t.Fatalf("%s got the addresses %q, want %q", n.Ref, got, want)
	}
}

func (p reservingPool) release(n ipam.Request) {
	p.t.Helper()
	if err := p.ReleaseProxied(p.t.Context(), n.Ref); err != nil {
		p.t.Fatal(err)
	}
}

// remove releases the addresses of the requests, and completes all releases.
func (p reservingPool) remove(requests ...ipam.Request) {
	p.t.Helper()
	for _, n := range requests {
		p.release(n)
	}
	for _, a := range p.Releasing("edge") {
		if err := p.Free(p.t.Context(), a.Object); err != nil {
			p.t.Fatal(err)
		}
	}
}

func TestReservationsOfBothFamiliesSurviveRestart(t *testing.T) {
	ranges := []string{"192.0.2.1-192.0.2.9", "fd00::1-fd00::9"}
	p := newReservingPool(t, ranges...)
	web, other := serviceRequest("a", "web"), serviceRequest("a", "other")
	web.Families = []ipam.Family{ipam.IPv4, ipam.IPv6}
	other.Families = web.Families
	p.create(web)
	p.release(web)
	p.expect(web, "192.0.2.1 fd00::1")
	p.remove(web)

	next := newReservingPool(t, ranges...)
	next.LoadReservations("public", p.ReservationsOf("public"))
	next.expect(other, "192.0.2.2 fd00::2")
	next.expect(web, "192.0.2.1 fd00::1")
	if got := next.ReservationsOf("public"); len(got) > 0 {
		t.Errorf("got the reservations %+v, want none", got)
	}
}

func TestReservationExpires(t *testing.T) {
	p, web := newReservingPool(t, "192.0.2.1-192.0.2.9"), serviceRequest("a", "web")
	p.create(web)
	p.remove(web)
	p.expect(serviceRequest("b", "early"), "192.0.2.2")

	p.ExpireReservations("public", time.Now().Add(DefaultReservation))
	p.expect(serviceRequest("b", "late"), "192.0.2.1")
}

func TestSharedAddressIsReservedForEachHolder(t *testing.T) {
	p := newReservingPool(t, "192.0.2.1-192.0.2.9")
	tcp, udp := serviceRequest("a", "tcp"), serviceRequest("a", "udp")
	tcp.Settings.SharingKey, udp.Settings.SharingKey = "dns", "dns"
	udp.Ports = []ipam.Port{{Protocol: "UDP", Number: 80}}
	p.create(tcp)
	p.create(udp)
	p.release(tcp)
	p.release(udp)

	p.expect(tcp, "")
	p.remove()
	p.expect(tcp, "192.0.2.1")
	p.expect(udp, "192.0.2.1")
}

func TestReservationsYieldOldestFirst(t *testing.T) {
	p := newReservingPool(t, "192.0.2.1-192.0.2.2")
	first, second := serviceRequest("a", "web"), serviceRequest("b", "web")
	p.create(first)
	p.create(second)
	p.remove(second, first)

	p.expect(serviceRequest("c", "web"), "192.0.2.2")
	p.expect(first, "192.0.2.1")
	p.expect(second, "")
}

func TestRequestForReservedAddress(t *testing.T) {
	const address, spacious, exhausted = "192.0.2.1", "192.0.2.1-192.0.2.2", "192.0.2.1/32"
	for name, c := range map[string]struct {
		pool, tenant, namespace string
		older                   bool
		want                    string
	}{
		"renamed":                   {pool: spacious, tenant: "a", namespace: "shop", older: true, want: address},
		"moved to a namespace":      {pool: spacious, tenant: "a", namespace: "other", want: address},
		"waiting in a namespace":    {pool: exhausted, tenant: "a", namespace: "other", older: true},
		"other tenant":              {pool: spacious, tenant: "b", namespace: "shop"},
		"other tenant, none free":   {pool: exhausted, tenant: "b", namespace: "shop", want: address},
		"waiting in another tenant": {pool: exhausted, tenant: "b", namespace: "shop", older: true},
	} {
		t.Run(name, func(t *testing.T) {
			p, web := newReservingPool(t, c.pool), serviceRequest("a", "web")
			p.create(web)
			p.remove(web)

			n := serviceRequest(c.tenant, "next")
			n.Settings.ServiceNamespace = c.namespace
			n.Addresses = []netip.Addr{netip.MustParseAddr(address)}
			n.Excluded = sets.New(netip.MustParseAddr("192.0.2.2")) // This must not make the pool look exhausted.
			if c.older {
				n.Created = time.Unix(1, 0)
			}
			p.expect(n, c.want)
		})
	}
}

func TestChurnSparesReservationsOfOtherTenants(t *testing.T) {
	for name, c := range map[string]struct {
		pool  string
		quota int
	}{
		"large pool": {pool: "10.0.0.1-10.0.255.1", quota: ipam.Unlimited},
		"small pool": {pool: "10.0.0.1-10.0.0.5", quota: ipam.Unlimited},
		"quota":      {pool: "10.0.0.1-10.0.0.3", quota: 1},
	} {
		t.Run(name, func(t *testing.T) {
			p := newReservingPool(t, c.pool)
			web, api := serviceRequest("a", "web"), serviceRequest("a", "api")
			p.create(web)
			p.create(api)
			p.remove(web, api)

			for i := range v1alpha1.MaxReservedAddresses + 10 {
				n := serviceRequest("hostile", fmt.Sprint("churn-", i))
				n.Owner.Quota.Addresses = c.quota
				if p.create(n) == "" {
					t.Fatalf("%s got no address", n.Ref)
				}
				p.remove(n)
			}

			if got := len(p.ReservationsOf("public")); got > v1alpha1.MaxReservedAddresses {
				t.Errorf("got %d reservations", got)
			}
			p.expect(api, "10.0.0.2")
			p.expect(web, "10.0.0.1")
		})
	}
}

func TestReservationsByKindOfPool(t *testing.T) {
	for name, c := range map[string]struct {
		pool ipam.Pool
		want string
	}{
		"ports":    {pool: ipam.Pool{ByPort: true}, want: "192.0.2.1"},
		"DHCP":     {pool: ipam.Pool{Leased: true}, want: "192.0.2.1"},
		"external": {pool: ipam.Pool{ExternalLoadBalancer: true}, want: "192.0.2.2"},
	} {
		t.Run(name, func(t *testing.T) {
			p, web := newReservingPool(t), serviceRequest("a", "web")
			c.pool.Name, c.pool.MaxPerTenant = "public", ipam.Unlimited
			c.pool.Ranges = []ipam.Range{{First: netip.MustParseAddr("192.0.2.1"), Last: netip.MustParseAddr("192.0.2.9")}}
			p.SetPools([]ipam.Pool{c.pool})
			p.create(web)
			p.remove(web)
			p.create(serviceRequest("b", "web"))
			p.expect(web, c.want)

			p.remove(web)
			p.SetPools(nil)
			if got := p.ReservationsOf("public"); len(got) > 0 {
				t.Errorf("the deleted pool has the reservations %+v", got)
			}
		})
	}
}

func TestReservationDoesNotOverridePoolsOrQuota(t *testing.T) {
	p, web := newReservingPool(t, "192.0.2.1/32"), serviceRequest("a", "web")
	p.create(web)
	p.remove(web)

	moved, limited := web, web
	moved.Pools = []string{"internal"}
	limited.Owner.Quota.Addresses = 0
	p.expect(moved, "")
	p.expect(limited, "")
}

func TestReservationOfTheHubNeverYieldsToTenant(t *testing.T) {
	address := netip.MustParseAddr("192.0.2.1")
	for name, c := range map[string]struct{ requested, published []netip.Addr }{
		"requested":   {requested: []netip.Addr{address}},
		"published":   {published: []netip.Addr{address}},
		"any address": {},
	} {
		t.Run(name, func(t *testing.T) {
			p := newReservingPool(t, "192.0.2.1/32")
			system, tenant := serviceRequest("system", "ingress"), serviceRequest("a", "web")
			system.Owner = ipam.Owner{Namespace: system.Namespace, System: true, Quota: ipam.NoQuota}
			tenant.Addresses, tenant.Published = c.requested, c.published
			until := time.Now().Add(time.Hour)

			for range 2 {
				p.expect(system, address.String())
				p.release(system)
				p.Reserve("public", ipam.Reservation{Key: ipam.Key{Address: address}, Holder: system.Ref, Until: until, HubOnly: true})
				p.remove()
				p.expect(tenant, "")
			}

			p.ExpireReservations("public", until)
			if got := p.HeldBy(tenant.Ref); len(got) != 1 {
				t.Errorf("the tenant holds %+v after the reservation, want one address", got)
			}
		})
	}
}

func TestChurnSparesReservationsOfOtherNamespaces(t *testing.T) {
	for name, c := range map[string]struct {
		pool  string
		quota int
	}{
		"large pool": {pool: "10.0.0.1-10.0.255.1", quota: ipam.Unlimited},
		"small pool": {pool: "10.0.0.1-10.0.0.3", quota: ipam.Unlimited},
		"quota":      {pool: "10.0.0.1-10.0.0.9", quota: 3},
		"both":       {pool: "10.0.0.1-10.0.0.3", quota: 3},
	} {
		t.Run(name, func(t *testing.T) {
			p, web := newReservingPool(t, c.pool), serviceRequest("a", "web")
			p.create(web)
			p.remove(web)

			for i := range v1alpha1.MaxReservedAddresses + 10 {
				n := serviceRequest("a", fmt.Sprint("churn-", i))
				n.Settings.ServiceNamespace = "hostile"
				n.Owner.Quota.Addresses = c.quota
				if got := p.create(n); got == "" || got == "10.0.0.1" {
					t.Fatalf("%s got the address %q", n.Ref, got)
				}
				p.remove(n)
			}
			p.expect(web, "10.0.0.1")
		})
	}
}

func TestTenantCannotReserveWholePoolWithSmallQuota(t *testing.T) {
	for name, c := range map[string]struct{ quota, maxPerTenant int }{
		"quota":        {quota: 1, maxPerTenant: ipam.Unlimited},
		"maxPerTenant": {quota: 1000, maxPerTenant: 1},
	} {
		t.Run(name, func(t *testing.T) {
			requestFor := func(tenant string, i byte) ipam.Request {
				n := serviceRequest(tenant, fmt.Sprint("web-", i))
				n.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, i})}
				n.Owner.Quota.Addresses = c.quota
				return n
			}
			p := newReservingPool(t)
			ranges := []ipam.Range{{First: netip.MustParseAddr("192.0.2.1"), Last: netip.MustParseAddr("192.0.2.9")}}
			p.SetPools([]ipam.Pool{{Name: "public", Ranges: ranges, Requestable: true, MaxPerTenant: c.maxPerTenant}})

			for i := range byte(9) {
				n := requestFor("hostile", i+1)
				p.expect(n, n.Addresses[0].String())
				p.remove(n)
			}

			p.expect(requestFor("a", 7), "192.0.2.7")
			p.expect(requestFor("b", 9), "")
		})
	}
}

func TestNewLeaderRecoversUnsavedReservations(t *testing.T) {
	p := newReservingPool(t, "192.0.2.1-192.0.2.9")
	web, moved := serviceRequest("a", "web"), serviceRequest("a", "moved")
	p.create(web)
	p.release(web)
	p.create(moved)
	p.release(moved)
	if err := p.RemoveHolder(t.Context(), p.create(moved), moved.Ref); err != nil {
		t.Fatal(err)
	}

	next := newReservingPool(t, "192.0.2.1-192.0.2.9")
	next.Client, next.Reader = p.Client, p.Reader
	for _, a := range p.Releasing("edge") {
		next.Observe(a.Object)
	}
	next.LoadReservations("public", nil)
	next.remove()

	next.expect(serviceRequest("b", "other"), "192.0.2.2")
	next.expect(web, "192.0.2.1")
}

// portPools returns a pool of each kind in which tenants share one address by port.
func portPools() map[string]ipam.Pool {
	at := netip.MustParseAddr("192.0.2.1")
	shared := ipam.Pool{Name: "public", ByPort: true, MaxPerTenant: 2, Ranges: []ipam.Range{{First: at, Last: at}}}
	external, hosts := shared, shared
	external.ExternalLoadBalancer = true
	hosts.Ranges, hosts.Hosts, hosts.HostPorts = nil, "edge", ipam.PortRange{First: 1, Last: 65535}
	return map[string]ipam.Pool{"shared": shared, "external": external, "hosts": hosts}
}

func portRequest(tenant string, number int32) ipam.Request {
	n := serviceRequest(tenant, fmt.Sprint("port-", number))
	n.Ports = []ipam.Port{{Protocol: "TCP", Number: number}}
	return n
}

func (p reservingPool) expectPort(n ipam.Request, want bool) {
	p.t.Helper()
	p.create(n)
	if got := len(p.allocations.HeldBy(n.Ref)) > 0; got != want {
		p.t.Fatalf("%s has its port: %t, want %t", n.Ref, got, want)
	}
}

func TestWaitingTenantCannotTakePortOfRecreatedService(t *testing.T) {
	for name, pool := range portPools() {
		t.Run(name, func(t *testing.T) {
			p, owner, rival := newReservingPool(t), portRequest("a", 5432), portRequest("b", 5432)
			p.SetPools([]ipam.Pool{pool})
			p.expectPort(owner, true)
			p.expectPort(rival, false)

			p.remove(owner)
			p.expectPort(rival, false)

			next := newReservingPool(t)
			next.SetPools([]ipam.Pool{pool})
			next.LoadReservations(pool.Name, p.ReservationsOf(pool.Name))
			next.expectPort(rival, false)
			next.expectPort(owner, true)

			next.remove(owner)
			next.ExpireReservations(pool.Name, time.Now().Add(time.Hour))
			next.expectPort(rival, true)
		})
	}
}

func TestTenantCannotReserveMorePortsThanItCanHold(t *testing.T) {
	for name, pool := range portPools() {
		t.Run(name, func(t *testing.T) {
			p := newReservingPool(t)
			p.SetPools([]ipam.Pool{pool})
			for number := range int32(10) {
				p.expectPort(portRequest("a", 1000+number), true)
				p.remove(portRequest("a", 1000+number))
			}

			p.expectPort(portRequest("b", 1006), true)
			p.expectPort(portRequest("b", 1009), false)
		})
	}
}
