package builtin

import (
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
