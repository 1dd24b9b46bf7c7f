package main

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/app"
	"github.com/spf13/cobra"
)

func newProxyCommand(log *app.LogOptions) *cobra.Command {
	o := app.ProxyOptions{}
	c := &cobra.Command{
		Use:   "proxy",
		Short: "Run a proxy that forwards load balancer traffic on this host",
		Long: `Run a proxy that serves all LoadBalancers whose class uses the proxy pool --pool. The proxy
registers a Proxy object in the hub and reports its status there. It keeps serving while the hub is
unreachable. With --state-dir, it can also start without the hub.

By default, the proxy forwards TCP and UDP with nftables, which requires CAP_NET_ADMIN and
CAP_NET_RAW, and configures an Envoy that runs beside it. Without Envoy, only HTTP and HTTPS ports
fail. To run without privileges and Envoy, use --dataplane=builtin --http-dataplane=builtin.

On SIGTERM, the proxy closes its listeners and drains connections for up to --shutdown-timeout. The
hub expects it to return. To remove it permanently, use "fairlead proxy decommission".

The nftables data plane keeps forwarding while the proxy restarts. The builtin data plane closes its
connections, so run "kubectl fairlead drain proxy" first. Connections with the PROXY protocol close
with both.`,
		Args: cobra.NoArgs,
		RunE: runWithLogger(log, func(ctx context.Context, logger *slog.Logger) error {
			o.Logger = logger
			return app.RunProxy(ctx, o)
		}),
	}
	host, _ := os.Hostname() // If this fails, the user must set --name.
	f := c.Flags()
	f.StringVar(&o.Kubeconfig, "kubeconfig", "", "path to the hub's kubeconfig (default: $KUBECONFIG, ~/.kube/config or in-cluster config)")
	f.StringVar(&o.Context, "context", "", "name of the kubeconfig context to use")
	f.StringVar(&o.Name, "name", host, "name of this proxy, unique in the hub")
	f.StringVar(&o.Pool, "pool", "", "proxy pool to join; all proxies in a pool serve the same addresses")
	f.StringVar(&o.Zone, "zone", "", "topology zone of this host")
	f.StringSliceVar(&o.Addresses, "address", nil, "IP addresses at which clients reach this host; used by AddressPools with spec.proxyHosts")
	f.StringSliceVar(&o.AllowTargets, "allow-targets", nil, "CIDRs in which load balancer, loopback, link-local and cloud metadata addresses, the kubelet's ports, and all ports of this host, can be targets; the ranges of Tenants and classes still apply")
	f.StringSliceVar(&o.HostTargetPorts, "host-target-ports", nil, "ports and port ranges on which this host and the hub's control plane nodes can be targets (default: 10256,30000-32767, and 6443 in namespaces without a Tenant)")
	f.StringVar(&o.Dataplane, "dataplane", "nftables", "data plane that forwards traffic: "+strings.Join(app.Dataplanes(), ", "))
	f.StringVar(&o.HTTP.Dataplane, "http-dataplane", "envoy", "data plane that serves Ingresses and Gateways: "+strings.Join(app.HTTPDataplanes(), ", "))
	f.IntVar(&o.HTTP.ConnectionsPerClient, "http-connections-per-client", app.DefaultHTTPConnectionsPerClient,
		"maximum connections from one IPv4 address or IPv6 /64 to shared HTTP and HTTPS ports, and to each tenant's own; with 0, only shared ports limit clients, while the proxy is nearly full")
	f.BoolVar(&o.HTTP.AccessLog, "access-log", false, "write one line of JSON per HTTP request to standard output; Envoy writes to its own standard output")
	f.StringVar(&o.HTTP.Collector.Endpoint, "otlp-endpoint", "", "HOST:PORT of an OpenTelemetry collector to which Envoy exports with OTLP over gRPC")
	f.BoolVar(&o.HTTP.Collector.Logs, "otlp-logs", true, "send a log record for each HTTP request to --otlp-endpoint")
	f.Float64Var(&o.HTTP.Collector.TracePercent, "otlp-trace-percent", 0, "percentage of HTTP requests that start a sampled trace; 0 disables tracing")
	f.BoolVar(&o.HTTP.Collector.TLS, "otlp-tls", false, "connect to --otlp-endpoint with TLS")
	f.StringVar(&o.HTTP.Collector.CAFile, "otlp-ca-file", "", "file from which Envoy reads the CA certificates for --otlp-tls (default: the system's)")
	f.BoolVar(&o.HTTP.PublishSupervisor, "publish-envoy-supervisor", false, "copy this program to --state-dir, from where Envoy's Pod runs it")
	f.StringVar(&o.HTTP.RuntimeDir, "runtime-dir", app.DefaultRuntimeDir, "directory for private keys and the files shared with Envoy or nginx; it should be on tmpfs")
	f.BoolVar(&o.Announce, "announce", true, "announce addresses by ARP, NDP or BGP, as their class specifies; turn it off if the network routes all addresses to this host")
	f.BoolVar(&o.StartAlone, "start-alone", false,
		"after a reboot, announce the saved addresses without waiting for the hub or a peer to confirm that this proxy was not fenced")
	f.StringVar(&o.Tunnel.WireGuard, "wireguard", "kernel",
		"WireGuard implementation for tunnels to tenants: kernel, or userspace, which needs /dev/net/tun")
	f.StringVar(&o.Tunnel.Endpoint, "tunnel-endpoint", "",
		"HOST:PORT at which tenants reach UDP port 7981 of this host (default: a port of the pool's entry address)")
	f.DurationVar(&o.Tunnel.KeyLifetime, "tunnel-key-lifetime", 30*24*time.Hour,
		"time after which the proxy replaces its WireGuard key; 0 disables rotation")
	f.BoolVar(&o.RouteReplies, "route-replies", true,
		"on a host with several NICs, send replies through the interface that received the connection")
	f.StringSliceVar(&o.BindAs, "bind-as", nil, "FROM=TO pairs of CIDRs for hosts behind NAT: serve each address in FROM on the matching address in TO (only with --dataplane=builtin)")
	f.StringVar(&o.NodePorts, "node-ports", app.DefaultNodePorts(),
		"node port range of the host's cluster, which the nftables data plane does not use as source ports")
	f.StringVar(&o.PrivatePorts, "private-ports", app.DefaultPrivatePorts(), "range of ports that HTTP listeners and the builtin data plane bind instead of the ports of load balancers; the host's firewall must accept it")
	f.IntVar(&o.ConnectAttempts, "connect-attempts", 0, "maximum number of targets to try per connection; 0 means 3 (only with --dataplane=builtin)")
	f.StringVar(&o.StateDir, "state-dir", "", "directory in which the proxy saves its configuration; required to restart without dropping nftables connections, and to start while the hub is unreachable")
	addTokenLifetimeFlag(c, &o.TokenLifetime, "in --state-dir")
	f.StringVar(&o.DaemonSet, "daemonset", "", "name of this Pod's DaemonSet in the hub's namespace fairlead-hosts; the proxy decommissions itself when its Node is deleted or no longer selected")
	addMetricsFlags(c, &o.Metrics)
	f.DurationVar(&o.ShutdownTimeout, "shutdown-timeout", 10*time.Second, "how long to drain connections after SIGTERM")
	hideTestFlags(c, "bind-as", "connect-attempts")
	c.AddCommand(newDecommissionCommand(log), newProxyJoinCommand(), newProxyCleanupCommand(log))
	return c
}
