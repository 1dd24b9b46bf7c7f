package builtin

import (
	"context"
	"os"
	"strconv"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/test/framework/poll"
	"golang.org/x/sys/unix"
)

// inheritable opens a TCP, UDP or Unix socket or /dev/null, depending on kind.
func inheritable(t testing.TB, kind byte) int {
	domain, typ := unix.AF_INET, unix.SOCK_STREAM
	switch kind % 4 {
	case 1:
		typ = unix.SOCK_DGRAM
	case 2:
		domain, typ = unix.AF_UNIX, unix.SOCK_DGRAM
	case 3:
		fd, err := unix.Open(os.DevNull, unix.O_RDWR|unix.O_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		return fd
	}
	fd, err := unix.Socket(domain, typ|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	return fd
}

func openFiles(t testing.TB) int {
	all, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(all)
}

// FuzzInherit checks that arbitrary metadata and file types cause no panic or descriptor leak.
func FuzzInherit(f *testing.F) {
	f.Add(`{"protocol":"TCP","address":"127.0.0.1:PORT"}`, byte(0), `{}`, byte(1))
	f.Add(`{"protocol":"UDP","address":"127.0.0.1:PORT"}`, byte(1), `{"client":"127.0.0.9:9","frontend":{"Tenant":"tenant","LoadBalancer":"dns","Address":"127.0.0.1","Protocol":"UDP","Port":PORT},"target":{"UID":"m1","Address":"127.0.1.1"},"idle":-9223372036854775808}`, byte(1))
	f.Add(`{"protocol":"UDP","address":"127.0.0.1:PORT"}`, byte(2), `{"client":"","frontend":{"Tenant":"tenant","LoadBalancer":"dns","Address":"127.0.0.1","Protocol":"UDP","Port":PORT},"target":{"UID":"m1","Address":"127.0.1.1"}}`, byte(3))
	f.Add("{\"protocol\":\"UDP\",\"address\":\"127.0.0.1:PORT\"}\n{\"protocol\":\"UDP\",\"address\":\"127.0.0.1:PORT\"}\n{\"protocol\":\"TCP\",\"address\":\"127.0.0.1:PORT\"}", byte(0), "7\nnull", byte(0))
	f.Add(`{"protocol":"TCP","address":""}`, byte(3), `{"frontend":{"Address":"x"}}`, byte(2))
	f.Fuzz(func(t *testing.T, listeners string, listenerKind byte, flows string, flowKind byte) {
		port := freeUDPPort(t, "127.0.0.1")
		targets := []lb.Target{targetAt("m1", "127.0.1.1")}
		web := service{name: "web", address: addrPort("127.0.0.1", port), port: port, targets: targets}
		dns := service{name: "dns", protocol: lb.UDP, address: addrPort("127.0.0.1", port), port: port, targets: targets}
		before := openFiles(t)
		files := func(text string, kind byte) (out []dataplane.SocketFile) {
			for i, metadata := range strings.Split(strings.ReplaceAll(text, "PORT", strconv.Itoa(int(port))), "\n") {
				if i < 8 {
					out = append(out, dataplane.SocketFile{Metadata: metadata, FD: inheritable(t, kind)})
				}
			}
			return out
		}
		d := New(Options{})
		d.Inherit(files(listeners, listenerKind))
		next := buildConfig(web, dns)
		if _, err := d.Apply(t.Context(), next, lb.Diff(nil, next)); err != nil {
			t.Fatal(err)
		}
		d.Adopt(files(flows, flowKind))
		d.Observe()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		d.Close(ctx)
		poll.True(t, testTimeout, "all inherited files are closed", func() bool { return openFiles(t) <= before })
	})
}
