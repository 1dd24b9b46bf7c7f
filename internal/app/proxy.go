package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/announce"
	announcecontroller "fairlead.dev/fairlead/internal/announce/controller"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/ebpf"
	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/host/returnpath"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy"
	"fairlead.dev/fairlead/internal/proxy/certificates"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/proxy/monitor"
	"fairlead.dev/fairlead/internal/proxy/resolve"
	"fairlead.dev/fairlead/internal/proxy/tunnels"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/version"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/util/validation"
)

// ProxyOptions configures `fairlead proxy`.
type ProxyOptions struct {
	Kubeconfig, Context string
	Name, Pool, Zone    string
	Addresses           []string
	AllowTargets        []string
	HostTargetPorts     []string
	Dataplane           string
	HTTP                HTTPOptions
	Tunnel              ProxyTunnelOptions
	BindAs              []string
	ConnectAttempts     int
	Announce            bool
	RouteReplies        bool
	StateDir            string
	// StartAlone lets the proxy announce after a reboot although neither the hub nor a peer answers.
	StartAlone bool
	// PrivatePorts is the range of ports that listeners bind, as FIRST-LAST. Empty selects the default.
	PrivatePorts string
	// NodePorts is the range of the host's node ports, as FIRST-LAST. Empty selects the default.
	NodePorts string
	// TokenLifetime is the lifetime of renewed tokens for the hub. Zero disables renewal.
	TokenLifetime time.Duration
	// DaemonSet names the DaemonSet in the hub that runs this proxy, if there is one.
	DaemonSet string
	// Metrics configures the metrics endpoint. The hub's API server checks scrapers' tokens.
	Metrics         MetricsOptions
	ShutdownTimeout time.Duration
	Logger          *slog.Logger
}

// RunProxy runs a proxy until ctx is canceled.
func RunProxy(ctx context.Context, o ProxyOptions) error {
	if o.DaemonSet != "" {
		return runProxyPod(ctx, o)
	}
	return runProxy(ctx, o, nil)
}

// runProxy builds a proxy from its flags, with data planes, health checks, announcement and tunnels, and runs it
// until ctx ends. removed may be nil. It reports that the proxy is leaving its Node for good, and so must drain.
func runProxy(ctx context.Context, o ProxyOptions, removed func() bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	log := o.Logger
	if err := o.validate(); err != nil {
		return err
	}
	hostAddrs := parseHostAddresses(o.Addresses, log)
	build := translate.Options{ProxyPool: o.Pool, Addresses: hostAddrs, Zone: o.Zone}
	if err := o.parseTargetFlags(&build); err != nil {
		return err
	}
	ports, err := o.newHostPorts()
	if err != nil {
		return err
	}
	defer ports.Close()
	raiseFileLimit(log)
	missingFeatures := o.missingKernelFeatures()
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return err
	}
	cfg, err := kubeclient.LoadConfig(o.Kubeconfig, o.Context, "proxy")
	if err != nil {
		return err
	}
	registry := prometheus.NewRegistry()
	if cfg, err = o.renewToken(ctx, cfg, registry); err != nil {
		return err
	}
	hub, err := watch.NewClient(cfg, scheme, o.Name, func(resource string, err error) {
		log.Info("hub watch failed; retrying", "resource", resource, "err", err)
	})
	if err != nil {
		return err
	}

	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	checker := health.New(health.Options{Logger: log, Registerer: registry})
	defer checker.Close()
	names := resolve.New(resolve.Options{Logger: log, Registerer: registry, File: o.dnsCacheFile()})
	defer names.Close()
	dp, err := newDataplane(o.Dataplane, DataplaneOptions{
		Logger: log, Registerer: registry, BindAs: o.BindAs, Ports: ports, ConnectAttempts: o.ConnectAttempts, Suspect: checker.Suspect,
		NodePorts: o.NodePorts,
	})
	if lacksNFTables(err, missingFeatures) {
		return fmt.Errorf("%w; %s", err, nftablesAdvice)
	}
	if err != nil {
		return err
	}
	capabilities := dp.Capabilities()
	if !capabilities.ReportsFailedConnections {
		go checker.RunHeartbeats(ctx)
	}
	routes, err := newHTTPDataplane(&o, ports, registry)
	if err != nil {
		return err
	}
	registry.MustRegister(dataplane.NewUsageCollector(dataplane.LimitersOf(dp, routes)), dataplane.NewBufferCollector(routes))
	keys := certificates.New(certificates.Options{
		Name: o.Name, Dir: o.HTTP.RuntimeDir, Hub: hub, Set: routes.SetCertificates, SetPasswords: routes.SetPasswords,
		SetInvalidDefaults: routes.SetInvalidDefaults, Logger: log, Expiry: certificates.NewExpiryMetrics(registry),
	})
	build.Check, build.Announce, build.BindsSockets = dp.Check, o.Announce, capabilities.BindsSockets
	trafficMonitor := monitor.New(monitor.Options{
		Name:  o.Name,
		Probe: checker.CheckOnce,
		Inconclusive: func(probe lb.Probe) error {
			detail, _ := checker.Detail(probe)
			return detail.Inconclusive
		},
		Layer4:   monitor.EvidenceOf(dp),
		HTTP:     monitor.Evidence{Dials: routes, Ejections: routes, Limits: routes, Shortages: routes},
		Logger:   log,
		Registry: registry,
	})
	tenantTunnels := o.newTunnels(checker, trafficMonitor, registry)
	logs := &tunnels.Logs{Source: routes}
	var announcements proxy.Announcer
	if o.Announce {
		flows, _ := dp.(dataplane.FlowSharer)
		announcements = announcecontroller.New(announcecontroller.Options{
			Name:      o.Name,
			Pool:      o.Pool,
			Zone:      o.Zone,
			StateDir:  o.StateDir,
			Removed:   removed,
			Hub:       hub,
			Dataplane: dp,
			HTTP:      routes,
			Flows:     flows,
			Monitor:   trafficMonitor,
			Logger:    log,
			Metrics:   announce.NewMetrics(registry),

			RuntimeDir:       o.HTTP.RuntimeDir,
			StartAlone:       o.StartAlone,
			TunnelsNeedProxy: func() bool { return o.Tunnel.isUserspace() && tenantTunnels.Status() != nil },
		})
	}
	repairers := []dataplane.Repairer{ports}
	if r, ok := dp.(dataplane.Repairer); ok {
		repairers = append(repairers, r)
	}
	var replies returnpath.Router
	p := proxy.New(proxy.Options{
		Name: o.Name, Pool: o.Pool, Zone: o.Zone, Addresses: hostAddrs, Version: version.String(),
		Hub: hub, Source: hub.Source(o.Pool), InHub: o.DaemonSet != "", LocalAddresses: localAddressReader(log),
		MissingKernelFeatures: missingFeatures,
		NewBuilder: func() proxy.Builder {
			return translate.New(build)
		},
		Dataplane: dp,
		NewDataplane: func(name string) (dataplane.Dataplane, error) {
			return newDataplane(name, DataplaneOptions{Logger: log})
		},
		HTTP:      routes,
		Checker:   checker,
		Monitor:   trafficMonitor,
		Names:     names,
		Announcer: announcements,
		Repairers: repairers,
		Tunnels:   tenantTunnels,

		ReplyRoutingError: replies.Err,
		Applied: func(config *lb.Config) {
			replies.SetConfig(config)
			logs.SetConfig(config)
		},
		Explain: func(probe lb.Probe) string {
			d, ok := checker.Detail(probe)
			switch {
			case !ok:
				return ""
			case d.Err != nil:
				return d.Err.Error()
			case d.Checked.IsZero():
				return "the target has not passed a health check yet"
			}
			return ""
		},
		StateDir: o.StateDir, ShutdownTimeout: o.ShutdownTimeout,
		Logger: log, Metrics: proxy.NewMetrics(registry),
	})

	// A rollout must not stop the next proxy before the tunnels of this one work.
	ready := func() bool { return p.Ready() && tenantTunnels.Settled() }
	stopMetrics := serveWithRetry(func() (func(), error) {
		return serveMetrics(o.Metrics, cfg, healthMux(ready, "no configuration has been applied yet"), registry, log)
	}, log)
	defer stopMetrics()

	stopTraffic, err := o.reportTraffic(cfg, dp, routes, logs)
	if err != nil {
		return err
	}
	defer stopTraffic()

	if o.RouteReplies {
		go replies.Run(ctx, log)
	} else if err := returnpath.PurgeUnlessRunning(); err != nil {
		log.Warn("failed to remove the routes for replies", "err", err)
	}
	if o.HTTP.PublishSupervisor {
		stopPublishing := startPublishingSupervisor(ctx, o.StateDir, log)
		defer stopPublishing()
	}
	go keys.Run(ctx, p.HubTrusted)
	return p.Run(ctx)
}

// parseTargetFlags parses the flags for targets that a proxy normally refuses. --allow-targets permits protected
// addresses, such as loopback, and --host-target-ports lists the ports of this host and the hub's control plane
// nodes that can be targets. A single port counts as a range of one.
func (o *ProxyOptions) parseTargetFlags(into *translate.Options) error {
	for _, s := range o.AllowTargets {
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return fmt.Errorf("--allow-targets: %w", err)
		}
		into.AllowTargets = append(into.AllowTargets, p)
	}
	if o.HostTargetPorts != nil {
		into.HostTargetPorts = []ipam.PortRange{} // An empty flag allows no ports.
	}
	for _, s := range o.HostTargetPorts {
		if !strings.Contains(s, "-") {
			s += "-" + s
		}
		r, err := ipam.ParsePortRange(s)
		if err != nil {
			return fmt.Errorf("--host-target-ports: %w", err)
		}
		into.HostTargetPorts = append(into.HostTargetPorts, r)
	}
	return nil
}

// DefaultPrivatePorts returns the default of --private-ports.
func DefaultPrivatePorts() string {
	return fmt.Sprintf("%d-%d", hostports.DefaultFirstPort, hostports.DefaultLastPort)
}

// newHostPorts returns the table that gives listeners ports from --private-ports and redirects clients to them, so
// that a load balancer's port cannot conflict with a daemon on the host.
func (o *ProxyOptions) newHostPorts() (*hostports.Table, error) {
	ports, err := ipam.ParsePortRange(cmp.Or(o.PrivatePorts, DefaultPrivatePorts()))
	if err != nil {
		return nil, fmt.Errorf("--private-ports: %w", err)
	}
	return hostports.New(hostports.Options{
		Proxy:     o.Name,
		FirstPort: uint16(ports.First),
		LastPort:  uint16(ports.Last),
		Logger:    o.Logger,
	}), nil
}

// dnsCacheFile returns the path of the DNS cache, which lets the proxy start during a DNS outage.
func (o *ProxyOptions) dnsCacheFile() string {
	if o.StateDir == "" {
		return ""
	}
	return filepath.Join(o.StateDir, o.Name+".names")
}

// validate checks the options that no other component validates. The proxy name must be valid as
// both an object name and a file name.
func (o *ProxyOptions) validate() error {
	if err := checkProxyName(o.Name); err != nil {
		return err
	}
	if o.Pool == "" {
		return errors.New("--pool: must be set")
	}
	if o.HTTP.ConnectionsPerClient < 0 {
		return errors.New("--http-connections-per-client: must not be negative")
	}
	if o.Announce && len(o.BindAs) > 0 {
		return errors.New("--bind-as: a host behind NAT cannot announce addresses; add --announce=false")
	}
	return errors.Join(o.Tunnel.validate(), o.Metrics.validate())
}

// maxHostAddresses is the maximum length of a Proxy's spec.addresses.
const maxHostAddresses = 16

// parseHostAddresses parses the --address flags. It skips empty values and warns about invalid ones
// instead of failing, because the proxy can still serve all other addresses.
func parseHostAddresses(given []string, log *slog.Logger) []netip.Addr {
	var out []netip.Addr
	for _, s := range given {
		a, err := netip.ParseAddr(s)
		a = a.Unmap()
		switch {
		case s == "" || slices.Contains(out, a):
		case err != nil || a.Zone() != "" || a.IsUnspecified() || a.IsMulticast():
			log.Warn("ignoring invalid --address; use an IP address at which clients can reach this host, such as 192.0.2.20", "address", s)
		case len(out) == maxHostAddresses:
			log.Warn("ignoring --address because a proxy can have at most 16 addresses", "address", s)
		default:
			out = append(out, a)
		}
	}
	return out
}

// checkProxyName validates --name, which becomes the name of the Proxy object and part of the names of the
// proxy's state files.
func checkProxyName(name string) error {
	problems := validation.IsDNS1123Subdomain(name)
	if len(name) > 63 {
		problems = []string{"must have at most 63 characters"}
	}
	if len(problems) > 0 {
		return fmt.Errorf("--name %q: %s", name, strings.Join(problems, "; "))
	}
	return nil
}

// raiseFileLimit raises the open file limit to its maximum. Each proxied connection uses two
// descriptors.
func raiseFileLimit(log *slog.Logger) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		log.Warn("failed to read the open file limit", "err", err)
		return
	}
	if limit.Cur < limit.Max {
		limit.Cur = limit.Max
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
			log.Warn("failed to raise the open file limit", "err", err)
			return
		}
	}
	log.Debug("open file limit", "files", limit.Cur)
}

// localAddressReader returns a function that reads the host's own addresses and Node IPs, and detects whether an
// eBPF network plugin handles Services on this host. It is the value for proxy.Options.LocalAddresses.
func localAddressReader(log *slog.Logger) func() (lb.LocalAddresses, error) {
	detector := ebpf.Detector{Logger: log}
	// Unlike KUBERNETES_SERVICE_HOST, which some clusters override, this variable always holds the cluster IP.
	if service, err := netip.ParseAddrPort(net.JoinHostPort(os.Getenv("KUBERNETES_PORT_443_TCP_ADDR"), "443")); err == nil {
		detector.Service = service
	}

	return func() (lb.LocalAddresses, error) {
		local, err := hostaddr.Local()
		local.EBPFServices = detector.HandlesServices()
		nodeIPs, nodeErr := hostaddr.NodeIPs()
		local.NodeIPs = nodeIPs
		return local, errors.Join(err, nodeErr)
	}
}
