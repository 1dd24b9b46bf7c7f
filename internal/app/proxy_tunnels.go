package app

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/proxy/monitor"
	"fairlead.dev/fairlead/internal/proxy/tunnels"
	tunnelserver "fairlead.dev/fairlead/internal/tunnel/server"
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/util/validation"
)

const tunnelDevice = "fairlead-tunnel"

// ProxyTunnelOptions configures a proxy's end of the tunnels to tenants.
type ProxyTunnelOptions struct {
	// WireGuard is "kernel" or "userspace". Empty selects the kernel.
	WireGuard   string
	Endpoint    string
	KeyLifetime time.Duration

	// settled, if not nil, is called once the tunnels of a starting proxy have had time to connect.
	settled func()
}

func (o *ProxyTunnelOptions) isUserspace() bool { return o.WireGuard == "userspace" }

func (o *ProxyTunnelOptions) validate() error {
	if o.WireGuard != "" && o.WireGuard != "kernel" && !o.isUserspace() {
		return fmt.Errorf("--wireguard %q: must be kernel or userspace", o.WireGuard)
	}
	if o.KeyLifetime < 0 {
		return errors.New("--tunnel-key-lifetime: must not be negative")
	}
	if o.Endpoint == "" {
		return nil
	}

	host, port, splitErr := net.SplitHostPort(o.Endpoint)
	number, portErr := strconv.ParseUint(port, 10, 16)
	isHost := net.ParseIP(host) != nil || len(validation.IsDNS1123Subdomain(host)) == 0
	if splitErr != nil || portErr != nil || number == 0 || !isHost {
		return fmt.Errorf("--tunnel-endpoint %q: must be HOST:PORT, such as 192.0.2.20:7981", o.Endpoint)
	}
	return nil
}

// newTunnels creates the controller for the proxy's WireGuard tunnels, and passes their state to the health checker
// and the traffic monitor. The tunnels survive a restart only if the kernel's interface still exists.
func (o *ProxyOptions) newTunnels(checker *health.Checker, m *monitor.Monitor, registry prometheus.Registerer) *tunnels.Controller {
	_, deviceErr := net.InterfaceByName(tunnelDevice)
	return tunnels.New(tunnels.Options{
		Name:        o.Name,
		Pool:        o.Pool,
		StateDir:    o.StateDir,
		Endpoint:    o.Tunnel.Endpoint,
		KeyLifetime: o.Tunnel.KeyLifetime,
		Interrupted: o.Tunnel.isUserspace() || deviceErr != nil,
		NewServer: func(changed func()) tunnels.Server {
			return tunnelserver.New(tunnelserver.Options{
				Name:            tunnelDevice,
				Userspace:       o.Tunnel.isUserspace(),
				DataplaneGroups: []uint32{envoy.UserID},
				Logger:          o.Logger,
				Registerer:      registry,
				Changed:         changed,
			})
		},
		Recheck:      checker.Recheck,
		SetReachable: m.SetTunnels,
		SetLimited:   m.SetConnectorLimits,
		SetConnecting: func(tenants []lb.TenantID) {
			m.SetConnecting(tenants)
			if len(tenants) == 0 && o.Tunnel.settled != nil {
				o.Tunnel.settled()
			}
		},
		Logger: o.Logger,
	})
}
