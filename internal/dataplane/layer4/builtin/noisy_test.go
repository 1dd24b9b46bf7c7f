//go:build long

package builtin

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"os/exec"
	"regexp"
	"strconv"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

const (
	noisyClient, quietClient = "127.0.66.1", "127.0.66.2"
	targetAddress            = "127.0.1.1"
	neighborConnections      = 20
)

func TestNoisyNeighbor(t *testing.T) {
	const quota = 100

	t.Run("TenantConnectionsOfOneClientAtManyServices", func(t *testing.T) {
		services := echoServices(t, 11)
		quiet, small := services[0], services[1:]
		p := startWithQuota(t, quota, services...)
		var crowd []*client
		for n := range neighborConnections {
			crowd = append(crowd, mustConnectFrom(t, crowdAddress(n), quiet.address))
		}

		for n := range 2 * quota {
			connectFrom(t, noisyClient, small[n%len(small)].address)
		}
		if p.Usage()["tenant"].Rejected == 0 {
			t.Error("the noisy client has not reached the limit")
		}
		for range neighborConnections / 2 {
			crowd = append(crowd, mustConnectFrom(t, quietClient, quiet.address))
		}
		expectOpen(t, crowd)
	})

	t.Run("ForgedDatagramsOfCrowd", func(t *testing.T) {
		tcp := echoServices(t, 1)[0]
		udp := tcp
		udp.protocol = lb.UDP
		silent, err := net.ListenPacket("udp", addrPort(targetAddress, udp.port).String())
		must(t, err)
		defer silent.Close()
		p := startWithQuota(t, quota, tcp, udp)
		var victim []*client
		for range neighborConnections {
			victim = append(victim, mustConnectFrom(t, quietClient, tcp.address))
		}

		for n := range 2 * quota {
			c, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(crowdAddress(n))}, net.UDPAddrFromAddrPort(udp.address))
			must(t, err)
			_, err = c.Write([]byte("?"))
			must(t, err)
			c.Close()
		}
		poll.True(t, testTimeout, "the flood reaches the limit", func() bool { return p.Usage()["tenant"].Rejected >= quota })
		expectOpen(t, append(victim, mustConnectFrom(t, quietClient, tcp.address)))
	})

	// The relay is done with a short download when the client has sent its FIN, but the kernel is not.
	// Recent kernels let a long one hold 36 MiB, which must be less than half of the limit to count as light.
	for name, c := range map[string]struct{ size, socketLimit int }{
		"StalledDownloads":           {size: 1 << 30, socketLimit: 80 << 20},
		"StalledDownloadsAfterClose": {size: 1 << 20, socketLimit: 32 << 20},
	} {
		t.Run(name, func(t *testing.T) { testStalledDownloads(t, c.size, c.socketLimit, c.socketLimit) })
		t.Run(name+"Control", func(t *testing.T) { testStalledDownloads(t, c.size, c.socketLimit, math.MaxInt) })
	}
}

// testStalledDownloads expects the sockets to fit into socketLimit only if that is the data plane's limit.
func testStalledDownloads(t *testing.T, size, socketLimit, limit int) {
	const downloads = 40
	port := freePort(t, targetAddress)
	listenWith(t, "downloads", addrPort(targetAddress, port), func(c net.Conn) {
		fmt.Fprintln(c, "downloads")
		chunk := make([]byte, 64<<10)
		for range size / len(chunk) {
			if _, err := c.Write(chunk); err != nil {
				return
			}
		}
	})
	services := echoServices(t, 2)
	noisy, quiet := &services[0], &services[1]
	noisy.tenant, noisy.port = "noisy", port
	p := start(t, Options{MaxSocketBytes: limit})
	p.apply(services...)

	neighbor := mustConnectFrom(t, noisyClient, quiet.address)
	sameService := mustConnectFrom(t, quietClient, noisy.address)
	for range downloads {
		if c, err := connectFrom(t, noisyClient, noisy.address); err == nil {
			c.CloseWrite()
		}
	}

	filter := fmt.Sprintf("( src %s ) or ( dst %s )", noisy.address, addrPort(targetAddress, port))
	if limit != socketLimit {
		poll.True(t, testTimeout, "the sockets exceed the limit", func() bool { return queuedBytes(t, filter) > socketLimit })
		return
	}
	poll.True(t, testTimeout, "a connection is reset", func() bool { return p.Usage()["noisy"].Rejected > 0 })
	poll.True(t, testTimeout, "the sockets fit into the limit", func() bool { return queuedBytes(t, filter) <= socketLimit })

	expectOpen(t, []*client{neighbor})
	if _, err := io.CopyN(io.Discard, sameService.in, int64(min(size, socketLimit))); err != nil {
		t.Errorf("the download of a light client broke: %v", err)
	}
	want := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "noisy", Name: noisy.name}
	if got := p.Shortages(); len(got) != 1 || !got[want] {
		t.Errorf("got shortages of %v", got)
	}
}

// queuedBytes returns the kernel memory of the sockets that match a filter of ss, including closed ones.
func queuedBytes(t *testing.T, filter string) (total int) {
	out, err := exec.Command("ss", "-Htnm", filter).Output()
	must(t, err)
	for _, match := range regexp.MustCompile(`[(,][rw](\d+)`).FindAllSubmatch(out, -1) {
		bytes, _ := strconv.Atoi(string(match[1])) // The pattern matches only digits.
		total += bytes
	}
	return total
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func crowdAddress(n int) string { return fmt.Sprint("127.0.67.", 1+n) }

// echoServices returns load balancers of one tenant that share a backend.
func echoServices(t *testing.T, count int) (services []service) {
	port, public := freePort(t, targetAddress), freePort(t, "127.0.2.1")
	listen(t, "m1", addrPort(targetAddress, port))
	for n := range count {
		services = append(services, service{
			name:    fmt.Sprint("echo", n),
			address: addrPort(fmt.Sprint("127.0.2.", 1+n), public),
			port:    port,
			targets: []lb.Target{targetAt("m1", targetAddress)},
		})
	}
	return services
}

func startWithQuota(t *testing.T, quota int, services ...service) *plane {
	p := start(t, Options{})
	config := buildConfig(services...)
	config.Tenants["tenant"].Limits.Connections = quota
	_, err := p.Apply(t.Context(), config, lb.Diff(nil, config))
	must(t, err)
	return p
}

// connectFrom reads the backend's first line. The connection stays open until the test ends.
func connectFrom(t *testing.T, from string, to netip.AddrPort) (*client, error) {
	c, err := net.DialTCP("tcp", &net.TCPAddr{IP: net.ParseIP(from)}, net.TCPAddrFromAddrPort(to))
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(testTimeout))

	out := &client{TCPConn: c, in: bufio.NewReader(c)}
	out.name, err = out.in.ReadString('\n')
	return out, err
}

func mustConnectFrom(t *testing.T, from string, to netip.AddrPort) *client {
	t.Helper()
	c, err := connectFrom(t, from, to)
	must(t, err)
	return c
}

func expectOpen(t *testing.T, clients []*client) {
	t.Helper()
	for i, c := range clients {
		if err := c.checkEcho(); err != nil {
			t.Fatalf("connection %d of %d broke: %v", i+1, len(clients), err)
		}
	}
}
