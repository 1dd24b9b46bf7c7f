//go:build e2e

package layer7test

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	quota, perClient = 4, 20
	// landlord owns the shared listeners.
	landlord lb.TenantID = "system"
)

// limitsEnv runs a Server below a layer7.Dataplane, which enforces the limits.
type limitsEnv struct {
	*env
	plane *layer7.Dataplane
	// backend answers for all hosts.
	backend netip.AddrPort
}

func TestConnectionLimits(t *testing.T) {
	for i, start := range []func(testing.TB) *dataplane{startBuiltin, startEnvoy, startNginx} {
		d := start(t)
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			e := newLimitsEnv(newEnv(t, d, uint32(245+i)))
			e.testOwnAddress()
			e.testSharedPlainPort()
			e.testRequestsOfAllBackends()
			if _, ok := d.Server.(layer7.TenantLimiter); ok {
				e.testSharedTLSPort()
			}
			if d.Features()&lb.FeatureMirrors != 0 {
				e.testMirrors()
			}
		})
	}
}

func newLimitsEnv(e *env) *limitsEnv {
	plane := layer7.New(layer7.Options{
		Server:               e.Server,
		Bind:                 func(a netip.Addr) netip.Addr { return a },
		Logger:               logger(e.T),
		ConnectionsPerClient: perClient,
	})
	plane.SetCertificates(map[lb.CertificateID]*layer7.Certificate{
		{Tenant: tenant, Name: "own"}:  e.certificate("blue", nil),
		{Tenant: "green", Name: "own"}: e.certificate("green", nil),
	})
	e.Cleanup(func() {
		_ = plane.Close(e.Context()) // The context has ended, so Close does not wait for requests.
		e.Server = nil
	})
	return &limitsEnv{env: e, plane: plane, backend: e.backend("web", lb.Backend{}).Endpoints[0]}
}

// serve gives the tenant "blue" a quota, and attaches it to the listeners of owner. Shared listeners
// also serve the tenant "green", which has no quota.
func (e *limitsEnv) serve(owner lb.TenantID, connections int) {
	e.Helper()
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{tenant: e.snapshot(tenant, owner)}}
	config.Tenants[tenant].Limits.Connections = connections
	if owner == landlord {
		config.Tenants["green"] = e.snapshot("green", owner)
		config.Tenants[landlord] = &lb.Snapshot{}
	}
	plain, secure := &lb.Frontend{ID: e.plain.ID, Mode: lb.ModeHTTP}, &lb.Frontend{ID: e.secure.ID, Mode: lb.ModeHTTPS}
	plain.ID.Tenant, secure.ID.Tenant = owner, owner
	config.Tenants[owner].HTTPFrontends = []*lb.Frontend{plain, secure}

	e.eventually("the configuration to be served", func() bool {
		problems, err := e.plane.Apply(e.Context(), config)
		return err == nil && len(problems) == 0
	})
}

// snapshot has the hosts 0.ID.test and 1.ID.test, each with a backend of its own. Where mirrors are
// supported, mirror.ID.test copies its requests to both.
func (e *limitsEnv) snapshot(id, owner lb.TenantID) *lb.Snapshot {
	route := &lb.Route{Name: "web", Parent: owner, LoadBalancer: e.plain.ID.LoadBalancer, Backends: map[lb.PoolID]lb.Backend{}}
	s := &lb.Snapshot{
		Routes: []*lb.Route{route},
		Pools:  map[lb.PoolID]*lb.Pool{},
		Groups: map[lb.GroupID]*lb.Group{"pods": {Targets: []lb.Target{{Name: "pod", Address: e.backend.Addr()}}}},
	}
	addHost := func(name string, mirrors ...lb.Share) lb.Share {
		backend := lb.BackendID{Tenant: id, Pool: lb.PoolID(name)}
		s.Pools[backend.Pool] = &lb.Pool{Group: "pods", Port: e.backend.Port()}
		route.Backends[backend.Pool] = lb.Backend{ConnectTimeout: timeout}
		rule := &lb.Rule{Tenant: id, Route: route.Name, Match: lb.Match{PathType: lb.PathPrefix, Path: "/"}, Backend: backend, Mirrors: mirrors}
		route.Hosts = append(route.Hosts, lb.VirtualHost{Name: name + "." + string(id) + ".test", Certificate: "own", Rules: []*lb.Rule{rule}})
		return lb.Share{Backend: backend, Weight: 1_000_000}
	}
	first, second := addHost("0"), addHost("1")
	if e.Features()&lb.FeatureMirrors != 0 {
		addHost("mirror", first, second)
	}
	return s
}

func (e *limitsEnv) dial(from string, to netip.AddrPort) net.Conn {
	e.Helper()
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", to.String())
	check(e.T, err)
	e.Cleanup(func() { c.Close() })
	check(e.T, c.SetDeadline(time.Now().Add(timeout)))
	return c
}

// ask sends a request on c, and returns the status, or 0 if the connection fails.
func ask(c net.Conn, host string) int {
	fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", host)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0
	}
	response.Body.Close()
	return response.StatusCode
}

// isClosed reports whether the other side has closed an idle connection.
func isClosed(c net.Conn) bool {
	_ = c.SetReadDeadline(time.Now().Add(time.Millisecond))
	defer c.SetReadDeadline(time.Now().Add(timeout))
	_, err := c.Read(make([]byte, 1))
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

func (e *limitsEnv) awaitUsage(open int) {
	e.Helper()
	e.eventually(fmt.Sprint("a usage of ", open), func() bool {
		usage, counted := e.plane.Usage()[tenant]
		return counted && usage.Open == open
	})
}

// release closes connections, and waits until the tenant is served again.
func release[C io.Closer](e *limitsEnv, held []C) {
	e.Helper()
	for _, c := range held {
		c.Close()
	}
	e.awaitUsage(0)
	e.eventually("the tenant to be served", func() bool { return e.get("https://0.blue.test/").String() == "web" })
	e.awaitUsage(0)
}

func (e *limitsEnv) testOwnAddress() {
	e.serve(tenant, quota)
	// These connections are busy, because nginx closes idle ones on every change.
	var held []io.ReadCloser
	for range quota {
		held = append(held, e.stream("http://0.blue.test"))
	}
	e.awaitUsage(quota)

	e.serve(tenant, 1)
	for _, to := range []netip.AddrPort{e.plain.Bind, e.secure.Bind} {
		rejected := e.plane.Usage()[tenant].Rejected
		idle := e.dial("127.0.0.1", to)
		e.eventually("an idle connection above the quota to be rejected", func() bool {
			return e.plane.Usage()[tenant].Rejected > rejected && isClosed(idle)
		})
	}
	e.awaitUsage(quota) // The lower quota has closed nothing.
	release(e, held)
}

func (e *limitsEnv) testSharedPlainPort() {
	e.serve(landlord, quota)
	var held []net.Conn
	for range perClient + 5 {
		// After a request, only the long idle timeout applies.
		c := e.dial("127.0.0.2", e.plain.Bind)
		ask(c, "0.green.test")
		held = append(held, c)
	}
	e.eventually("the client to be limited", func() bool { return len(slices.DeleteFunc(slices.Clone(held), isClosed)) == perClient })
	e.expect("web", "http://0.green.test/")
	release(e, held)
}

func (e *limitsEnv) testSharedTLSPort() {
	connect := func(host string) (net.Conn, int) {
		c := tls.Client(e.dial("127.0.0.1", e.secure.Bind), &tls.Config{ServerName: host, InsecureSkipVerify: true})
		return c, ask(c, host)
	}
	var held []net.Conn
	for i := range quota {
		c, status := connect(fmt.Sprintf("%d.blue.test", i%2))
		e.equal("status within the quota", status, http.StatusOK)
		held = append(held, c)
	}
	e.awaitUsage(quota)

	e.eventually("a connection above the quota to be refused", func() bool { return e.get("https://1.blue.test/").err != nil })
	e.eventually("the refusal to be counted", func() bool { return e.plane.Usage()[tenant].Rejected > 0 })
	e.expect("web", "https://0.green.test/")
	e.equal("status on an old connection", ask(held[0], "0.blue.test"), http.StatusOK)
	release(e, held)
}

func (e *limitsEnv) testRequestsOfAllBackends() {
	var held []io.ReadCloser
	for i := range quota {
		held = append(held, e.stream(fmt.Sprintf("http://%d.blue.test", i%2)))
	}
	// Envoy admits requests until the next count.
	response, err := e.client(false).RoundTrip(e.request(http.MethodGet, "http://0.blue.test/ticks", nil))
	check(e.T, err)
	held = append(held, response.Body)

	e.eventually("a request above the quota to be refused", func() bool { return e.get("http://1.blue.test/").String() == "503" })
	e.expect("web", "http://0.green.test/")
	release(e, held)
}

func (e *limitsEnv) testMirrors() {
	const larger = 16
	e.serve(landlord, larger)
	for range larger / 2 {
		e.stream("http://mirror.blue.test")
	}
	e.awaitUsage(larger) // Two unlimited mirrors would triple the requests.
}
