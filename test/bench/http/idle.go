package main

import (
	"context"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"fairlead.dev/fairlead/test/bench/stats"
	"golang.org/x/sys/unix"
)

const (
	// foreignConnections is the number of connections that other programs have on the proxy's host.
	foreignConnections = 100_000
	// holderConnections is within the usual limit on a process's open files.
	holderConnections = 4000
	idleRounds        = 3
	// A sample begins after the proxy's initial scans, which read all conntrack entries several times.
	idleWarmUp, idleSample = 12 * time.Second, 20 * time.Second
)

// idleService has a UDP port, for which a proxy has further periodic work.
const idleService = `{apiVersion: v1, kind: Service, metadata: {name: dns},
  spec: {type: LoadBalancer, ports: [{name: tcp, port: 5353}, {name: udp, port: 5353, protocol: UDP}]}}`

// idle compares the CPU time of a proxy with one idle client, beside many connections of other programs, with
// that of an older build. The builds take turns, because a host can have only one proxy with nftables.
func (b *bench) idle() {
	must(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0))
	b.start("idle")
	b.startBackend(1)
	host := hostname("shop")
	must(b.applyIngress("shop", "static-0", ""))
	url := "http://" + netip.AddrPortFrom(b.address(), httpPort).String()
	b.await(url, host)
	must(b.apply(b.tenant.Cluster, idleService))
	b.until("the address of the Service", func(ctx context.Context) error {
		_, err := b.tenant.ServiceAddress(ctx, "dns")
		return err
	})

	client := newClient(host, true)
	defer client.CloseIdleConnections()
	value(post(b.ctx, client, url, host))
	for i := range foreignConnections / holderConnections {
		stop := b.holdForeignConnections([4]byte{127, 255, 0, byte(1 + i)})
		defer stop()
	}

	proxy := b.Proxies[0].Component
	previous := b.newPrevious("baseline-cost").checkout
	percents := map[string][]float64{}
	order := []string{previous, b.checkout}
	for range idleRounds {
		for _, checkout := range order {
			must(proxy.Replace(b.ctx, filepath.Join(checkout, "bin", "fairlead")))
			b.sleep(idleWarmUp)
			before := cpuTime(proxy.Process)
			b.sleep(idleSample)
			percents[checkout] = append(percents[checkout], 100*float64(cpuTime(proxy.Process)-before)/float64(idleSample))
		}
		slices.Reverse(order)
	}

	now, before := percents[b.checkout], percents[previous]
	b.results.Note("CPU time of an idle proxy", "% of a core", stats.Median(now), "")
	b.addRatio("the same relative to the previous build", now, before, "% of a core", idleBounds)
	b.saveProfile("idle", "profile?seconds=15")
}

// holdForeignConnections starts a process with holderConnections sockets on a loopback address. Each is connected to
// itself, so it has one conntrack entry, like a connection to another host.
func (b *bench) holdForeignConnections(address [4]byte) (stop func()) {
	const firstPort = 40_000

	holder := exec.CommandContext(b.ctx, "sleep", "600")
	for i := range holderConnections {
		fd := value(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
		file := os.NewFile(uintptr(fd), "socket")
		defer file.Close()
		holder.ExtraFiles = append(holder.ExtraFiles, file)

		self := &unix.SockaddrInet4{Addr: address, Port: firstPort + i}
		must(unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})) // This avoids TIME_WAIT.
		must(unix.Bind(fd, self))
		must(unix.Connect(fd, self))
	}
	must(holder.Start())
	return func() {
		_ = holder.Process.Kill()
		_ = holder.Wait()
	}
}
