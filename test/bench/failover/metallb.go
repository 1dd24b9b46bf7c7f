package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	metalLBDir       = "bin/metallb"
	metalLBNamespace = "metallb-system"
	// MetalLB takes the addresses of the class manual, which the proxies forward but do not announce.
	metalLBObjects = `
{apiVersion: v1, kind: Namespace, metadata: {name: metallb-system}}
{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: lan, namespace: metallb-system}, spec: {addresses: [10.1.15.0/28]}}
{apiVersion: metallb.io/v1beta1, kind: L2Advertisement, metadata: {name: lan, namespace: metallb-system}}`
	// metalLBRejoinTime lets the speakers agree after a host has returned.
	metalLBRejoinTime = 10 * time.Second
)

// besideMetalLB makes the switch drop the packets of a host that has addresses of Fairlead, MetalLB and
// keepalived. The host keeps its carrier, so only missing heartbeats show the fault.
func (b *bench) besideMetalLB() {
	p := b.Proxies[0]
	b.startSpeakers()
	routes := append(b.ownedBy(p, 1), b.keepalived(1, "1"), b.metalLBOwnedBy(p))

	var own, keepalived, metalLB []time.Duration
	for range b.rounds {
		for _, r := range routes {
			b.waitForOwner(r, p)
		}
		must(lan.WaitForResponses(b.ctx, routes))

		reports := b.measure(routes, 0, func() {
			time.Sleep(rand.N(time.Second))
			value(lan.Shell(b.Switch, "ip link set "+p.Port+" nomaster"))
			must(lan.WaitForResponses(b.ctx, routes))
		})
		own = append(own, reports[0].LongestGap)
		keepalived = append(keepalived, reports[1].LongestGap)
		metalLB = append(metalLB, reports[2].LongestGap)

		value(lan.Shell(b.Switch, "ip link set "+p.Port+" master lan0"))
		b.forgetSetbacks(p)
		time.Sleep(metalLBRejoinTime)
	}

	b.results.Note("packets dropped: gap of MetalLB", "s", medianSeconds(metalLB), describeGaps(metalLB))
	b.results.Note("packets dropped: gap of keepalived", "s", medianSeconds(keepalived), describeGaps(keepalived))
	b.addGapRatio("packets dropped: gap of Fairlead, relative to MetalLB's", own, metalLB, packetsDroppedBounds)
}

// startSpeakers runs MetalLB's speaker on each proxy's host, with the settings of its manifests. The speakers
// find each other through their Pods, which no kubelet runs.
func (b *bench) startSpeakers() {
	dir := value(filepath.Abs(metalLBDir))
	must(testkit.Create(b.ctx, b.Hub.RESTConfig(), os.DirFS(filepath.Join(dir, "crd"))))
	must(lan.Wait(b.ctx, "MetalLB is configured", func() error { return b.Apply(b.ctx, metalLBObjects) }))

	hostAddress := func(i int) string { return fmt.Sprint("10.1.0.", 11+i) }
	for i, p := range b.Proxies {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: p.Name()}}
		node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: hostAddress(i)}}
		must(b.API.Create(b.ctx, node))

		pod := &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: metalLBNamespace, Name: p.Name(), Labels: map[string]string{"component": "speaker"}},
			Spec:       corev1.PodSpec{NodeName: p.Name(), Containers: []corev1.Container{{Name: "speaker", Image: "speaker"}}},
		}
		must(lan.Wait(b.ctx, "the namespace accepts Pods", func() error { return b.API.Create(b.ctx, pod) }))
		pod.Status.PodIP = hostAddress(i)
		must(b.API.Status().Update(b.ctx, pod))
	}

	for i, p := range b.Proxies {
		value(b.Run(p.Host, "speaker-"+p.Name(), "/usr/bin/env", "KUBECONFIG="+b.Hub.Kubeconfig(), filepath.Join(dir, "speaker"),
			"--namespace="+metalLBNamespace, "--node-name="+p.Name(), "--pod-name="+p.Name(),
			"--ml-bindaddr="+hostAddress(i), "--ml-labels=component=speaker"))
	}
	time.Sleep(metalLBRejoinTime)
}

// metalLBOwnedBy creates Services until the speaker on p announces one. It sets their addresses, as MetalLB's
// controller would.
func (b *bench) metalLBOwnedBy(p *lan.Proxy) traffic.Route {
	const manifests = `{apiVersion: v1, kind: Service, metadata: {name: NAME, namespace: default}, spec: {type: LoadBalancer, ports: [{port: 80}]}}
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: NAME, namespace: default, labels: {kubernetes.io/service-name: NAME}}, ` +
		`addressType: IPv4, endpoints: [{addresses: [10.2.0.50], conditions: {ready: true}}]}`

	for i := 0; ; i++ {
		name := fmt.Sprint("metallb-", i)
		must(b.Apply(b.ctx, lan.LoadBalancer(name, "className: manual")+"\n"+strings.ReplaceAll(manifests, "NAME", name)))
		route := value(b.Routes(b.ctx, b.Router, name))[0]

		service := &corev1.Service{}
		must(b.API.Get(b.ctx, client.ObjectKey{Namespace: "default", Name: name}, service))
		service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: route.Name}}
		must(b.API.Status().Update(b.ctx, service))
		if value(b.Owner(b.ctx, route.Address.Addr(), nil)) == p {
			return route
		}
	}
}
