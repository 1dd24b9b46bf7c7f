package lan

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/testkit"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const apiServerPort = 6443

// APIServers is a control plane with three real API servers, each on its own host behind the proxies. Faults
// apply to the first one.
type APIServers struct {
	lab *Lab
	// plane has the etcd, and a fourth API server that no fault affects.
	plane   *fleet.Cluster
	servers []*apiServer
	// endpoints counts the calls to Expose.
	endpoints int
}

type apiServer struct {
	*testkit.Process
	address netip.Addr
	// port is the host's port on the Switch, and etcd its connection to etcd.
	port string
	etcd *fleet.Relay
}

// StartAPIServers starts the API servers with the shutdown delay that the guides recommend.
func (l *Lab) StartAPIServers(ctx context.Context) (*APIServers, error) {
	plane, err := l.StartCluster(ctx, testkit.Options{Name: "workload"})
	if err != nil {
		return nil, err
	}

	s := &APIServers{lab: l, plane: plane}
	for i := 1; i <= 3; i++ {
		if err := s.start(fmt.Sprint("server-", i), 60+i); err != nil {
			return nil, err
		}
	}
	return s, s.awaitReady(ctx)
}

func (s *APIServers) start(name string, hostNumber int) error {
	const etcdFlag = "--etcd-servers=http://"
	command := s.plane.APIServer().Command()
	i := slices.IndexFunc(command.Args, func(flag string) bool { return strings.HasPrefix(flag, etcdFlag) })
	etcd, err := netip.ParseAddrPort(strings.TrimPrefix(command.Args[i], etcdFlag))
	if err != nil {
		return err
	}

	host := s.lab.network.Namespace(name)
	server := &apiServer{address: backAddress(hostNumber), port: s.lab.plug(host, "back0", hostNumber)}
	server.etcd, err = s.lab.StartRelay(host, etcd)
	if err != nil {
		return err
	}

	overrides := []string{"--bind-address=0.0.0.0", fmt.Sprint("--secure-port=", apiServerPort), "--shutdown-delay-duration=10s"}
	server.Process, err = s.lab.Run(host, name, command.Path, slices.Concat(command.Args, overrides)...)
	s.servers = append(s.servers, server)
	return err
}

// Addresses returns the IP addresses of the servers.
func (s *APIServers) Addresses() (addresses []string) {
	for _, server := range s.servers {
		addresses = append(addresses, server.address.String())
	}
	return addresses
}

func backAddress(hostNumber int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 2, 0, byte(hostNumber)})
}

func (s *APIServers) awaitReady(ctx context.Context) error {
	for _, server := range s.servers {
		api, closeConnections, err := s.newClient(s.lab.Target, netip.AddrPortFrom(server.address, apiServerPort))
		if err != nil {
			return err
		}
		err = Wait(ctx, server.Name()+" is ready", func() error {
			return api.RESTClient().Get().AbsPath("/readyz").Timeout(apiRequestTimeout).Do(ctx).Error()
		})
		closeConnections()
		if err != nil {
			return err
		}
	}
	return nil
}

// APIEndpoint is a LoadBalancer for the API servers, and clients that are all connected to the first server.
type APIEndpoint struct {
	*APIClients
	servers *APIServers
	name    string
}

// Expose creates a LoadBalancer and its clients. fields are added to its spec, and must include a role.
func (s *APIServers) Expose(ctx context.Context, fields string) (*APIEndpoint, error) {
	const manifest = `{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: %[1]s, namespace: default}, ` +
		`spec: {className: layer2, selector: {matchLabels: {app: %[1]s}}, ports: [{port: %[2]d}], ` +
		`healthCheck: {type: HTTPS, path: /readyz, interval: 1500ms, timeout: 2s}, %[3]s}}`
	s.endpoints++
	e := &APIEndpoint{servers: s, name: fmt.Sprint("api-", s.endpoints)}
	if err := errors.Join(e.setTargets(ctx, "Serving"), s.lab.Apply(ctx, fmt.Sprintf(manifest, e.name, apiServerPort, fields))); err != nil {
		return nil, err
	}
	routes, err := s.lab.Routes(ctx, s.lab.Remote, e.name)
	if err != nil {
		return nil, err
	}
	e.APIClients, err = s.Connect(ctx, netip.AddrPortFrom(routes[0].Address.Addr(), apiServerPort))
	if err != nil {
		return nil, err
	}

	if err := e.setTargets(ctx, "Serving", "Serving", "Serving"); err != nil {
		return nil, err
	}
	time.Sleep(5 * time.Second) // The new targets pass two health checks.
	return e, nil
}

// setTargets lists one API server for each of the states.
func (e *APIEndpoint) setTargets(ctx context.Context, states ...string) error {
	var targets []string
	for i, state := range states {
		server := e.servers.servers[i]
		targets = append(targets, fmt.Sprintf(`{name: %[1]s, uid: %[1]s, state: %[2]s, addresses: [%[3]s]}`, server.Name(), state, server.address))
	}
	const group = `{kind: TargetGroup, metadata: {name: %[1]s, namespace: default, labels: {app: %[1]s}}, spec: {targets: [%[2]s]}}`
	return e.servers.lab.Apply(ctx, fmt.Sprintf(group, e.name, strings.Join(targets, ", ")))
}

// DrainFirst drains the first API server, as a rollout does.
func (e *APIEndpoint) DrainFirst(ctx context.Context) error {
	return e.setTargets(ctx, "Draining", "Serving", "Serving")
}

// Close stops the clients, and deletes the LoadBalancer.
func (e *APIEndpoint) Close(ctx context.Context) error {
	e.Stop()
	l := &clusterv1.LoadBalancer{}
	l.Namespace, l.Name = "default", e.name
	return client.IgnoreNotFound(e.servers.lab.API.Delete(ctx, l))
}

// haproxyConfig has the timeouts and the health check that kubeadm's high availability guide suggests.
const haproxyConfig = `
defaults
  mode tcp
  retries 1
  option redispatch
  timeout connect 5s
  timeout client 35s
  timeout server 35s
  timeout check 10s
listen apiservers
  bind :6443
  balance roundrobin
  option httpchk
  http-check connect ssl
  http-check send meth GET uri /healthz
  http-check expect status 200
`

// StartHAProxy runs HAProxy for the API servers on a new host, and returns its endpoint. Call it once.
func (s *APIServers) StartHAProxy() (netip.AddrPort, error) {
	const hostNumber = 60
	config := haproxyConfig
	for _, server := range s.servers {
		config += fmt.Sprintf("  server %s %s:%d check verify none\n", server.Name(), server.address, apiServerPort)
	}
	path := filepath.Join(s.lab.Dir, "haproxy.cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		return netip.AddrPort{}, err
	}

	host := s.lab.network.Namespace("haproxy")
	s.lab.plug(host, "lan0", hostNumber)
	s.lab.plug(host, "back0", hostNumber)
	host.Route("0.0.0.0/0", "10.1.0.1")
	_, err := s.lab.Run(host, "haproxy", "/usr/sbin/haproxy", "-db", "-f", path)
	return netip.AddrPortFrom(lanAddress(hostNumber, false), apiServerPort), err
}

// Unplug makes the first server's host vanish until Repair.
func (s *APIServers) Unplug() { s.lab.Switch.Down(s.servers[0].port) }

// BlockEtcd separates the first server from etcd until Repair.
func (s *APIServers) BlockEtcd() { s.servers[0].etcd.PauseTraffic() }

// ShutDown stops the first server gracefully, and waits until it has exited. Repair starts it again.
func (s *APIServers) ShutDown(ctx context.Context) error {
	first := s.servers[0]
	if err := first.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-first.Done():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Repair ends all faults, and waits until all servers are ready.
func (s *APIServers) Repair(ctx context.Context) error {
	first := s.servers[0]
	s.lab.Switch.Up(first.port)
	first.etcd.ResumeTraffic()
	if !first.Running() {
		if err := first.Start(); err != nil {
			return err
		}
	}
	return s.awaitReady(ctx)
}
