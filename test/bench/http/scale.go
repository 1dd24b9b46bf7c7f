package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"regexp"
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.org/x/sync/errgroup"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// services is the number of backends that the routes share. The default range of node ports is too
	// small for one each.
	services = 100
	// contourNodes is the prefix of Contour's endpoints. EndpointSlices cannot hold loopback addresses.
	contourNodes = "10.0.0."
	contourURL   = "http://127.0.0.1:9080/"
)

func (b *bench) scale() {
	b.start("scale")
	b.raiseRouteMemory()
	// The hosts are HTTP only. With a default certificate, each would be served with TLS too.
	must(b.Hub.API.Delete(b.ctx, &v1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.DefaultCertificateSecret}}))
	b.startBackend(services)
	url := fmt.Sprintf("http://%s:%d/", b.address(), httpPort)
	b.addIngresses(0, b.routes)
	contour := b.startContour()

	var own, theirs []float64
	measure := func(create func(int) error, url string, i int) float64 {
		return b.timeChange(func() {
			must(create(i))
			b.await(url, hostname(routeName(i)))
		})
	}
	for report.NeedsRound(len(own), b.rounds, ingressToContourBounds.EvaluateRatios(own, theirs)) {
		i := b.routes + len(own)
		own = append(own, measure(b.addIngress, url, i))
		theirs = append(theirs, measure(b.addHTTPProxy, contourURL, i))
	}
	b.addRatio(fmt.Sprintf("new Ingress answers, %d routes, relative to an HTTPProxy of Contour", b.routes), own, theirs, "ms", ingressToContourBounds)
	for _, p := range contour {
		must(p.Kill())
	}

	b.addIngresses(b.routes+len(own), b.hosts)
	for i := range b.hosts {
		b.await(url, hostname(routeName(i))) // Envoy completes a cluster on its first request.
	}
	b.addMemory("Envoy", b.envoy, envoyHTTPMemoryBounds, "MiB", 1<<20)
	b.addMemory("fairlead proxy", b.Proxies[0].Process, proxyMemoryBounds, "MB", 1e6)
	b.saveProfile("scale", "heap?gc=1")
	b.results.Add(fmt.Sprintf("live heap of the proxy, for each of %d hosts", b.hosts), "kB", b.liveHeap()/float64(b.hosts)/1000, proxyHeapBounds, "")
}

// settle waits until the previous change is complete: the processes that handle routes have used at
// most 60 ms of CPU time in 600 ms, which is longer than Contour delays an update.
func (b *bench) settle() {
	var last time.Duration
	b.every(600*time.Millisecond, "idle processes", func(context.Context) error {
		before := last
		last = 0
		for _, p := range append([]*testkit.Process{b.Manager.Process, b.tenant.Agent.Process, b.Proxies[0].Process}, b.processes...) {
			last += cpuTime(p)
		}
		if last-before > 60*time.Millisecond {
			return fmt.Errorf("they used %s", last-before)
		}
		return nil
	})
}

func (b *bench) addMemory(name string, p *testkit.Process, bounds report.Bounds, unit string, bytes float64) {
	status := value(os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID())))
	field := func(name string) float64 {
		return value(strconv.ParseFloat(string(regexp.MustCompile(name + `:\s+(\d+) kB`).FindSubmatch(status)[1]), 64)) * 1024 / bytes
	}
	title := fmt.Sprintf("resident memory, %d hosts: %s", b.hosts, name)
	b.results.Add(title, unit, field("VmRSS"), bounds, fmt.Sprintf("peak %.0f", field("VmHWM")))
}

var heapAllocLine = regexp.MustCompile(`# HeapAlloc = (\d+)`)

// liveHeap returns the bytes that the first proxy keeps after a garbage collection. Its resident memory also depends on
// when the last one ran. A poll of Envoy's counters briefly adds about a tenth, so this is the lowest of several samples.
func (b *bench) liveHeap() float64 {
	const samples, interval = 10, 700 * time.Millisecond

	lowest := math.Inf(1)
	for range samples {
		time.Sleep(interval)
		text := heapAllocLine.FindStringSubmatch(b.readProfile("heap?gc=1&debug=1"))[1]
		lowest = min(lowest, value(strconv.ParseFloat(text, 64)))
	}
	return lowest
}

// raiseRouteMemory makes room for all hosts in one tenant. They need more than the default quota,
// and their namespace can use four fifths of this one.
func (b *bench) raiseRouteMemory() {
	tenants := &v1alpha1.TenantList{}
	must(b.Hub.API.List(b.ctx, tenants))
	patch := client.RawPatch(types.MergePatchType, []byte(`{"spec":{"quota":{"routeMemoryMiB":1875}}}`))
	must(b.Hub.API.Patch(b.ctx, &tenants.Items[0], patch))
}

func routeName(i int) string { return fmt.Sprint("web-", i) }

func (b *bench) addIngress(i int) error {
	return b.applyIngress(routeName(i), fmt.Sprint("static-", i%services), "")
}

func (b *bench) addHTTPProxy(i int) error {
	return b.apply(b.Hub, `{apiVersion: projectcontour.io/v1, kind: HTTPProxy, metadata: {name: %s},
  spec: {virtualhost: {fqdn: %s}, routes: [{services: [{name: static-%d, port: 80}]}]}}`, routeName(i), hostname(routeName(i)), i%services)
}

func createAll(from, to int, create func(int) error) {
	var g errgroup.Group
	g.SetLimit(8)
	for i := from; i < to; i++ {
		g.Go(func() error { return create(i) })
		reportEveryThousand("created", i+1, to)
	}
	must(g.Wait())
}

func reportEveryThousand(verb string, done, total int) {
	if done%1000 == 0 {
		progress("%s %d of %d", verb, done, total)
	}
}

// addIngresses returns when all Ingresses have an address.
func (b *bench) addIngresses(from, to int) {
	createAll(from, to, b.addIngress)
	b.awaitIngresses(from, to)
}

func (b *bench) awaitIngresses(from, to int) {
	for i := from; i < to; i++ {
		b.until("the address of "+routeName(i), func(ctx context.Context) error {
			ing := &networkingv1.Ingress{}
			if err := b.tenant.API.Get(ctx, client.ObjectKey{Namespace: v1.NamespaceDefault, Name: routeName(i)}, ing); err != nil || len(ing.Status.LoadBalancer.Ingress) == 0 {
				return fmt.Errorf("got status %v and error %v", ing.Status, err)
			}
			return nil
		})
		reportEveryThousand("serving", i+1, to)
	}
}

// startContour gives Contour the same routes in the hub. It returns Contour and its Envoy when all
// HTTPProxies are valid.
func (b *bench) startContour() []*testkit.Process {
	must(testkit.Create(b.ctx, b.Hub.RESTConfig(), os.DirFS(binary("contour/crd"))))
	b.addContourServices(services)
	createAll(0, b.routes, b.addHTTPProxy)
	processes := b.runContour(b.Hub)
	for i := range b.routes {
		b.until("the status of HTTPProxy "+routeName(i), func(ctx context.Context) error {
			u := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "projectcontour.io/v1", "kind": "HTTPProxy"}}
			err := b.Hub.API.Get(ctx, client.ObjectKey{Namespace: v1.NamespaceDefault, Name: routeName(i)}, u)
			if status, _, _ := unstructured.NestedString(u.Object, "status", "currentStatus"); status != "valid" {
				return fmt.Errorf("got status %q and error %v", status, err)
			}
			return nil
		})
	}
	b.await(contourURL, hostname(routeName(0)))
	return processes
}

func (b *bench) addContourServices(count int) {
	const service = `{apiVersion: v1, kind: Service, metadata: {name: static-%d}, spec: {clusterIP: None, ports: [{port: 80}]}}`
	const slice = `{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice,
  metadata: {name: static-%d, labels: {kubernetes.io/service-name: static-%[1]d}},
  addressType: IPv4, ports: [{port: %d}], endpoints: [{addresses: [%s1]}, {addresses: [%[3]s2]}, {addresses: [%[3]s3]}]}`
	for i := range count {
		must(b.apply(b.Hub, service, i))
		must(b.apply(b.Hub, slice, i, firstNodePort+i, contourNodes))
	}
}

// runContour returns Contour and its Envoy.
func (b *bench) runContour(c *fleet.Cluster, flags ...string) []*testkit.Process {
	contour, bootstrap := binary("contour/contour"), b.Dir+"/contour-envoy.json"
	b.output(contour, "bootstrap", bootstrap, "--admin-address="+b.Dir+"/contour-admin")
	args := []string{
		"serve", "--insecure", "--kubeconfig=" + c.Kubeconfig(), "--disable-leader-election",
		"--xds-address=127.0.0.1", "--xds-port=8001",
		"--envoy-service-http-address=127.0.0.1", "--envoy-service-http-port=9080",
		"--kubernetes-client-qps=1000", "--kubernetes-client-burst=1000",
	}
	return []*testkit.Process{
		b.background("contour", contour, append(args, flags...)...),
		b.startEnvoy("contour-envoy", bootstrap, "--service-node", "bench", "--service-cluster", "bench"),
	}
}
