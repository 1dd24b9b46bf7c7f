package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/slowpeer"
)

const (
	// buffersMemory is Envoy's limit in the part "buffers". With the default of 2 GiB, the kernel's limit for
	// the TCP memory of the whole machine could end an attack early.
	buffersMemory = 1 << 30
	// distance is the round-trip time to a distant client or backend, and nearby that to the others.
	distance, nearby = 30 * time.Millisecond, 10 * time.Millisecond
	// transferBytes is the size of a measured download or upload.
	transferBytes = 100 << 20
	// transferRounds and stalledRounds are the numbers of samples.
	transferRounds, stalledRounds = 10, 5
	// stalledDownloads is the number of downloads in one sample.
	stalledDownloads = 16
)

const (
	compressingClass = `{apiVersion: ingress.fairlead.dev/v1alpha1, kind: IngressClassParameters, metadata: {name: fairlead},
  spec: {compression: {encodings: [zstd]}}}`
	backendService = `{apiVersion: v1, kind: Service, metadata: {name: files}, spec: {type: NodePort, ports: [{port: 80, nodePort: %d}]}}`
	filesIngress   = `{apiVersion: networking.k8s.io/v1, kind: Ingress,
  metadata: {name: files, annotations: {nginx.ingress.kubernetes.io/ssl-redirect: "false", nginx.ingress.kubernetes.io/proxy-body-size: "0"}},
  spec: {ingressClassName: fairlead, tls: [{hosts: [%[1]s], secretName: files}],
    rules: [{host: %[1]s, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: files, port: {number: 80}}}}]}}]}}`
)

// bufferedBuild is a build of Fairlead with two tenants, whose backends are slowpeer.Backends.
type bufferedBuild struct {
	*bench
	noisy, quiet slowpeer.Target
}

// buffers measures what slow and distant peers cost, beside the last commit that did not limit buffers.
func (b *bench) buffers() {
	// Most kernels have this default. Recent ones allow 32 MiB.
	must(os.WriteFile("/proc/sys/net/ipv4/tcp_rmem", []byte("4096 131072 6291456"), 0))

	unlimited := &bench{ctx: b.ctx, checkout: binary("baseline-buffers"), dir: b.dir}
	defer unlimited.stop()
	// A cluster avoids the node ports that are in use, so both start before the backends.
	unlimited.start("buffers-previous")
	b.start("buffers")

	backend := value(slowpeer.StartBackend(fmt.Sprint(":", firstNodePort)))
	defer backend.Close()
	quietBackend := value(slowpeer.StartBackend(fmt.Sprint(":", firstNodePort+1)))
	defer quietBackend.Close()
	before, current := unlimited.serveFiles(), b.serveFiles()

	b.compareTransfers("nearby", before, current, nearbyRateBounds)
	withDelay(httpPort, distance, func() { b.compareTransfers("30 ms to the client", before, current, transferRateBounds) })
	withDelay(firstNodePort, distance, func() { b.compareTransfers("30 ms to the backend", before, current, transferRateBounds) })

	withDelay(httpPort, nearby, func() {
		withDelay(firstNodePort, nearby, func() {
			b.compareStalledDownloads(before, current)
			b.attackMemory(before, current, backend)
		})
	})
}

func withDelay(port uint16, roundTrip time.Duration, f func()) {
	stop := value(slowpeer.Delay(port, roundTrip))
	f()
	must(stop())
}

func (b *bench) serveFiles() bufferedBuild {
	serve := func(tenant *fleet.Tenant, nodePort int) slowpeer.Target {
		host := "files." + tenant.Name() + ".lb.example.com"
		meta := metav1.ObjectMeta{Namespace: v1.NamespaceDefault, Name: "files"}
		must(tenant.API.Create(b.ctx, &v1.Secret{ObjectMeta: meta, Type: v1.SecretTypeTLS, Data: value(newKeyPair(host))}))
		must(b.apply(tenant.Cluster, compressingClass))
		must(b.apply(tenant.Cluster, backendService, nodePort))
		must(b.apply(tenant.Cluster, filesIngress, host))

		address := b.address()
		target := slowpeer.Target{Plain: netip.AddrPortFrom(address, httpPort), TLS: netip.AddrPortFrom(address, httpsPort), Host: host}
		b.await("http://"+target.Plain.String(), host)
		b.await("https://"+target.TLS.String(), host)
		return target
	}
	return bufferedBuild{bench: b, noisy: serve(b.Tenants[0], firstNodePort), quiet: serve(b.Tenants[1], firstNodePort+1)}
}

func (b *bench) compareTransfers(path string, before, current bufferedBuild, bounds report.Bounds) {
	for name, transfer := range map[string]func(slowpeer.Target, context.Context, int64) (float64, error){
		"download": slowpeer.Target.Download,
		"upload":   slowpeer.Target.Upload,
	} {
		rates := map[*bench][]float64{}
		order := []bufferedBuild{before, current}
		verdict := func() report.Verdict { return bounds.EvaluateRatios(rates[b], rates[before.bench]) }
		for report.NeedsRound(len(rates[b]), min(b.rounds, transferRounds), verdict()) {
			for _, build := range order {
				rates[build.bench] = append(rates[build.bench], 8e-6*value(transfer(build.noisy, b.ctx, transferBytes)))
			}
			slices.Reverse(order)
		}
		b.addRatio(fmt.Sprintf("rate of one %s, %s", name, path), rates[b], rates[before.bench], "Mbit/s", bounds)
	}
}

func (b *bench) compareStalledDownloads(before, current bufferedBuild) {
	kibibytes := map[*bench][]float64{}
	for range stalledRounds {
		for _, build := range []bufferedBuild{before, current} {
			held := slowpeer.Downloads().Open(b.ctx, build.noisy, stalledDownloads)
			b.sleep(2 * time.Second)
			kibibytes[build.bench] = append(kibibytes[build.bench], float64(value(build.memory()).Sockets>>10)/stalledDownloads)
			held.Close()
			build.awaitIdle()
		}
	}
	b.addRatio("kernel memory of a stalled download", kibibytes[b], kibibytes[before.bench], "KiB", stalledDownloadBounds)
}

// attackMemory has one tenant's clients try to hold twice Envoy's limit in each way.
func (b *bench) attackMemory(before, current bufferedBuild, backend *slowpeer.Backend) {
	attack := func(build bufferedBuild, a slowpeer.Attack, bytes int64) (peak slowpeer.Memory, neighbor slowpeer.Result) {
		progress("stalled %s", a.Name)
		var held *slowpeer.Held
		var err error
		neighbor = build.quiet.SendDuring(b.ctx, b.requests, func() {
			peak, err = slowpeer.PeakDuring(build.memory, func() {
				held = a.Run(b.ctx, build.noisy, bytes)
				<-time.After(2 * time.Second) // The buffers of the last connections are still filling.
			})
		})
		must(err)

		held.Close()
		backend.Release()
		build.awaitIdle()
		return peak, neighbor
	}

	for _, a := range slowpeer.Attacks() {
		peak, neighbor := attack(current, a, 2*buffersMemory)
		b.results.Add("Envoy's peak memory with stalled "+a.Name, "% of the limit", percentOfLimit(peak), stalledPeakBounds, peak.String())
		details := ""
		if neighbor.FirstError != nil {
			details = neighbor.FirstError.Error()
		}
		b.results.AddFailures("failed requests beside stalled "+a.Name, neighbor.Failed, neighbor.Sent, report.None(), details)
	}

	// That build holds twice as much for each download. More would use up the TCP memory of the whole machine.
	peak, _ := attack(before, slowpeer.Downloads(), buffersMemory*3/4)
	b.results.Add("control: peak memory without a limit on buffers", "% of the limit", percentOfLimit(peak), report.Control(100), peak.String())
}

func percentOfLimit(m slowpeer.Memory) float64 { return 100 * float64(m.Total()) / buffersMemory }

func (b bufferedBuild) memory() (slowpeer.Memory, error) { return slowpeer.MemoryOf(b.envoy.PID()) }

// awaitIdle waits until Envoy has closed the connections of a sample, and serves the noisy tenant again.
func (b bufferedBuild) awaitIdle() {
	b.until("Envoy to close its sockets", func(context.Context) error {
		memory, err := b.memory()
		if memory.Sockets > 1<<20 {
			return errors.New(memory.String())
		}
		return err
	})
	b.await("https://"+b.noisy.TLS.String(), b.noisy.Host)
}
