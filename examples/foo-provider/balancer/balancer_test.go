package balancer

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"
)

// startBackend starts a server that sends name on each connection and keeps it open. It returns the
// port.
func startBackend(t *testing.T, address, name string, port uint16) uint16 {
	t.Helper()
	l, err := net.Listen("tcp", hostPort(address, port))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				if _, err := io.WriteString(c, name); err == nil {
					_, _ = io.Copy(io.Discard, c) // Wait for the client to disconnect.
				}
			}()
		}
	}()
	return netip.MustParseAddrPort(l.Addr().String()).Port()
}

func eventually(t *testing.T, what string, f func() error) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waiting for %s: %v", what, err)
		}
		<-time.After(5 * time.Millisecond)
	}
}

// connect dials the load balancer and returns the backend's name and the open connection.
func connect(i Info) (string, net.Conn, error) {
	c, err := net.Dial("tcp", hostPort(i.Spec.Address.String(), i.Spec.Ports[0].Port))
	if err != nil {
		return "", nil, err
	}
	b := make([]byte, 1)
	if _, err := io.ReadFull(c, b); err != nil {
		return "", nil, errors.Join(err, c.Close())
	}
	return string(b), c, nil
}

func freePort(t *testing.T, address string) uint16 {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return netip.MustParseAddrPort(l.Addr().String()).Port()
}

func TestLoadBalancerForwardsAndDrains(t *testing.T) {
	port := startBackend(t, "127.0.0.1", "a", 0)
	startBackend(t, "127.0.0.2", "b", port)
	c := New(Options{Addresses: netip.MustParsePrefix("127.0.0.3/32"), CheckInterval: 10 * time.Millisecond})
	defer c.Close()
	spec := Spec{Ports: []Port{{freePort(t, "127.0.0.3"), port}}}
	i, err := c.Ensure("", "owner", spec)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := c.Ensure("", "owner", spec); err != nil || again.ID != i.ID {
		t.Fatalf("second Ensure() = %q, %v, want the same ID", again.ID, err)
	}
	set := func(targets ...Target) {
		t.Helper()
		if err := c.SetTargets(i.ID, targets); err != nil {
			t.Fatal(err)
		}
	}
	set(Target{Address: "127.0.0.1"}, Target{Address: "127.0.0.2"})
	open := map[string]net.Conn{}
	eventually(t, "a connection to each target", func() error {
		backend, conn, err := connect(i)
		if err == nil && open[backend] != nil {
			err = conn.Close()
		} else if err == nil {
			open[backend] = conn
		}
		if len(open) < 2 {
			return errors.Join(err, errors.New("reached fewer than two targets"))
		}
		return err
	})
	set(Target{Address: "127.0.0.1"}, Target{Address: "127.0.0.2", Draining: true})
	for range 20 {
		backend, conn, err := connect(i)
		if err != nil || backend != "a" {
			t.Fatalf("got backend %q, %v, want a while b is draining", backend, err)
		}
		if err := conn.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if i, err = c.Get(i.ID, ""); err != nil || i.Targets[1].Connections != 1 || !i.Targets[1].Draining {
		t.Fatalf("Get() = %+v, %v, want b draining with one connection", i, err)
	}
	set(Target{Address: "127.0.0.1"})
	if _, err := open["b"].Read(make([]byte, 1)); err == nil {
		t.Error("connection to b is still open after b was removed")
	}
	spec.MaxConnections = 1 // The connection that is already open uses up the limit.
	if _, err := c.Ensure(i.ID, "", spec); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the connection limit to apply", func() error {
		if _, conn, err := connect(i); err == nil {
			return errors.Join(errors.New("a second connection was accepted"), conn.Close())
		}
		return nil
	})
	if err := c.Delete(i.ID, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Get("", "owner"); !errors.Is(err, ErrNotFound) {
		t.Errorf("Get() after Delete() = %v, want ErrNotFound", err)
	}
}

func TestApplyDelayAndAddressExhaustion(t *testing.T) {
	c := New(Options{Addresses: netip.MustParsePrefix("127.0.0.4/32"), ApplyDelay: time.Hour})
	defer c.Close()
	i, err := c.Ensure("", "owner", Spec{Ports: []Port{{freePort(t, "127.0.0.4"), 1}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.SetTargets(i.ID, []Target{{Address: "127.0.0.1"}}); err != nil {
		t.Fatal(err)
	}
	if i, err = c.Get(i.ID, ""); err != nil || len(i.Targets) != 1 || i.Targets[0].Applied {
		t.Errorf("Get() = %+v, %v, want one pending target", i, err)
	}
	c.SetApplyDelay(0)
	if err := c.SetTargets(i.ID, []Target{{Address: "127.0.0.1"}, {Address: "127.0.0.2"}}); err != nil {
		t.Fatal(err)
	}
	if i, err = c.Get(i.ID, ""); err != nil || slices.ContainsFunc(i.Targets, func(m TargetInfo) bool { return !m.Applied }) {
		t.Errorf("Get() = %+v, %v, want both targets applied", i, err)
	}
	if _, err := c.Ensure("", "another", Spec{Ports: i.Spec.Ports}); err == nil {
		t.Error("Ensure() succeeded although the only address and port are in use")
	}
}
