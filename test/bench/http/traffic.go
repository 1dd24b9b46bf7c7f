package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/fleet"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const layer4Port = 20000

// accuracy compares the agent's metrics with what clients sent while the proxy restarted.
func (b *bench) accuracy() {
	b.start("accuracy")
	b.startBackend(1)
	host := hostname("shop")
	must(b.applyIngress("shop", "static-0", ""))
	targets := []struct {
		name, url, metric string
		before, answered  float64
	}{
		{name: "HTTP requests", url: fmt.Sprintf("http://%s:%d/", b.address(), httpPort), metric: "fairlead_http_requests_total"},
		{name: "connections", url: b.createLoadBalancers(1)[0], metric: "fairlead_connections_total"},
	}
	for i, target := range targets {
		b.await(target.url, host)
		targets[i].before = b.settledSum(target.metric)
	}

	ctx, stop := context.WithCancel(b.ctx)
	defer stop()
	var clients errgroup.Group
	for i, target := range targets {
		clients.Go(func() error {
			c := newClient(host, false)
			for backoff.Sleep(ctx, time.Millisecond) {
				if _, err := post(b.ctx, c, target.url, host); err == nil {
					targets[i].answered++
				}
			}
			return nil
		})
	}
	b.sleep(9 * time.Second)
	must(b.Proxies[0].Stop(b.ctx))
	b.sleep(2 * time.Second)
	must(b.Proxies[0].Start())
	b.sleep(9 * time.Second)
	stop()
	must(clients.Wait())

	for _, target := range targets {
		counted := b.settledSum(target.metric) - target.before
		deviation := 100 * math.Abs(counted/target.answered-1)
		details := fmt.Sprintf("the agent counted %.0f of %.0f", counted, target.answered)
		b.results.Add("accuracy: error in "+target.name+" across a proxy restart", "%", deviation, countErrorPercentBounds, details)
	}
}

// settledSum returns the sum of one of the agent's metrics once it has stopped changing.
func (b *bench) settledSum(metric string) float64 {
	last := -1.0
	b.every(12*time.Second, metric+" to settle", func(ctx context.Context) error {
		previous := last
		last = value(b.tenant.SumMetric(ctx, metric))
		if last != previous {
			return errors.New("it has changed")
		}
		return nil
	})
	return last
}

// top measures how soon a running `fairlead top` shows that an idle load balancer has traffic. All
// load balancers have had traffic before, so each has counters and a row.
func (b *bench) top() {
	b.start("top")
	b.startBackend(1)
	urls := b.createLoadBalancers(b.loadBalancers)
	for _, url := range urls {
		b.await(url, "web")
	}

	ctx, stop := context.WithTimeout(b.ctx, 10*time.Minute)
	command := exec.CommandContext(ctx, binary("fairlead"), "top", "-A", "-w", "--limit=50", "-o=json", "--kubeconfig="+b.tenant.Kubeconfig())
	command.Stderr = os.Stderr
	snapshots := json.NewDecoder(value(command.StdoutPipe()))
	must(command.Start())
	defer command.Wait()
	defer stop()
	waitFor := func(done func(telemetry.Snapshot) bool) {
		for {
			var snapshot telemetry.Snapshot
			must(snapshots.Decode(&snapshot))
			if done(snapshot) {
				return
			}
		}
	}
	waitFor(func(s telemetry.Snapshot) bool {
		return len(s.Objects)+s.Omitted == len(urls) && s.Total.PerSecond() == 0
	})

	var delays []float64
	for i := range b.rounds {
		b.sleep(rand.N(time.Second))
		started := time.Now()
		b.await(urls[i], "web")
		busy := func(o telemetry.ObjectRates) bool { return o.Name == loadBalancerName(i) && o.PerSecond() > 0 }
		waitFor(func(s telemetry.Snapshot) bool { return slices.ContainsFunc(s.Objects, busy) })
		delays = append(delays, time.Since(started).Seconds())
	}
	name := fmt.Sprintf("top: longest time to show a change among %d load balancers", len(urls))
	details := fmt.Sprintf("median of %d changes: %.1f s", len(delays), stats.IntervalOf(delays).Median)
	b.results.Add(name, "s", slices.Max(delays), topSecondsBounds, details)
}

func loadBalancerName(i int) string { return fmt.Sprint("web-", i) }

// createLoadBalancers creates LoadBalancers for the first node port in the hub, and returns their URLs.
func (b *bench) createLoadBalancers(count int) (urls []string) {
	large := metav1.ObjectMeta{Name: "large"}
	pool := v1alpha1.AddressPoolSpec{Ranges: []string{b.Network.LargeRange().String()}}
	must(b.Hub.API.Create(b.ctx, &v1alpha1.AddressPool{ObjectMeta: large, Spec: pool}))
	class := v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: fleet.ProxyPool}, AddressPools: []string{large.Name}}
	must(b.Hub.API.Create(b.ctx, &v1alpha1.LoadBalancerClass{ObjectMeta: large, Spec: class}))

	cluster, err := b.ClusterID(b.ctx, b.tenant)
	must(err)
	template := servicespec.Build(cluster, &corev1.Service{Spec: corev1.ServiceSpec{
		Type:       corev1.ServiceTypeLoadBalancer,
		IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol},
		Ports:      []corev1.ServicePort{{Name: "http", Protocol: corev1.ProtocolTCP, Port: layer4Port, NodePort: firstNodePort}},
	}}, large.Name, nil)

	urls = make([]string, count)
	var group errgroup.Group
	group.SetLimit(8)
	for i := range count {
		meta := metav1.ObjectMeta{Namespace: b.tenant.Name(), Name: loadBalancerName(i), Finalizers: []string{clusterv1.Finalizer}}
		group.Go(func() error {
			return b.Hub.API.Create(b.ctx, &clusterv1.LoadBalancer{ObjectMeta: meta, Spec: *template.Spec.DeepCopy()})
		})
	}
	must(group.Wait())

	for i := range count {
		l := &clusterv1.LoadBalancer{}
		b.until("the address of "+loadBalancerName(i), func(ctx context.Context) error {
			err := b.Hub.API.Get(ctx, client.ObjectKey{Namespace: b.tenant.Name(), Name: loadBalancerName(i)}, l)
			if err == nil && len(l.Status.Addresses) == 0 {
				return fmt.Errorf("got conditions %v", l.Status.Conditions)
			}
			return err
		})
		urls[i] = fmt.Sprintf("http://%s/", netip.AddrPortFrom(netip.MustParseAddr(l.Status.Addresses[0].Value), layer4Port))
		if (i+1)%1000 == 0 {
			fmt.Fprintf(os.Stderr, "%d of %d load balancers have an address\n", i+1, count)
		}
	}
	return urls
}
