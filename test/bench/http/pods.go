package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/fleet"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	podCount = 500
	// podsPerSlice is the default of kube-controller-manager.
	podsPerSlice = 100
	podRange     = "10.1.0.0/16"
	// podPort is in the range of node ports, because a proxy allows only those on its own host.
	podPort = 32000
	// largeService names the Service with podCount Pods, and its route.
	largeService = "large"
)

// podReplacement measures how long Envoy takes to follow an EndpointSlice in which one Pod replaces another. The
// other routes are those of the part scale.
func (b *bench) podReplacement() {
	b.start("pods")
	b.raiseRouteMemory()
	b.allowPodRange()
	b.startBackend(services)
	b.addIngresses(0, b.routes)
	b.startContour()

	own := &podService{
		cluster: b.tenant.Cluster,
		url:     fmt.Sprintf("http://%s:%d/", b.address(), httpPort),
		admin:   filepath.Join(b.RuntimeDir(b.Proxies[0].Name), "envoy", "admin.sock"),
		port:    podPort,
	}
	theirs := &podService{cluster: b.Hub, url: contourURL, admin: b.Dir + "/contour-admin", port: podPort + 1}
	for _, s := range []*podService{own, theirs} {
		defer b.startPods(s).Close()
	}
	must(b.applyIngress(largeService, largeService, ""))
	must(b.apply(b.Hub, `{apiVersion: projectcontour.io/v1, kind: HTTPProxy, metadata: {name: %s},
  spec: {virtualhost: {fqdn: %s}, routes: [{services: [{name: %[1]s, port: 80}]}]}}`, largeService, hostname(largeService)))
	b.await(own.url, hostname(largeService))
	b.await(theirs.url, hostname(largeService))

	var ownTimes, theirTimes []float64
	for report.NeedsRound(len(ownTimes), b.rounds, podToContourBounds.EvaluateRatios(ownTimes, theirTimes)) {
		ownTimes = append(ownTimes, b.replacePod(own))
		theirTimes = append(theirTimes, b.replacePod(theirs))
	}
	title := fmt.Sprintf("one Pod of %d is replaced, %d routes, relative to Contour", podCount, b.routes)
	b.addRatio(title, ownTimes, theirTimes, "ms", podToContourBounds)
}

func (b *bench) allowPodRange() {
	b.output("ip", "route", "replace", "local", podRange, "dev", "lo")
	tenant := &v1alpha1.Tenant{}
	must(b.Hub.API.Get(b.ctx, client.ObjectKey{Name: b.tenant.Name()}, tenant))
	patch := client.MergeFrom(tenant.DeepCopy())
	tenant.Spec.TargetCIDRs = append(tenant.Spec.TargetCIDRs, podRange)
	must(b.Hub.API.Patch(b.ctx, tenant, patch))
}

// podService is the large Service in one cluster. One server answers for all of its Pods.
type podService struct {
	cluster *fleet.Cluster
	// url and admin lead to the Envoy that serves it.
	url, admin string
	port       int

	addresses []netip.Addr
	last      netip.Addr
	// closed maps the remote address of a connection to a channel that receives the time of its end.
	closed sync.Map
}

func (b *bench) startPods(s *podService) io.Closer {
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.Context().Value(http.LocalAddrContextKey), " ", r.RemoteAddr)
		}),
		ConnState: func(c net.Conn, state http.ConnState) {
			if waiting, ok := s.closed.Load(c.RemoteAddr().String()); ok && state == http.StateClosed {
				s.closed.Delete(c.RemoteAddr().String())
				waiting.(chan time.Time) <- time.Now()
			}
		},
	}
	listener := value(net.Listen("tcp4", fmt.Sprint(":", s.port)))
	go func() { _ = server.Serve(listener) }()

	s.last = netip.MustParsePrefix(podRange).Addr()
	for range podCount {
		s.addresses = append(s.addresses, b.createPod(s))
	}
	must(b.apply(s.cluster, `{apiVersion: v1, kind: Service, metadata: {name: %s, annotations: {%s: Pod}},
  spec: {ports: [{port: 80}]}}`, largeService, v1alpha1.AnnotationTargetType))
	for number := range podCount / podsPerSlice {
		b.applySlice(s, number)
	}
	return server
}

// createPod returns the address of a new Pod that no kubelet runs. The agent uses only addresses that a Pod has.
func (b *bench) createPod(s *podService) netip.Addr {
	s.last = s.last.Next()
	pod := &v1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1.NamespaceDefault, GenerateName: largeService + "-"},
		Spec:       v1.PodSpec{NodeName: "absent", Containers: []v1.Container{{Name: "web", Image: "web"}}},
	}
	must(s.cluster.API.Create(b.ctx, pod))
	pod.Status.PodIPs = []v1.PodIP{{IP: s.last.String()}}
	must(s.cluster.API.Status().Update(b.ctx, pod))
	return s.last
}

func (b *bench) applySlice(s *podService, number int) {
	var endpoints []string
	for _, address := range s.addresses[number*podsPerSlice:][:podsPerSlice] {
		endpoints = append(endpoints, fmt.Sprintf("{addresses: [%s], conditions: {ready: true}}", address))
	}
	must(b.apply(s.cluster, `{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice,
  metadata: {name: %s-%d, labels: {kubernetes.io/service-name: %[1]s}},
  addressType: IPv4, ports: [{port: %[3]d}], endpoints: [%s]}`, largeService, number, s.port, strings.Join(endpoints, ", ")))
}

// replacePod returns the milliseconds until Envoy has closed its idle connection to the old Pod, and lists the new
// one. Waiting for a request to reach one Pod of many would mostly measure chance.
func (b *bench) replacePod(s *podService) float64 {
	replacement := b.createPod(s)
	b.settle()

	host := hostname(largeService)
	pod, connection, _ := strings.Cut(value(post(b.ctx, newClient(host, false), s.url, host)), " ")
	closed := make(chan time.Time, 1)
	s.closed.Store(connection, closed)
	index := slices.Index(s.addresses, netip.MustParseAddrPort(pod).Addr())
	s.addresses[index] = replacement

	start := time.Now()
	b.applySlice(s, index/podsPerSlice)
	var end time.Time
	select {
	case end = <-closed:
	case <-time.After(30 * time.Second):
		must(fmt.Errorf("the connection to the old Pod %s is still open", pod))
	}

	b.every(5*time.Millisecond, "the new Pod", func(ctx context.Context) error {
		if !strings.Contains(value(readAdmin(ctx, s.admin, "/clusters")), fmt.Sprintf("::%s:%d::", replacement, s.port)) {
			end = time.Now()
			return fmt.Errorf("the clusters lack %s", replacement)
		}
		return nil
	})
	return float64(end.Sub(start)) / float64(time.Millisecond)
}

func readAdmin(ctx context.Context, socket, path string) (string, error) {
	transport := &http.Transport{DisableKeepAlives: true}
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
	return send(ctx, &http.Client{Transport: transport}, http.MethodGet, "http://admin"+path, "admin")
}
