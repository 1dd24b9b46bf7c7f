package app

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	httpbuiltin "fairlead.dev/fairlead/internal/dataplane/layer7/builtin"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/dataplane/layer7/nginx"
	"github.com/prometheus/client_golang/prometheus"
)

// DefaultRuntimeDir is the default of --runtime-dir. /run is a tmpfs on common distributions.
const DefaultRuntimeDir = "/run/fairlead"

// DefaultHTTPConnectionsPerClient is the default of --http-connections-per-client.
const DefaultHTTPConnectionsPerClient = layer7.DefaultConnectionsPerClient

// HTTPOptions configures a proxy's HTTP data plane.
type HTTPOptions struct {
	Dataplane  string
	RuntimeDir string
	AccessLog  bool
	Collector  envoy.CollectorOptions
	// ConnectionsPerClient is as in layer7.Options.
	ConnectionsPerClient int
	// PublishSupervisor copies this program to the state directory, for Envoy's Pod.
	PublishSupervisor bool
}

func (o HTTPOptions) envoySocketDir() string { return filepath.Join(o.RuntimeDir, "envoy") }

// serverOptions holds the options of all HTTP data planes. Each uses only some of them.
type serverOptions struct {
	HTTPOptions
	proxy      string
	log        *slog.Logger
	registerer prometheus.Registerer
}

func (o serverOptions) accessLog() io.Writer {
	if o.AccessLog {
		return os.Stdout
	}
	return nil
}

// httpDataplanes maps each value of --http-dataplane to its constructor.
func httpDataplanes() map[string]func(serverOptions) (layer7.Server, error) {
	return map[string]func(serverOptions) (layer7.Server, error){
		"builtin": func(o serverOptions) (layer7.Server, error) {
			return httpbuiltin.New(httpbuiltin.Options{Logger: o.log, Registerer: o.registerer, AccessLog: o.accessLog()})
		},
		"envoy": func(o serverOptions) (layer7.Server, error) {
			return envoy.New(envoy.Options{
				Logger:     o.log,
				Registerer: o.registerer,
				SocketDir:  o.envoySocketDir(),
				AccessLog:  o.AccessLog,
				Collector:  o.Collector,
				Proxy:      o.proxy,
			})
		},
		"nginx": func(o serverOptions) (layer7.Server, error) {
			return nginx.New(nginx.Options{Logger: o.log, Dir: filepath.Join(o.RuntimeDir, "nginx"), AccessLog: o.accessLog()})
		},
	}
}

// HTTPDataplanes returns the sorted names of all HTTP data planes.
func HTTPDataplanes() []string { return slices.Sorted(maps.Keys(httpDataplanes())) }

// newHTTPDataplane creates the HTTP data plane that --http-dataplane selects, and rejects flags that do not fit it.
func newHTTPDataplane(o *ProxyOptions, ports *hostports.Table, r prometheus.Registerer) (*layer7.Dataplane, error) {
	name := o.HTTP.Dataplane
	create, ok := httpDataplanes()[name]
	if !ok {
		return nil, fmt.Errorf("--http-dataplane %q: must be one of %s", name, strings.Join(HTTPDataplanes(), ", "))
	}
	if o.HTTP.Collector.Endpoint != "" && name != "envoy" {
		return nil, errors.New("--otlp-endpoint requires --http-dataplane=envoy")
	}
	if o.HTTP.PublishSupervisor && o.StateDir == "" {
		return nil, errors.New("--publish-envoy-supervisor requires --state-dir")
	}
	translations, err := parseBindAs(o.BindAs)
	if err != nil {
		return nil, err
	}

	// Other data planes prepare the directory too, so that Envoy is already running when the proxy switches to it.
	if err := envoy.PrepareSocketDir(o.HTTP.envoySocketDir()); err != nil {
		o.Logger.Warn("failed to prepare the directory that Envoy needs to start; check --runtime-dir", "err", err)
	}

	server, err := create(serverOptions{o.HTTP, o.Name, o.Logger, r})
	if err != nil {
		return nil, fmt.Errorf("HTTP data plane %q: %w", name, err)
	}
	return layer7.New(layer7.Options{
		Proxy: o.Name, ServerName: name, Server: server, Ports: ports, Logger: o.Logger,
		ConnectionsPerClient: o.HTTP.ConnectionsPerClient,
		Bind:                 func(a netip.Addr) netip.Addr { return builtin.BindAddress(translations, a) },
	}), nil
}
