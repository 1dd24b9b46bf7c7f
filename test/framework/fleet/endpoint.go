package fleet

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// endpointClass allows the loopback addresses of a fleet's API servers as targets.
const endpointClass = `{apiVersion: fairlead.dev/v1alpha1, kind: LoadBalancerClass, metadata: {name: control-planes},
  spec: {proxy: {pool: edge, targetRanges: [{cidrs: [%s]}]}, addressPools: [public]}}`

// APIEndpoint is a control plane endpoint in front of two API servers of a tenant. The tenant's own components
// use the first server directly.
type APIEndpoint struct {
	Tenant  *Tenant
	Address netip.AddrPort
	// Servers holds the addresses at which the proxies reach the two servers.
	Servers [2]netip.Addr

	fleet  *Fleet
	second *Component
}

// StartSecondAPIServer starts another API server for a tenant, without waiting for it. Call Create next.
func (f *Fleet) StartSecondAPIServer(t *Tenant) (*APIEndpoint, error) {
	// The delay lets two health checks fail before the server closes its port.
	process, second, err := t.AddAPIServer("--shutdown-delay-duration=4s")
	if err != nil {
		return nil, err
	}
	e := &APIEndpoint{Tenant: t, fleet: f, second: superviseProcess(process, f.recordCrash)}
	t.components = append(t.components, e.second)

	for i, server := range []netip.AddrPort{t.APIServerAddress(), second} {
		e.Servers[i] = server.Addr()
		if w := f.Network.topology; w != nil {
			// The proxies cannot reach the host's loopback addresses, so two nodes stand in for the servers.
			e.Servers[i] = t.Nodes()[i].Address
			listener, err := w.nodesHost().Listen("tcp", netip.AddrPortFrom(e.Servers[i], server.Port()).String())
			if err != nil {
				return nil, err
			}
			f.Defer(NewRelay(listener, server).Close)
		}
	}
	return e, nil
}

// Create runs "fairlead endpoint create", and waits until both servers get traffic.
func (e *APIEndpoint) Create(ctx context.Context) error {
	out, err := e.runCreate(ctx, "--output=json")
	if err != nil {
		return err
	}
	var result struct{ Endpoint netip.AddrPort }
	if err := json.Unmarshal(out, &result); err != nil {
		return fmt.Errorf("reading the output of fairlead endpoint create: %w", err)
	}
	e.Address = result.Endpoint
	return e.WaitForServers(ctx, 2)
}

// Restore applies the endpoint's objects to a replaced hub, as a GitOps controller would.
func (e *APIEndpoint) Restore(ctx context.Context) error {
	out, err := e.runCreate(ctx, "--virtual-ip="+e.Address.Addr().String(), "--dry-run", "--output=json")
	if err != nil {
		return err
	}
	list := &unstructured.UnstructuredList{}
	if err := list.UnmarshalJSON(out); err != nil {
		return err
	}
	for i := range list.Items {
		if err := e.fleet.Hub.Apply(ctx, &list.Items[i]); err != nil {
			return err
		}
	}
	return nil
}

func (e *APIEndpoint) runCreate(ctx context.Context, flags ...string) ([]byte, error) {
	class, err := parseManifest(fmt.Appendf([]byte("---\n"), endpointClass, netip.PrefixFrom(e.Servers[0], 24).Masked()))
	if err != nil {
		return nil, err
	}
	if err := e.fleet.Hub.Apply(ctx, class...); err != nil {
		return nil, err
	}

	port := strconv.Itoa(int(e.Tenant.APIServerAddress().Port()))
	args := []string{
		"endpoint", "create", e.Tenant.Name(), e.Servers[0].String(), e.Servers[1].String(),
		"--class=control-planes", "--port=" + port, "--server-port=" + port,
	}
	var messages bytes.Buffer
	command := e.fleet.Command(ctx, slices.Concat(args, flags)...)
	command.Stderr = &messages
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("fairlead endpoint create: %w\n%s%s", err, out, &messages)
	}
	return out, nil
}

// WaitForServers waits until the hub reports the given number of the two servers as active.
func (e *APIEndpoint) WaitForServers(ctx context.Context, active int) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	want := fmt.Sprintf("%d/2", active)
	return poll.Until(ctx, 100*time.Millisecond, want+" active API servers", func(ctx context.Context) error {
		g := &v1alpha1.TargetGroup{}
		err := e.fleet.Hub.API.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: e.Tenant.Name()}, g)
		if err == nil && g.Status.TargetSummary != want {
			return fmt.Errorf("got %q: %+v", g.Status.TargetSummary, g.Status.Targets)
		}
		return err
	})
}

// StopServer shuts the second API server down gracefully.
func (e *APIEndpoint) StopServer(ctx context.Context) error {
	e.second.DisableRestart()
	return e.second.Process.Stop(ctx)
}

// StartServer starts the second API server after StopServer.
func (e *APIEndpoint) StartServer() error { return e.second.Start() }

// NewClient returns a client that keeps its own connection to the endpoint through a proxy.
func (e *APIEndpoint) NewClient(p *Proxy) (rest.Interface, error) {
	route := p.Route(e.Address.Addr(), e.Address.Port())
	config := e.Tenant.RESTConfig()
	config.Host = "https://" + route.Address.String()
	config.ServerName = "kubernetes.default.svc" // The certificate is older than the endpoint.
	config.Dial = (&net.Dialer{}).DialContext    // Without a Dial function, client-go shares connections between clients.
	if route.Dial != nil {
		config.Dial = route.Dial
	}

	clients, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	return clients.RESTClient(), nil
}
