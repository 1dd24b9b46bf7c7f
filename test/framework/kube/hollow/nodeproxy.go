package hollow

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubernetes/pkg/proxy"
	"k8s.io/kubernetes/pkg/proxy/healthcheck"
)

const (
	// healthTimeout is how long an update can be pending before /healthz fails. It matches
	// kube-proxy's default.
	healthTimeout = time.Minute
	// listenRetryInterval is the delay before retrying a port that failed to open.
	listenRetryInterval = 100 * time.Millisecond
)

// nodeProxy simulates kube-proxy for one node and IP family. Informer events update the change
// trackers, and the run goroutine opens and closes ports for the Services that changed.
type nodeProxy struct {
	node          string
	address       netip.Addr
	family        v1.IPFamily
	pods          podFinder
	log           *slog.Logger
	health        *healthcheck.ProxyHealthServer
	syncRequested chan struct{} // capacity 1

	mu     sync.Mutex // guards alive and labels, which event handlers write
	alive  bool
	labels map[string]string

	services  *proxy.ServiceChangeTracker
	endpoints *proxy.EndpointsChangeTracker

	// Only the run goroutine accesses the fields below.
	serviceMap   proxy.ServicePortMap
	endpointsMap proxy.EndpointsMap
	dirty        map[proxy.ServicePortName]bool
	serving      bool              // whether the node was alive at the last sync
	nodeLabels   map[string]string // the node's labels at the last sync
	nodePorts    map[proxy.ServicePortName]*nodePort
	checks       *healthChecks
}

// podFinder looks up a running Pod by IP address. It returns nil if there is none.
type podFinder interface{ podByIP(ip string) *pod }

// newNodeProxies returns one nodeProxy for each of a node's addresses.
func newNodeProxies(n *node, pods podFinder, log *slog.Logger) []*nodeProxy {
	health := healthcheck.NewProxyHealthServer("", healthTimeout, n)
	all := []*nodeProxy{}
	for _, a := range n.spec.addresses() {
		all = append(all, newNodeProxy(n.spec, a, health, pods, log))
	}
	return all
}

func newNodeProxy(node NodeSpec, address netip.Addr, health *healthcheck.ProxyHealthServer, pods podFinder, log *slog.Logger) *nodeProxy {
	family := v1.IPv6Protocol
	if address.Is4() {
		family = v1.IPv4Protocol
	}
	p := &nodeProxy{
		node:          node.Name,
		address:       address,
		family:        family,
		pods:          pods,
		log:           log,
		health:        health,
		syncRequested: make(chan struct{}, 1),
		serviceMap:    proxy.ServicePortMap{},
		endpointsMap:  proxy.EndpointsMap{},
		dirty:         map[proxy.ServicePortName]bool{},
		nodePorts:     map[proxy.ServicePortName]*nodePort{},
	}
	p.checks = newHealthChecks(address, node.HealthzPort, p.health, log)
	p.services = proxy.NewServiceChangeTracker(family, nil, p.serviceChanged)
	p.endpoints = proxy.NewEndpointsChangeTracker(family, node.Name, nil, p.endpointsChanged)
	return p
}

func (p *nodeProxy) onService(old, current *v1.Service) {
	if p.services.Update(old, current) {
		p.queue()
	}
}

func (p *nodeProxy) onSlice(s *discovery.EndpointSlice, removed bool) {
	if p.endpoints.EndpointSliceUpdate(s, removed) {
		p.queue()
	}
}

func (p *nodeProxy) setNode(alive bool, labels map[string]string) {
	p.mu.Lock()
	same := p.alive == alive && maps.Equal(p.labels, labels)
	p.alive, p.labels = alive, labels
	p.mu.Unlock()
	if !same {
		p.queue()
	}
}

func (p *nodeProxy) queue() {
	p.health.QueuedUpdate(p.family)
	select {
	case p.syncRequested <- struct{}{}:
	default:
	}
}

// run syncs after every change until ctx is canceled, and then closes all ports. Call it only after
// the informer caches have synced.
func (p *nodeProxy) run(ctx context.Context) {
	retry := time.NewTimer(0) // Run the first sync immediately.
	defer retry.Stop()
	defer p.closeAll()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.syncRequested:
		case <-retry.C:
		}
		if !p.sync() {
			retry.Reset(listenRetryInterval)
		}
	}
}

// sync applies the pending changes. It returns false if it failed to open a port.
func (p *nodeProxy) sync() bool {
	p.mu.Lock()
	alive, labels := p.alive, p.labels
	p.mu.Unlock()

	p.serviceMap.Update(p.services)
	p.endpointsMap.Update(p.endpoints)
	if alive != p.serving || !maps.Equal(labels, p.nodeLabels) {
		for name := range p.serviceMap {
			p.dirty[name] = true
		}
		p.serving, p.nodeLabels = alive, labels
	}

	// Close ports before opening new ones, because a port number may have moved to another Service.
	open := map[proxy.ServicePortName]portPlan{}
	for name := range p.dirty {
		plan, wanted := p.plan(name)
		port := p.nodePorts[name]
		switch {
		case port != nil && wanted && port.number == plan.number:
			port.setBackends(plan.backends, plan.affinity)
		case port != nil:
			port.close()
			delete(p.nodePorts, name)
		}
		if wanted && p.nodePorts[name] == nil {
			open[name] = plan
		}
	}
	clear(p.dirty)
	allOpened := p.checks.sync(alive)
	for name, plan := range open {
		port, err := openNodePort(name.Protocol, netip.AddrPortFrom(p.address, plan.number), p.pods)
		if err != nil {
			p.log.Error("failed to open node port", "service", name.String(), "protocol", name.Protocol, "port", plan.number, "err", err)
			p.dirty[name] = true
			allOpened = false
			continue
		}
		port.setBackends(plan.backends, plan.affinity)
		go port.serve()
		p.nodePorts[name] = port
	}
	if allOpened {
		p.health.Updated(p.family)
	}
	return allOpened
}

// portPlan is the desired state of a node port.
type portPlan struct {
	number   uint16
	backends []proxy.Endpoint
	affinity time.Duration // zero disables session affinity
}

// plan returns the desired state of a Service's node port, or false if it should be closed on this
// node.
func (p *nodeProxy) plan(name proxy.ServicePortName) (portPlan, bool) {
	info, ok := p.serviceMap[name]
	if !ok || !p.serving || info.NodePort() == 0 || info.Protocol() == v1.ProtocolSCTP {
		return portPlan{}, false
	}
	cluster, local, _, _ := proxy.CategorizeEndpoints(p.endpointsMap[name], info, p.node, p.nodeLabels)
	plan := portPlan{number: uint16(info.NodePort()), backends: cluster}
	if info.ExternalPolicyLocal() {
		plan.backends = local
	}
	if info.SessionAffinityType() == v1.ServiceAffinityClientIP {
		plan.affinity = time.Duration(info.StickyMaxAgeSeconds()) * time.Second
	}
	return plan, len(plan.backends) > 0
}

// serviceChanged is called by serviceMap.Update for each changed Service.
func (p *nodeProxy) serviceChanged(previous, current proxy.ServicePortMap) {
	var service types.NamespacedName
	for _, m := range []proxy.ServicePortMap{previous, current} {
		for name := range m {
			p.dirty[name] = true
			service = name.NamespacedName
		}
	}
	p.checks.setPort(service, current.HealthCheckNodePorts()[service])
}

// endpointsChanged is called by endpointsMap.Update for each Service with changed endpoints.
func (p *nodeProxy) endpointsChanged(previous, current proxy.EndpointsMap) {
	var service types.NamespacedName
	for _, m := range []proxy.EndpointsMap{previous, current} {
		for name := range m {
			p.dirty[name] = true
			service = name.NamespacedName
		}
	}
	p.checks.setLocalEndpoints(service, current.LocalReadyEndpoints()[service])
}

func (p *nodeProxy) closeAll() {
	for _, port := range p.nodePorts {
		port.close()
	}
	p.checks.closeAll()
}
