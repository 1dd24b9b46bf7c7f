package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
)

const nodePort = 30080

var (
	check          = lb.Check{Kind: lb.CheckHTTP, Port: 10256, Timeout: time.Second}
	serviceAddress = netip.MustParseAddr("192.0.2.1")
	ingressAddress = netip.MustParseAddr("192.0.2.2")
	shopNode       = netip.MustParseAddr("10.0.0.1")
	blogNode       = netip.MustParseAddr("10.0.1.1")
	shopPool       = dataplane.PoolRef{Tenant: "shop", Pool: "web"}
	shopService    = lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: "web"}
	blogRoute      = lb.ObjectRef{Kind: lb.KindRoute, Namespace: "blog", Name: "site"}
)

// env has the tenants shop and blog, which share ingressAddress. Only shop uses serviceAddress.
type env struct {
	*Monitor
	t       *testing.T
	tenants map[lb.TenantID]*lb.Snapshot

	mu          sync.Mutex
	refusedPort uint16
	faults      map[dataplane.PoolRef]dataplane.PathFault
	// The counters grow by these amounts with each read. clients connect to port 80 of clientsOf.
	clientsOf          netip.Addr
	clients, blogDials counts
	handshakes, dials  dataplane.Outcomes
	rejected           uint64
	// path is the result of path tests, and probed lists their ports.
	path   PathResult
	probed []netip.AddrPort
	// datagrams lists the ports of the calls to RequestDatagram.
	datagrams []netip.AddrPort
	// announces is true if the proxy announces all addresses.
	announces bool
}

func run(t *testing.T, test func(*env)) {
	synctest.Test(t, func(t *testing.T) {
		shop := tenantWithRoutes(shopNode)
		shop.Frontends = []*lb.Frontend{frontend("web", serviceAddress)}
		hub := &lb.Snapshot{HTTPFrontends: []*lb.Frontend{frontend("ingress", ingressAddress)}}

		e := &env{t: t, tenants: map[lb.TenantID]*lb.Snapshot{"shop": shop, "blog": tenantWithRoutes(blogNode), "hub": hub}}
		e.Monitor = New(Options{Probe: e.probe, Layer4: Evidence{Paths: e, Handshakes: e, Dials: e, Limits: e}, Logger: slog.New(slog.DiscardHandler)})
		e.clientsOf = serviceAddress
		e.SetPeers(e)
		go e.Run(t.Context(), func() {})
		synctest.Wait() // Run reads the options, which tests may change.
		e.setHealth(lb.Healthy, lb.Healthy)
		test(e)
	})
}

func frontend(name string, a netip.Addr) *lb.Frontend {
	id := lb.FrontendID{LoadBalancer: name, Address: a, Protocol: lb.TCP, Port: 80}
	return &lb.Frontend{ID: id, Pool: "web", Announce: lb.AnnounceLayer2}
}

func tenantWithRoutes(node netip.Addr) *lb.Snapshot {
	route := &lb.Route{Name: "site", Parent: "hub", LoadBalancer: "ingress", Backends: map[lb.PoolID]lb.Backend{"web": {}}}
	return &lb.Snapshot{
		Routes: []*lb.Route{route, route, route},
		Pools:  map[lb.PoolID]*lb.Pool{"web": {ID: "web", Group: "nodes", Port: nodePort, Check: check}},
		Groups: map[lb.GroupID]*lb.Group{"nodes": {Targets: []lb.Target{{Address: node}}}},
	}
}

func (e *env) change(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *env) probe(p lb.Probe) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if p.Check.Port == e.refusedPort {
		return syscall.ECONNREFUSED
	}
	return nil
}

func (e *env) PathFaults() (map[dataplane.PoolRef]dataplane.PathFault, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return maps.Clone(e.faults), nil
}

func (e *env) TestPath(_ context.Context, port netip.AddrPort, canTest func(netip.Prefix) bool) (PathResult, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.probed = append(e.probed, port)
	return e.path, canTest(netip.MustParsePrefix("192.0.2.200/24"))
}

func (e *env) RequestDatagram(port netip.AddrPort, _ func(netip.Addr) bool) {
	e.change(func() { e.datagrams = append(e.datagrams, port) })
}

func (e *env) Announces(netip.Addr) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.announces
}

func (e *env) Handshakes() (map[lb.Socket]dataplane.Outcomes, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.handshakes = grow(e.handshakes, e.clients)
	return map[lb.Socket]dataplane.Outcomes{{Address: e.clientsOf, Protocol: lb.TCP, Port: 80}: e.handshakes}, nil
}

func (e *env) Dials() (map[dataplane.PoolRef]dataplane.Outcomes, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.dials = grow(e.dials, e.blogDials)
	return map[dataplane.PoolRef]dataplane.Outcomes{{Tenant: "blog", Pool: "web"}: e.dials}, nil
}

func (e *env) Usage() map[lb.TenantID]dataplane.Usage {
	e.mu.Lock()
	defer e.mu.Unlock()
	return map[lb.TenantID]dataplane.Usage{"shop": {Rejected: e.rejected}}
}

func (e *env) diagnoseFor(d time.Duration) (problems Problems) {
	for range d / Interval {
		e.advance(Interval)
		problems = e.Diagnose(nil)
	}
	return problems
}

func (e *env) setHealth(shop, blog lb.HealthStatus, rejected ...lb.Problem) {
	health := lb.Health{check: {shopNode: shop, blogNode: blog}}
	e.Update(&lb.Config{Tenants: maps.Clone(e.tenants), Health: health}, rejected)
	e.Assess()
}

func (e *env) advance(d time.Duration) {
	const tick = 100 * time.Millisecond
	for range d / tick {
		time.Sleep(tick)
		synctest.Wait()
		e.Assess()
		synctest.Wait()
	}
}

func (e *env) expect(a netip.Addr, want verdict.Impairment, cause string) {
	e.t.Helper()
	if got := e.findings[a]; got.Impairment != want || !strings.Contains(got.Cause, cause) {
		e.t.Fatalf("%s has %+v, want %+v and the cause %q", a, got, want, cause)
	}
}

func TestHealthChecksImpairAddress(t *testing.T) {
	run(t, func(e *env) {
		e.expect(serviceAddress, verdict.Impairment{}, "")
		e.setHealth(lb.Unchecked, lb.Healthy)
		e.expect(serviceAddress, verdict.Impairment{Unchecked: 1, Margin: 1}, "")
		e.setHealth(lb.Unhealthy, lb.Healthy)
		e.expect(serviceAddress, verdict.Impairment{Faults: 1, Margin: 1}, "LoadBalancer shop/web")
		e.setHealth(lb.Healthy, lb.Unhealthy)
		e.advance(time.Second)
		e.expect(serviceAddress, verdict.Impairment{}, "")
	})
}

func TestCauseOfUnhealthyPoolFollowsChanges(t *testing.T) {
	run(t, func(e *env) {
		newNode := netip.MustParseAddr("10.0.0.2")
		newCheck := lb.Check{Kind: lb.CheckTCP, Port: 10250, Timeout: time.Second}
		failing := lb.HealthStatuses{shopNode: lb.Unhealthy, newNode: lb.Unhealthy}

		// Each step changes one thing.
		for _, step := range []struct {
			loadBalancer string
			node         netip.Addr
			check        lb.Check
			want         string
		}{
			{"web", shopNode, check, "LoadBalancer shop/web"},
			{"cart", shopNode, check, "LoadBalancer shop/cart"},
			{"cart", newNode, check, "for example 10.0.0.2"},
			{"cart", newNode, newCheck, "10250"},
		} {
			shop := tenantWithRoutes(step.node)
			shop.Frontends = []*lb.Frontend{frontend(step.loadBalancer, serviceAddress)}
			shop.Pools["web"].Check = step.check
			e.Update(&lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"shop": shop}, Health: lb.Health{step.check: failing}}, nil)
			e.Assess()
			e.expect(serviceAddress, verdict.Impairment{Faults: 1, Margin: 1}, step.want)
		}
	})
}

func TestEachTenantAddsOneFaultToSharedAddress(t *testing.T) {
	run(t, func(e *env) {
		e.setHealth(lb.Unhealthy, lb.Healthy)
		e.expect(ingressAddress, verdict.Impairment{Faults: 1, Margin: 2}, "")
		if e.findings[ingressAddress].Unusable || !e.findings[serviceAddress].Unusable {
			e.t.Errorf("want only the address of the Service to be unusable: %+v", e.findings)
		}
		e.setHealth(lb.Unhealthy, lb.Unhealthy)
		e.expect(ingressAddress, verdict.Impairment{Faults: 2, Margin: 2}, "")

		delete(e.tenants, "blog")
		e.setHealth(lb.Unhealthy, lb.Healthy)
		e.expect(ingressAddress, verdict.Impairment{Faults: 3, Margin: 1}, "")
	})
}

func TestOnlyRejectedPortOfHubMovesSharedAddress(t *testing.T) {
	run(t, func(e *env) {
		port := lb.Problem{Object: lb.ObjectRef{Namespace: "hub", Address: ingressAddress, Port: 443}}
		e.setHealth(lb.Healthy, lb.Healthy, port)
		e.expect(ingressAddress, verdict.Impairment{Faults: 2, Margin: 2}, "port 443")

		port.Object.Namespace = "shop"
		e.setHealth(lb.Healthy, lb.Healthy, port)
		e.expect(ingressAddress, verdict.Impairment{}, "")
	})
}

func TestRejectedHTTPPortOfAnotherTenantDoesNotMoveAddress(t *testing.T) {
	run(t, func(e *env) {
		for _, a := range []netip.Addr{serviceAddress, ingressAddress} {
			e.tenants["intruder"] = &lb.Snapshot{HTTPFrontends: []*lb.Frontend{frontend("own", a)}}
			e.setHealth(lb.Healthy, lb.Healthy, lb.Problem{Object: lb.ObjectRef{Namespace: "intruder", Address: a, Port: 22}})
			e.expect(a, verdict.Impairment{}, "")
		}
	})
}

func TestChangeOfOneCheckDoesNotRecountOthers(t *testing.T) {
	run(t, func(e *env) {
		health := maps.Clone(e.config.Health)
		health[lb.Check{Kind: lb.CheckTCP}] = lb.HealthStatuses{blogNode: lb.Unhealthy}
		health[check][shopNode] = lb.Unhealthy // Only a recount would notice a change in place.
		e.Update(&lb.Config{Tenants: e.tenants, Health: health}, nil)
		e.Assess()
		e.expect(serviceAddress, verdict.Impairment{}, "")
	})
}

// Assess runs in the heartbeat loop, and a tenant decides how many targets there are to count.
func TestAssessDoesNotCountTargets(t *testing.T) {
	run(t, func(e *env) {
		statuses := lb.HealthStatuses{shopNode: lb.Healthy}
		e.Update(&lb.Config{Tenants: e.tenants, Health: lb.Health{check: statuses}}, nil)
		statuses[shopNode] = lb.Unhealthy // Only a later count would notice a change in place.
		e.Assess()
		e.expect(serviceAddress, verdict.Impairment{}, "")
	})
}

func TestRouteCountsOncePerAddress(t *testing.T) {
	run(t, func(e *env) {
		ports := []*lb.Frontend{frontend("ingress", ingressAddress), frontend("ingress", netip.MustParseAddr("2001:db8::1"))}
		e.tenants["hub"] = &lb.Snapshot{HTTPFrontends: slices.Repeat(ports, 10)}
		delete(e.tenants, "blog")
		e.setHealth(lb.Unhealthy, lb.Healthy)
		e.expect(ingressAddress, verdict.Impairment{Faults: 3, Margin: 1}, "")
	})
}

func TestPoolIsUncheckedUntilItsNodePortIsTested(t *testing.T) {
	causes := map[string]func(*env){
		"start": func(e *env) { e.TestAll() },
		"recovery": func(e *env) {
			e.setHealth(lb.Unhealthy, lb.Healthy)
			e.advance(time.Minute)
			e.setHealth(lb.Healthy, lb.Healthy)
		},
	}
	for name, cause := range causes {
		for refusedPort, want := range map[uint16]verdict.Impairment{0: {}, nodePort: {Faults: 1, Margin: 1}} {
			t.Run(name, func(t *testing.T) {
				run(t, func(e *env) {
					e.change(func() { e.refusedPort = refusedPort })
					cause(e)
					e.Assess()
					e.expect(serviceAddress, verdict.Impairment{Unchecked: 1, Margin: 1}, "")
					e.advance(300 * time.Millisecond)
					e.expect(serviceAddress, want, "")
				})
			})
		}
	}
}

func TestConfirmFindsFaultBeforeHealthChecks(t *testing.T) {
	for _, port := range []uint16{check.Port, nodePort} {
		run(t, func(e *env) {
			e.change(func() { e.refusedPort = port })
			for ticks := 0; !e.Confirm(serviceAddress); ticks++ {
				if ticks == 2 {
					e.t.Fatal("the test has not finished")
				}
				e.advance(100 * time.Millisecond)
			}
			e.expect(serviceAddress, verdict.Impairment{Faults: 1, Margin: 1}, "connection refused")
		})
	}
}

func TestSuspectedPoolIsTestedUntilItWorks(t *testing.T) {
	run(t, func(e *env) {
		e.change(func() { e.refusedPort = nodePort })
		e.diagnoseFor(Interval)
		e.advance(time.Minute)
		e.expect(serviceAddress, verdict.Impairment{Faults: 1, Margin: 1}, "10.0.0.1:30080")

		e.change(func() { e.refusedPort = 0 })
		e.advance(retestInterval + time.Second)
		e.expect(serviceAddress, verdict.Impairment{}, "")
	})
}

func TestDroppedConnectionsCountWhenSeenTwice(t *testing.T) {
	run(t, func(e *env) {
		e.change(func() { e.faults = map[dataplane.PoolRef]dataplane.PathFault{shopPool: dataplane.ForwardDropped} })
		e.advance(pathInterval)
		e.expect(serviceAddress, verdict.Impairment{}, "")
		e.advance(pathInterval)
		e.expect(serviceAddress, verdict.Impairment{Faults: 1, Margin: 1}, "firewall")
	})
}

func TestDroppedPortIsTestedWithoutClients(t *testing.T) {
	run(t, func(e *env) {
		e.change(func() { e.faults = map[dataplane.PoolRef]dataplane.PathFault{shopPool: dataplane.ForwardDropped} })
		e.advance(pathInterval)
		if want := []netip.AddrPort{netip.AddrPortFrom(serviceAddress, 80)}; !slices.Equal(e.probed, want) {
			e.t.Errorf("probed %v, want %v", e.probed, want)
		}
	})
}

func TestDirectForwardingNeedsNoNodePortOrForwardChain(t *testing.T) {
	run(t, func(e *env) {
		direct := frontend("web", serviceAddress)
		direct.Forwarding = lb.ForwardDirect
		shop := tenantWithRoutes(shopNode)
		shop.Routes = nil
		shop.Frontends = []*lb.Frontend{direct}
		e.tenants["shop"] = shop
		e.change(func() {
			e.refusedPort = nodePort
			e.faults = map[dataplane.PoolRef]dataplane.PathFault{shopPool: dataplane.ForwardDropped}
		})
		e.setHealth(lb.Healthy, lb.Healthy)

		e.diagnoseFor(Interval)
		e.advance(5 * time.Second)
		e.expect(serviceAddress, verdict.Impairment{}, "")
		if len(e.probed) > 0 {
			e.t.Errorf("probed %v, want nothing", e.probed)
		}
	})
}

func TestSlowTenantDoesNotDelayConfirmationOfSharedAddress(t *testing.T) {
	run(t, func(e *env) {
		e.options.Probe = func(p lb.Probe) error {
			if p.Address == blogNode {
				<-e.t.Context().Done()
			}
			return nil
		}

		for _, want := range []bool{false, true} {
			if got := e.Confirm(ingressAddress); got != want {
				e.t.Fatalf("Confirm() = %t, want %t", got, want)
			}
			e.Assess()
			synctest.Wait()
		}
	})
}

// BenchmarkTargetChange changes the targets of a tenant that uses the default quotas for addresses, ports
// and route memory, and has another health check for each port. assess-ms/op is the delay of the heartbeat loop.
func BenchmarkTargetChange(b *testing.B) {
	for _, targets := range []int{100, 1000, 10000} {
		for name, status := range map[string]lb.HealthStatus{"healthy": lb.Healthy, "unhealthy": lb.Unhealthy} {
			b.Run(fmt.Sprintf("targets=%d/%s", targets, name), func(b *testing.B) {
				snapshot, health := largeTenant(targets, status)
				m := New(Options{})

				var assessing time.Duration
				for b.Loop() {
					changed := *snapshot
					changed.Groups = map[lb.GroupID]*lb.Group{"nodes": {Targets: snapshot.Groups["nodes"].Targets}}
					m.Update(&lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"shop": &changed}, Health: health}, nil)

					start := time.Now()
					m.Assess()
					assessing += time.Since(start)
				}
				b.ReportMetric(assessing.Seconds()*1000/float64(b.N), "assess-ms/op")
			})
		}
	}
}

func largeTenant(targets int, status lb.HealthStatus) (*lb.Snapshot, lb.Health) {
	const addresses, portsPerAddress, routeBackends = 1000, 2, 9600

	group := &lb.Group{}
	statuses := lb.HealthStatuses{}
	for a := shopNode; len(statuses) < targets; a = a.Next() {
		group.Targets = append(group.Targets, lb.Target{Address: a})
		statuses[a] = status
	}

	snapshot := &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{"nodes": group}}
	health := lb.Health{}
	address := serviceAddress
	for range addresses {
		address = address.Next()
		for port := range uint16(portsPerAddress) {
			f := frontend("web", address)
			f.ID.Port += port
			f.Pool = lb.PoolID(netip.AddrPortFrom(address, f.ID.Port).String())
			snapshot.Frontends = append(snapshot.Frontends, f)

			own := check
			own.Path = "/" + string(f.Pool)
			snapshot.Pools[f.Pool] = &lb.Pool{ID: f.Pool, Group: "nodes", Port: nodePort, Check: own}
			health[own] = statuses
		}
	}

	route := &lb.Route{Name: "site", Parent: "shop", LoadBalancer: "ingress", Backends: map[lb.PoolID]lb.Backend{}}
	for i := range routeBackends {
		id := lb.PoolID(fmt.Sprintf("backend-%d", i))
		route.Backends[id] = lb.Backend{}
		snapshot.Pools[id] = &lb.Pool{ID: id, Group: "nodes", Port: nodePort, Check: check}
	}
	health[check] = statuses
	snapshot.Routes = []*lb.Route{route}
	snapshot.HTTPFrontends = []*lb.Frontend{frontend("ingress", netip.MustParseAddr("2001:db8::1"))}
	return snapshot, health
}

func TestConnectingTunnelIsNoFault(t *testing.T) {
	run(t, func(e *env) {
		e.SetConnecting([]lb.TenantID{"blog"})
		e.Assess()
		e.expect(ingressAddress, verdict.Impairment{Unchecked: 2, Margin: 2}, "")
		e.expect(serviceAddress, verdict.Impairment{}, "")

		e.SetConnecting(nil)
		e.Assess()
		e.expect(ingressAddress, verdict.Impairment{}, "")
	})
}
