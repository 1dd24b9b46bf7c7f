// Package apiproxy forwards a node's connections directly to the cluster's API servers, so that the kubelet
// does not depend on the API load balancer. It needs no hub. It finds the API servers in EndpointSlices, and
// uses the load balancer only as a fallback while none of them is known or healthy.
//
// Start reading at Run.
package apiproxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/util/wake"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	discoveryclient "k8s.io/client-go/kubernetes/typed/discovery/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

// retryInterval is the time between lookups of the fallback, and between attempts to read the kubeconfig.
const retryInterval = 5 * time.Second

// Options configures Run.
type Options struct {
	Listen netip.AddrPort
	// Namespace and Service name the Service of the API servers. Its port is named https, or is the first.
	Namespace, Service string
	// Config returns the credentials for reading EndpointSlices. It is retried until it succeeds,
	// because a joining node has none yet.
	Config func() (*rest.Config, error)
	// FallbackHost and FallbackPort are the load balancer.
	FallbackHost string
	FallbackPort uint16
	// StateFile keeps the API servers' addresses across restarts.
	StateFile string
	Dataplane dataplane.Dataplane
	Health    *health.Checker
	Logger    *slog.Logger
}

// servers is a set of addresses that serve the API on one port. The addresses are sorted.
type servers struct {
	Addresses []netip.Addr `json:"addresses"`
	Port      uint16       `json:"port"`
}

func (s servers) equal(o servers) bool {
	return s.Port == o.Port && slices.Equal(s.Addresses, o.Addresses)
}

func (s servers) check() lb.Check {
	return lb.Check{
		Kind: lb.CheckHTTPS, Port: s.Port, Path: "/readyz", Lenient: true,
		Interval: 2 * time.Second, Timeout: 2 * time.Second, Rise: 1, Fall: 2,
	}
}

func (s servers) probes() []lb.Probe {
	var probes []lb.Probe
	for _, a := range s.Addresses {
		probes = append(probes, lb.Probe{Check: s.check(), Address: a})
	}
	return probes
}

func (s servers) usable(h lb.Health) bool {
	return slices.ContainsFunc(s.Addresses, func(a netip.Addr) bool { return h.Status(s.check(), a) != lb.Unhealthy })
}

// Run serves until ctx ends. Whenever the API servers, the fallback's addresses or their health change, it
// chooses between the API servers and the fallback, and updates the data plane. It returns an error if it
// cannot listen, or if the data plane fails.
func Run(ctx context.Context, o Options) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var tracked, fallback, current servers
	b, err := os.ReadFile(o.StateFile)
	if err == nil {
		err = json.Unmarshal(b, &tracked)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Logger.Warn("ignoring the saved API servers", "file", o.StateFile, "err", err)
	}
	endpoints, resolved := make(chan servers), make(chan servers)
	go o.watch(ctx, endpoints)
	go wait.UntilWithContext(ctx, func(ctx context.Context) { o.resolve(ctx, resolved) }, retryInterval)
	applied := &lb.Config{}
	if _, err := o.Dataplane.Recover(ctx, applied); err != nil {
		return err
	}
	for {
		probes := map[lb.Probe]struct{}{}
		for _, p := range append(tracked.probes(), fallback.probes()...) {
			probes[p] = struct{}{}
		}
		// The other servers and the fallback show whether status 403 means that a server is starting.
		peers := lb.Fallbacks{tracked.check(): {{Nodes: tracked.Addresses, OtherPeers: fallback.probes()}}}
		peers[fallback.check()] = append(peers[fallback.check()], &lb.Fallback{Nodes: fallback.Addresses})
		o.Health.SetFallbacks(name, peers)
		o.Health.SetProbes(map[lb.TenantID]map[lb.Probe]struct{}{name: probes})
		statuses, chosen := o.Health.Statuses(), tracked
		if !tracked.usable(statuses) && (fallback.usable(statuses) || len(tracked.Addresses) == 0) {
			chosen = fallback
		}
		if !chosen.equal(current) {
			o.Logger.Info("changed the API servers", "addresses", chosen.Addresses, "port", chosen.Port, "fallback", !chosen.equal(tracked))
		}
		next := config(o.Listen, chosen, statuses)
		outcome, err := o.Dataplane.Apply(ctx, next, lb.Diff(applied, next))
		if len(outcome.Rejected) > 0 {
			err = fmt.Errorf("cannot listen on %s: %s", o.Listen, outcome.Rejected[0].Message)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		applied, current = next, chosen
		select {
		case <-ctx.Done():
			return nil
		case <-o.Health.Changed():
		case fallback = <-resolved:
		case s := <-endpoints:
			// Keep the last list if the Service is deleted, because that also removes the load balancer.
			if len(s.Addresses) > 0 && !s.equal(tracked) {
				tracked = s
				o.save(s)
			}
		}
	}
}

func (o *Options) save(s servers) {
	b, err := json.Marshal(s)
	if err == nil {
		err = checkpoint.ReplaceFile(checkpoint.OS{}, o.StateFile, b, checkpoint.Synced)
	}
	if err != nil {
		o.Logger.Error("failed to save the API servers", "file", o.StateFile, "err", err)
	}
}

// name identifies the only tenant, pool and group of the configuration.
const name = "api"

// config returns a data plane configuration with a single TCP port that forwards to s.
func config(listen netip.AddrPort, s servers, statuses lb.Health) *lb.Config {
	group := &lb.Group{ID: name}
	for _, a := range s.Addresses {
		group.Targets = append(group.Targets, lb.Target{UID: name, Name: a.String(), Address: a, Weight: 1, Ready: true, DrainTimeout: lb.DrainUnset})
	}
	id := lb.FrontendID{Tenant: name, LoadBalancer: name, Address: listen.Addr(), Protocol: lb.TCP, Port: listen.Port()}
	return &lb.Config{
		Health:    statuses,
		Listeners: []*lb.Listener{{Socket: id.Socket(), Frontends: []lb.FrontendID{id}}},
		Tenants: map[lb.TenantID]*lb.Snapshot{name: {
			Frontends: []*lb.Frontend{{ID: id, Pool: name}},
			Pools:     map[lb.PoolID]*lb.Pool{name: {ID: name, Group: name, Port: s.Port, Check: s.check(), Hash: lb.HashFlow, FailOpen: true}},
			Groups:    map[lb.GroupID]*lb.Group{name: group},
		}},
	}
}

// send sorts the addresses of s, and sends it unless ctx ends first.
func send(ctx context.Context, to chan<- servers, s servers) {
	slices.SortFunc(s.Addresses, netip.Addr.Compare)
	s.Addresses = slices.Compact(s.Addresses)
	select {
	case to <- s:
	case <-ctx.Done():
	}
}

// resolve looks up the cluster's API load balancer, which Run uses as a fallback while no API server is known
// or healthy, and sends its addresses. After a failed lookup, it sends nothing, so Run keeps the previous
// ones.
func (o *Options) resolve(ctx context.Context, to chan<- servers) {
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", o.FallbackHost)
	if err != nil {
		o.Logger.Warn("failed to resolve the fallback", "err", err)
		return
	}
	s := servers{Port: o.FallbackPort}
	for _, a := range found {
		s.Addresses = append(s.Addresses, a.Unmap())
	}
	send(ctx, to, s)
}

// client returns a client that connects through this proxy instead of the load balancer. It still verifies
// the server's certificate against the name in the kubeconfig.
func (o *Options) client() (*discoveryclient.DiscoveryV1Client, error) {
	cfg, err := o.Config()
	if err != nil {
		return nil, err
	}
	server, err := url.Parse(cfg.Host)
	if err != nil {
		return nil, err
	}
	cfg.Host, cfg.ServerName = "https://"+o.Listen.String(), cmp.Or(cfg.ServerName, server.Hostname())
	return discoveryclient.NewForConfig(cfg)
}

// watch sends the Service's endpoints whenever they change. It includes those that are not ready:
// readiness is stale when the cluster recovers from an outage, and the health checks replace it.
func (o *Options) watch(ctx context.Context, to chan<- servers) {
	var api *discoveryclient.DiscoveryV1Client
	if wait.PollUntilContextCancel(ctx, retryInterval, true, func(context.Context) (done bool, err error) {
		if api, err = o.client(); err != nil {
			o.Logger.Warn("cannot read EndpointSlices yet", "err", err)
		}
		return err == nil, nil
	}) != nil {
		return
	}
	changed := make(chan struct{}, 1)
	signal := func(any) { wake.Signal(changed) }
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewFilteredListWatchFromClient(api.RESTClient(), "endpointslices", o.Namespace, func(l *metav1.ListOptions) {
			l.LabelSelector = discoveryv1.LabelServiceName + "=" + o.Service
		}),
		ObjectType: &discoveryv1.EndpointSlice{},
		Handler:    cache.ResourceEventHandlerFuncs{AddFunc: signal, UpdateFunc: func(_, _ any) { signal(nil) }, DeleteFunc: signal},
	})
	go informer.RunWithContext(ctx)
	for cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) && ctx.Err() == nil {
		var s servers
		for _, item := range store.List() {
			slice := item.(*discoveryv1.EndpointSlice)
			if len(slice.Ports) == 0 || slice.Ports[0].Port == nil {
				continue
			}
			s.Port = uint16(*slice.Ports[0].Port)
			if i := slices.IndexFunc(slice.Ports, func(p discoveryv1.EndpointPort) bool { return p.Name != nil && *p.Name == "https" && p.Port != nil }); i >= 0 {
				s.Port = uint16(*slice.Ports[i].Port)
			}
			for _, e := range slice.Endpoints {
				if a, err := netip.ParseAddr(e.Addresses[0]); err == nil {
					s.Addresses = append(s.Addresses, a)
				}
			}
		}
		if len(s.Addresses) == 0 {
			o.Logger.Warn("the Service has no endpoints; check --service", "service", o.Namespace+"/"+o.Service)
		}
		send(ctx, to, s)
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}
