package builtin

import (
	"fmt"
	"net/netip"
	"slices"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

func TestTenantCannotUseAllFiles(t *testing.T) {
	// Clients and backends share the limit of this process, so the noisy tenant uses up its files
	// with listeners instead of connections.
	port := freePort(t, "127.0.1.1")
	listen(t, "m1", addrPort("127.0.1.1", port))
	quiet := service{tenant: "quiet", name: "web", address: addrPort("127.0.0.1", freePort(t, "127.0.0.1")), port: port, targets: []lb.Target{targetAt("m1", "127.0.1.1")}}
	services, address := []service{quiet}, addrPort("127.0.8.1", 0).Addr()
	const files = 1024
	for range files {
		s := quiet
		s.tenant, s.address = "noisy", addrPort(address.String(), quiet.address.Port())
		services, address = append(services, s), address.Next()
	}
	var before syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: files, Max: before.Max}); err != nil {
		t.Fatal(err)
	}
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before)
	p := start(t, Options{})
	p.apply(services[:2]...)
	if opened := files - len(p.apply(services...).Rejected); opened < files/2 || opened > files*3/4 {
		t.Fatalf("the noisy tenant got %d of %d files, want between 50%% and 75%%", opened, files)
	}
	noisyConnects := func() bool {
		c, err := connect(services[1].address)
		if err == nil {
			c.Close()
		}
		return err == nil
	}
	if noisyConnects() {
		t.Error("the noisy tenant got a connection beyond its share")
	}
	for range 200 { // This is more than fit at once, so closed connections must free their files.
		mustConnect(t, quiet.address).Close()
	}
	p.apply(services[:2]...)
	poll.True(t, testTimeout, "the noisy tenant is served again", noisyConnects)
}

// fakeSession only records that it was aborted.
type fakeSession struct {
	session
	client  netip.Addr
	aborted bool
}

func (s *fakeSession) clientAddr() netip.Addr { return s.client }
func (s *fakeSession) abort()                 { s.aborted = true }

func TestHeaviestUserMakesRoomAtTenantLimit(t *testing.T) {
	const quota = 40
	for name, c := range map[string]struct {
		// noisy is the format of the noisy clients' addresses.
		noisy, loadBalancer, client string
		admitted                    bool
	}{
		"the heavy client":            {noisy: "2001:db8::%d", loadBalancer: "web", client: "2001:db8::ffff"},
		"another client":              {noisy: "2001:db8::%d", loadBalancer: "web", client: "2001:db8:0:1::1", admitted: true},
		"another client of the crowd": {noisy: "192.0.2.%d", loadBalancer: "web", client: "198.51.100.1"},
		"another load balancer":       {noisy: "192.0.2.%d", loadBalancer: "dns", client: "192.0.2.1", admitted: true},
	} {
		l := &limiter{tenants: map[lb.TenantID]tenantUsage{"shop": {limits: lb.Limits{Connections: quota}}}}
		newTicket := func(loadBalancer, client string) *ticket {
			port := lb.FrontendID{Tenant: "shop", LoadBalancer: loadBalancer}
			return &ticket{session: &fakeSession{client: netip.MustParseAddr(client)}, port: port, cost: connCost()}
		}
		var noisy []*ticket
		for i := range quota {
			noisy = append(noisy, newTicket("web", fmt.Sprintf(c.noisy, i+1)))
			l.admit(noisy[i])
		}

		newcomer := newTicket(c.loadBalancer, c.client)
		admitted := l.admit(newcomer)
		displaced := slices.ContainsFunc(noisy, func(t *ticket) bool { return t.session.(*fakeSession).aborted })
		if open := l.tenants["shop"].connections; admitted != c.admitted || displaced != c.admitted || open != quota {
			t.Errorf("%s: admitted: %t, displaced another: %t, open: %d", name, admitted, displaced, open)
		}
		if got := l.shortages.Recent(); len(got) != 1 || !got[noisy[0].loadBalancer()] {
			t.Errorf("%s: got shortages of %v", name, got)
		}

		for _, each := range append(noisy, newcomer) {
			l.releaseSession(each)
		}
		if l.files != 0 || l.sessions.Held() != 0 {
			t.Errorf("%s: %d files are still charged", name, l.files)
		}
	}
}
