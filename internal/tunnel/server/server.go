// Package server is a proxy's end of the tunnels. It keeps one WireGuard interface and one nftables
// table, which both outlive the process, and pings the connectors to choose a lane for each tenant.
//
// Start at Server.Configure and Server.Run. tenant.go decides on failover, and rules.go isolates the tenants.
package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
)

const (
	// repairInterval is in ticks. The table is checked in every tick.
	repairInterval = 10

	// All connectors can share one source address, which WireGuard throttles once handshakes queue up.
	// They retry every 5 seconds, so a wider spread would gain nothing.
	spreadPerTenant = 20 * time.Millisecond
	maxSpread       = 5 * time.Second
)

// Options configures a Server.
type Options struct {
	// Name is the name of the device and of the nftables table. The default is "fairlead-tunnel".
	Name string
	// Userspace selects wireguard-go instead of the kernel's WireGuard.
	Userspace bool
	// DataplaneGroups holds the GIDs of other processes that may connect to aliases, such as Envoy's. The
	// primary group of this process always may.
	DataplaneGroups []uint32
	Logger          *slog.Logger
	Registerer      prometheus.Registerer
	// Changed is called when the result of Unreachable or Err changes. It must not block.
	Changed func()
}

// Server is safe for concurrent use.
type Server struct {
	options            Options
	failovers, repairs prometheus.Counter

	mu sync.Mutex
	// config is nil before Configure and after Remove.
	config  *tunnel.ServerConfig
	specs   map[netip.Prefix]tunnel.Tenant
	refused []string
	err     error
	stopped bool
	// changed makes unlock call Options.Changed.
	changed bool

	rules  *rules
	socket *net.UDPConn
	// link and tenants describe the device, and are nil while it is.
	device  device
	link    netlink.Link
	tenants map[netip.Prefix]*tenant
}

// New returns a Server, which touches nothing until it is configured.
func New(options Options) *Server {
	options.Name = cmp.Or(options.Name, "fairlead-tunnel")
	options.Logger = cmp.Or(options.Logger, slog.Default())
	metrics := promauto.With(options.Registerer)
	return &Server{
		options: options,
		rules:   newRules(options.Name, append([]uint32{uint32(os.Getegid())}, options.DataplaneGroups...)),
		failovers: metrics.NewCounter(prometheus.CounterOpts{
			Name: "fairlead_proxy_tunnel_failovers_total",
			Help: "Times that a tenant's new connections left a connector that had stopped answering.",
		}),
		repairs: metrics.NewCounter(prometheus.CounterOpts{
			Name: "fairlead_proxy_tunnel_repairs_total",
			Help: "Repairs of the tunnel's interface, routes or nftables table after another program changed them.",
		}),
	}
}

func (s *Server) unlock() {
	changed := s.changed
	s.changed = false
	s.mu.Unlock()
	if changed && s.options.Changed != nil {
		s.options.Changed()
	}
}

// Configure sets up the proxy's end of the tunnels: its WireGuard key, its address, and the tenants'
// connectors. It writes only what has changed. If the host refuses a change, Configure returns the error and
// Run retries.
func (s *Server) Configure(config tunnel.ServerConfig) error {
	config.AliasRange = config.AliasRange.Masked()
	if !config.Address.Is4() || !config.AliasRange.Contains(config.Address) || tunneladdr.LaneOf(config.Address) != 0 {
		return fmt.Errorf("the tunnel address %s is not on lane 0 of the alias range %s", config.Address, config.AliasRange)
	}
	if config.PrivateKey == (tunnel.Key{}) {
		return errors.New("the tunnel has no private key")
	}
	specs, refused := admit(config)

	s.mu.Lock()
	defer s.unlock()
	if s.stopped {
		return net.ErrClosed
	}
	previous := s.config
	s.changed = len(specs) != len(s.specs) || !slices.Equal(refused, s.refused)
	s.config, s.specs, s.refused = &config, specs, refused

	// This comes first, so that no other failure delays the removal of a peer.
	if s.device != nil {
		if config.PrivateKey != previous.PrivateKey {
			for _, t := range s.tenants {
				t.expectReconnection()
			}
		}
		err := s.syncPeers()
		sameAddresses := config.Address == previous.Address && config.AliasRange == previous.AliasRange
		if err == nil && s.err == nil && sameAddresses && s.rules.update(s.lanes()) == nil {
			return nil
		}
	}
	s.setErr(s.setUp())
	return s.err
}

func (s *Server) setErr(err error) {
	if fmt.Sprint(err) != fmt.Sprint(s.err) {
		s.changed = true
		if err != nil {
			s.options.Logger.Error("failed to configure the tunnel", "error", err)
		}
	}
	s.err = err
}

// setUp creates or repairs what the tunnels need on the host: the nftables table, the WireGuard interface with
// its routes, and the socket for pings. It does not disturb what is correct. When it opens the device, it
// reads the lanes from the existing table, so that a restart does not move tenants to another connector.
func (s *Server) setUp() error {
	link, err := findLink(s.options.Name)
	if err != nil {
		return err
	}
	if s.device != nil && (link == nil || link.Attrs().Index != s.link.Attrs().Index) {
		s.closeDevice()
	}
	if err := checkRange(link, s.config.AliasRange); err != nil {
		return err
	}

	lanes := s.lanes()
	if s.device == nil {
		lanes, err = s.rules.readLanes()
		if err != nil {
			return err
		}
	}
	if err := s.rules.ensure(*s.config, lanes); err != nil {
		return err
	}
	if s.device == nil {
		if err := s.openDevice(lanes); err != nil {
			return err
		}
	}
	if err := configureLink(s.link, *s.config); err != nil {
		return fmt.Errorf("configuring interface %s on UDP port %d: %w", s.options.Name, tunneladdr.Port, err)
	}
	return cmp.Or(s.rules.update(s.lanes()), s.listen(), checkRoutes(s.link, *s.config))
}

// openDevice opens the WireGuard device and rebuilds the tenants' state, at startup or after a failure. It keeps the
// peers of an earlier process that belong to a current tenant, so that their tunnels stay up, and removes the
// others. lanes has the selections that the nftables table already makes.
func (s *Server) openDevice(lanes map[netip.Prefix]int) (err error) {
	var peers []wgtypes.Peer
	if s.options.Userspace {
		s.device, err = openUserspace(s.options.Name, s.options.Logger)
	} else {
		s.device, peers, err = openKernel(s.options.Name)
	}
	if err != nil {
		return err
	}
	s.link, err = netlink.LinkByName(s.options.Name)
	if err != nil {
		s.closeDevice()
		return fmt.Errorf("reading interface %s: %w", s.options.Name, err)
	}

	s.tenants = map[netip.Prefix]*tenant{}
	for block, spec := range s.specs {
		s.tenants[block] = newTenant(spec)
		s.tenants[block].selected = lanes[block]
	}
	var unknown []wgtypes.PeerConfig
	for _, peer := range peers {
		if !s.adopt(peer) {
			unknown = append(unknown, wgtypes.PeerConfig{PublicKey: peer.PublicKey, Remove: true})
		}
	}
	if err := s.write(wgtypes.Config{Peers: unknown}); err != nil {
		return err
	}
	return s.syncPeers()
}

// adopt finds a peer's tenant by its ping address.
func (s *Server) adopt(peer wgtypes.Peer) bool {
	for _, allowed := range peer.AllowedIPs {
		prefix := prefixOf(&allowed)
		if t := s.tenants[tunneladdr.BlockOf(prefix.Addr())]; t != nil && prefix.IsSingleIP() {
			return t.adopt(peer, prefix.Addr())
		}
	}
	return false
}

// syncPeers makes the device's private key and peers match the configuration. Removals come first, because a key can
// move from one tenant to another.
func (s *Server) syncPeers() error {
	var removals, additions []wgtypes.PeerConfig
	for block, t := range s.tenants {
		if spec, ok := s.specs[block]; !ok || spec.Namespace != t.namespace {
			removed, _ := t.setKeys([tunneladdr.Lanes][]tunnel.Key{})
			removals = append(removals, removed...)
			delete(s.tenants, block)
			s.changed = true
		}
	}
	for block, spec := range s.specs {
		if s.tenants[block] == nil {
			s.tenants[block] = newTenant(spec)
		}
		removed, added := s.tenants[block].setKeys(spec.Keys)
		removals = append(removals, removed...)
		additions = append(additions, added...)
	}
	return s.write(wgtypes.Config{PrivateKey: &s.config.PrivateKey, Peers: append(removals, additions...)})
}

// write closes the device after a failure, because its state is then unknown.
func (s *Server) write(config wgtypes.Config) error {
	if err := s.device.Configure(config); err != nil {
		s.closeDevice()
		return fmt.Errorf("configuring WireGuard: %w", err)
	}
	return nil
}

func (s *Server) closeDevice() {
	if s.device != nil {
		s.device.Close()
		s.changed = true
	}
	s.device, s.link, s.tenants = nil, nil, nil
	s.closeSocket()
}

func (s *Server) closeSocket() {
	if s.socket != nil {
		_ = s.socket.Close()
		s.socket = nil
	}
}

func (s *Server) lanes() map[netip.Prefix]int {
	lanes := make(map[netip.Prefix]int, len(s.tenants))
	for block, t := range s.tenants {
		lanes[block] = t.selected
	}
	return lanes
}

// listen opens the UDP socket for pinging connectors, unless it is already open on the right address. Its buffers
// are large because all tenants share it.
func (s *Server) listen() error {
	const bufferSize = 8 << 20
	address := net.UDPAddrFromAddrPort(netip.AddrPortFrom(localAddress(*s.config), ping.Port))
	if s.socket != nil && s.socket.LocalAddr().String() == address.String() {
		return nil
	}
	s.closeSocket()
	socket, err := net.ListenUDP("udp4", address)
	if err != nil {
		return fmt.Errorf("opening the socket for pings: %w", err)
	}
	if raw, err := socket.SyscallConn(); err == nil {
		// This fails in a user namespace, where the defaults must do.
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bufferSize)
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, bufferSize)
		})
	}
	s.socket = socket
	go s.readReplies(socket)
	return nil
}

// readReplies passes each connector's ping reply to the tenant whose block it came from, until the socket is closed.
func (s *Server) readReplies(socket *net.UDPConn) {
	buffer := make([]byte, ping.MaxReplySize)
	for {
		n, from, err := socket.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		if reply, ok := ping.DecodeReply(buffer[:n]); ok {
			s.mu.Lock()
			if t := s.tenants[tunneladdr.BlockOf(from.Addr())]; t != nil {
				t.receive(from.Addr(), reply)
			}
			s.mu.Unlock()
		}
	}
}

// Run pings connectors and repairs the host's state until ctx ends. It leaves that state in place.
// Only Remove has an effect afterward.
func (s *Server) Run(ctx context.Context) error {
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	for count := 0; ; count++ {
		select {
		case <-ticker.C:
			s.mu.Lock()
			s.repair(count)
			s.tick()
			s.unlock()
		case <-ctx.Done():
			s.mu.Lock()
			defer s.mu.Unlock()
			tenants := s.tenants // A final status report must not show an outage.
			s.closeDevice()
			s.rules.close()
			s.tenants, s.stopped = tenants, true
			return nil
		}
	}
}

// repair sets the tunnel up again if another program has changed its table or routes, or if the last attempt failed.
// count numbers Run's ticks: the table is checked in each, and the rest every repairInterval.
func (s *Server) repair(count int) {
	due := count%repairInterval == 0
	switch {
	case s.config == nil:
	case s.rules.modified(), s.err == nil && due && checkRoutes(s.link, *s.config) != nil:
		s.options.Logger.Warn("repairing the tunnel's interface or nftables table, which another program changed")
		s.repairs.Inc()
		s.setErr(s.setUp())
	case s.err != nil && due:
		s.setErr(s.setUp())
	}
}

// tick runs one round of monitoring the tunnels. It moves a tenant's new connections to its other connector if
// the selected one has failed or is draining, and sends the pings that are due.
func (s *Server) tick() {
	if s.socket == nil {
		return
	}
	// Steering comes first, because a ping tells a draining connector that it is no longer selected.
	if err := s.steer(); err != nil {
		s.setErr(err)
		return
	}
	s.releaseStaleSYNs()

	_ = s.socket.SetWriteDeadline(time.Now().Add(time.Second))
	send := func(to netip.Addr, request ping.Request) {
		request.Spread = min(time.Duration(len(s.tenants))*spreadPerTenant, maxSpread)
		_, _ = s.socket.WriteToUDPAddrPort(request.Encode(), netip.AddrPortFrom(to, ping.Port)) // A failure counts as loss.
	}
	for _, t := range s.tenants {
		t.tick(send)
	}
}

// steer lets each tenant choose its connector from the latest ping results, and writes the changes to WireGuard's
// routes and to the nftables table. It also notes changes of reachability for Options.Changed.
func (s *Server) steer() error {
	var routes []wgtypes.PeerConfig
	moved := false
	for _, t := range s.tenants {
		previous := t.selected
		routes = append(routes, t.steer()...)
		if t.selected != previous {
			moved = true
			s.options.Logger.Info("new connections use the other connector", "namespace", t.namespace, "lane", t.selected)
			if t.lanes[previous].state == ping.Serving {
				s.failovers.Inc()
			}
		}
		if working := [...]bool{t.lanes[0].works(), t.lanes[1].works()}; working != t.reported {
			t.reported = working
			s.changed = true
		}
	}
	if len(routes) > 0 {
		if err := s.write(wgtypes.Config{Peers: routes}); err != nil {
			return err
		}
	}
	if moved {
		return s.rules.update(s.lanes())
	}
	return nil
}

// Err returns the reason why the latest configuration is not in effect, or nil.
func (s *Server) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Unreachable returns the lanes that do not answer, have not answered yet, or are cut off from targets that the
// other lane reaches, by namespace.
func (s *Server) Unreachable() map[string][]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	unreachable := map[string][]int{}
	for lane := range tunneladdr.Lanes {
		for _, namespace := range s.refused {
			unreachable[namespace] = append(unreachable[namespace], lane)
		}
		for block, spec := range s.specs {
			if t := s.tenants[block]; t == nil || !t.reported[lane] {
				unreachable[spec.Namespace] = append(unreachable[spec.Namespace], lane)
			}
		}
	}
	return unreachable
}

// Limited returns a target of each Service that has recently lost connections to a full connector. It has the
// aliases in their IPv4 form on lane 0. The proxy's monitor uses them to report the limit on the affected
// LoadBalancers and Routes.
func (s *Server) Limited() map[netip.AddrPort]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	limited := map[netip.AddrPort]bool{}
	for _, t := range s.tenants {
		for _, target := range t.limitedTargets() {
			limited[target] = true
		}
	}
	return limited
}

// Remove deletes what this or an earlier process has added to the host. Configure may follow.
// It succeeds without privileges if there is no interface.
func (s *Server) Remove() error {
	s.mu.Lock()
	defer s.unlock()
	s.changed = s.config != nil
	s.closeDevice()
	s.config, s.specs, s.refused, s.err = nil, nil, nil, nil
	if err := deleteLink(s.options.Name, "wireguard", "tuntap"); err != nil {
		return err
	}
	return s.rules.remove()
}
