package main

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/dashboard"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	telemetrystream "fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/traffic"
	"k8s.io/apimachinery/pkg/api/meta"
)

const (
	// requestRate is the number of requests per second that the live view sends to each port.
	requestRate = 40
	// ingressRate is the number of HTTPS requests per second that give the dashboard its latencies.
	ingressRate = 20
	// maxStreams limits how many ports get test traffic, so that the demo cannot overload the
	// machine.
	maxStreams = 16
)

// Run starts the clusters and proxies with an example Service per tenant, and shows live traffic
// until ctx is canceled.
func Run(ctx context.Context, o Options) error {
	out := &screen{out: o.Out, terminal: o.Terminal}
	return withFleet(ctx, o, out, nil, func(f *fleet.Fleet) error {
		endpoint, err := f.StartSecondAPIServer(f.Tenants[0])
		if err != nil {
			return err
		}
		for _, tenant := range f.Tenants {
			if err := f.ApplyExample(ctx, tenant.Cluster, "web.yaml"); err != nil {
				return err
			}
		}
		ingress, err := f.ServeIngress(ctx, f.Tenants[0])
		if err != nil {
			return err
		}
		if err := f.AssignIngressHost(ctx, f.Tenants[0]); err != nil {
			return err
		}
		if err := endpoint.Create(ctx); err != nil {
			return err
		}
		clients, err := startAPIClients(ctx, f, endpoint)
		if err != nil {
			return err
		}
		defer clients.stop()

		printInstructions(out, f, ingress)
		keys := &keyHandler{Fleet: f, out: out, endpoint: endpoint}
		var listener sync.WaitGroup
		defer listener.Wait()
		url, err := startDashboard(ctx, out, f, &listener)
		if err != nil {
			return fmt.Errorf("starting the dashboard: %w", err)
		}
		out.printf("Open the dashboard in a browser:\n  %s\n", url)
		if o.Keys != nil {
			out.printf("%s", keyHelp)
			listener.Go(func() { keys.listen(ctx, o.Keys) })
		}
		out.printf("Press Ctrl-C to stop the demo.\n")
		v := &view{Fleet: f, screen: out, generator: traffic.NewGenerator(), streams: map[servicePort]*stream{}, hubIncomplete: keys.replacingHub.Load}
		v.apiClients, v.apiStream = clients, stream{before: map[string]traffic.Count{}}
		defer v.generator.Stop()
		v.generator.Add(ctx, traffic.Service{Name: ingress.Hostname, Rate: ingressRate, Routes: ingress.Routes})
		v.run(ctx)
		out.printf("Cleaning up ...")
		return nil
	})
}

// startDashboard serves the dashboard on a free port until ctx is canceled.
func startDashboard(ctx context.Context, out *screen, f *fleet.Fleet, running *sync.WaitGroup) (url string, _ error) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return "", err
	}
	config := f.Hub.RESTConfig()
	config.QPS = -1 // The dashboard limits its own reads.
	hub, err := inspect.NewHub(config, scheme)
	if err != nil {
		return "", err
	}
	manager, err := telemetrystream.NewClient(config, telemetrystream.Manager)
	if err != nil {
		return "", err
	}

	l, err := dashboard.Listen("127.0.0.1:0")
	if err != nil {
		return "", err
	}
	running.Go(func() {
		if err := dashboard.Serve(ctx, l, hub, manager.Rates, 10*time.Second); err != nil {
			out.printf("The dashboard stopped: %v", err)
		}
	})
	return fmt.Sprintf("http://%s/", l.Addr()), nil
}

func printInstructions(out *screen, f *fleet.Fleet, ingress fleet.Ingress) {
	out.printf("Kubeconfigs:\n  %-8s %s", "hub", f.Hub.Kubeconfig())
	for _, tenant := range f.Tenants {
		out.printf("  %-8s %s", tenant.Name(), tenant.Kubeconfig())
	}
	curl := "curl"
	if path := f.ClientsNamespace(f.Proxies[0]); path != "" {
		curl = "nsenter --net=" + path + " curl"
	}
	port := f.Network.Port(fleet.WebPort)
	out.printf(`
With kubectl and curl, try this in another terminal:
  export KUBECONFIG=%s
  kubectl scale deployment web --replicas=6
  kubectl expose deployment web --name=store --type=LoadBalancer --port=%d --target-port=8080
  kubectl describe service store
  %s http://ADDRESS:%d/

Request the Ingress "shop" over HTTPS:
  %s %s
`, f.Tenants[0].Kubeconfig(), port, curl, port, curl, strings.Join(ingress.CurlArgs(), " "))
}

// view sends requests to every load balancer and displays the results as a table.
type view struct {
	*fleet.Fleet
	screen        *screen
	generator     *traffic.Generator
	streams       map[servicePort]*stream
	hubIncomplete func() bool
	// apiClients use the control plane endpoint, and apiStream holds their previous counts.
	apiClients *apiClients
	apiStream  stream
	// balancers and groups are the last complete state read from the hub.
	balancers clusterv1.LoadBalancerList
	groups    v1alpha1.TargetGroupList
}

// servicePort is one port of one LoadBalancer.
type servicePort struct {
	tenant, service string
	address         netip.Addr
	port            uint16
}

func (s servicePort) String() string { return fmt.Sprintf("%s/%s:%d", s.tenant, s.service, s.port) }

// stream is the test traffic that the demo sends to one Service port.
type stream struct {
	remove func()
	before map[string]traffic.Count // Request counts per proxy at the previous screen refresh.
}

// run redraws the demo's table of Services and their traffic in the terminal every second, until ctx is
// canceled.
func (v *view) run(ctx context.Context) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			rows, err := v.refresh(ctx)
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				rows = append(rows, "The hub is unreachable; showing its last known state: "+err.Error())
			}
			v.screen.show(rows)
		}
	}
}

// refresh reads the LoadBalancers from the hub, sends test traffic to the ready ones, and returns
// the table rows.
func (v *view) refresh(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 800*time.Millisecond)
	defer cancel()
	balancers, groups := &clusterv1.LoadBalancerList{}, &v1alpha1.TargetGroupList{}
	errHub := v.Hub.API.List(ctx, balancers)
	if errHub == nil {
		errHub = v.Hub.API.List(ctx, groups)
	}
	complete := errHub == nil && !v.hubIncomplete()
	if complete {
		v.balancers, v.groups = *balancers, *groups
	}
	targets := map[string]string{}
	for _, g := range v.groups.Items {
		// After a cluster is rebuilt, the previous cluster's empty group remains for up to a minute.
		if len(g.Spec.Targets) > 0 || targets[g.Namespace] == "" {
			targets[g.Namespace] = g.Status.TargetSummary
		}
	}
	counts := map[string][]traffic.Count{}
	for _, c := range v.generator.Counts() {
		counts[c.Service] = append(counts[c.Service], c)
	}
	rows := []string{fmt.Sprintf("%-24s %-12s %-8s %-10s %s", "SERVICE", "ADDRESS", "TARGETS", "REQUESTS/S", "FAILURES BY PROXY")}
	seen := map[servicePort]bool{}
	for _, b := range v.balancers.Items {
		name := b.Name
		if origin := v1alpha1.OriginOf(&b); origin.Name != "" {
			name = origin.Name
		}
		address := "-"
		if len(b.Status.Addresses) > 0 {
			address = b.Status.Addresses[0].Value
		}
		for _, port := range b.Spec.Ports {
			if port.Mode == clusterv1.ModeHTTP || port.Mode == clusterv1.ModeHTTPS {
				continue
			}
			key := servicePort{tenant: b.Namespace, service: name, port: uint16(port.Port)}
			isEndpoint := b.Labels[v1alpha1.LabelEndpoint] == v.Tenants[0].Name()
			if isEndpoint {
				key.tenant, key.service = b.Name, "kubernetes"
			}
			row := fmt.Sprintf("%-24s %-12s %-8s ", key, address, targets[b.Namespace])
			if problem := portProblem(&b, port.Port); problem != "" {
				rows = append(rows, row+problem)
				continue
			}
			if isEndpoint {
				apiCounts, _ := v.apiClients.results()
				rows = append(rows, row+v.apiStream.describe(apiCounts))
			} else if port.Protocol == clusterv1.ProtocolUDP || port.Protocol == clusterv1.ProtocolSCTP {
				rows = append(rows, row+"ready, but idle: the demo sends only TCP traffic")
			} else if a, err := netip.ParseAddr(address); err == nil {
				key.address = a
				seen[key] = true
				rows = append(rows, row+v.traffic(key, counts[key.String()]))
			}
		}
	}
	if complete {
		v.prune(seen)
	}
	slices.Sort(rows[1:])
	return rows, errHub
}

// portProblem returns the reason why a port is not ready, or "".
func portProblem(b *clusterv1.LoadBalancer, port int32) string {
	for _, p := range b.Status.Ports {
		if p.Port == port && p.Error != "" {
			return p.Error + ": " + p.Message
		}
	}
	ready := meta.FindStatusCondition(b.Status.Conditions, clusterv1.ConditionReady)
	switch {
	case ready == nil:
		return "pending"
	case ready.Status != "True":
		return ready.Reason + ": " + ready.Message
	}
	return ""
}

// traffic returns the demo table's text for one port: the requests since the last refresh, and the total failures
// through each proxy. The first call starts sending requests to the port, unless maxStreams ports already get them.
func (v *view) traffic(key servicePort, counts []traffic.Count) string {
	l := v.streams[key]
	if l == nil && len(v.streams) >= maxStreams {
		return fmt.Sprintf("ready, but idle: the demo sends traffic to at most %d ports", maxStreams)
	}
	if l == nil {
		s := traffic.Service{Name: key.String(), Rate: requestRate, Routes: v.Routes(key.address, key.port)}
		v.streams[key] = &stream{remove: v.generator.Add(context.Background(), s), before: map[string]traffic.Count{}}
		return "pending"
	}
	return l.describe(counts)
}

// describe returns the number of requests since the last call, and the total failures through each proxy.
func (l *stream) describe(counts []traffic.Count) string {
	sent, failed := int64(0), []string{}
	for _, c := range counts {
		sent += c.Sent - l.before[c.Route].Sent
		failed = append(failed, fmt.Sprintf("%s %d", c.Route, c.Failed))
		l.before[c.Route] = c
	}
	return fmt.Sprintf("%-10d %s", sent, strings.Join(failed, "  "))
}

// prune stops the test traffic to ports that were removed or are no longer ready.
func (v *view) prune(seen map[servicePort]bool) {
	for key, l := range v.streams {
		if !seen[key] {
			go l.remove() // Do not wait for pending requests to finish.
			delete(v.streams, key)
		}
	}
}
