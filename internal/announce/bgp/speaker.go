// Package bgp advertises addresses to routers as host routes, with an embedded GoBGP server. It only opens
// connections, and it accepts no routes.
//
// Start reading at Start, and then Speaker.Announce and Speaker.SetPeers.
package bgp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"github.com/osrg/gobgp/v4/pkg/server"
)

// Global holds the settings that apply to all sessions. Changing them requires a new Speaker.
type Global struct {
	ASN      uint32
	RouterID netip.Addr
	// NextHop4 and NextHop6 are the next hops of the routes. An unspecified address stands for the
	// local address of each session.
	NextHop4, NextHop6 netip.Addr
}

// Peer is a router.
type Peer struct {
	Address  netip.Addr
	ASN      uint32
	Password string
	HoldTime time.Duration
	// RestartTime enables graceful restart and BFDInterval enables BFD, unless they are zero.
	RestartTime, BFDInterval time.Duration
	// BothFamilies makes the session also carry the routes of the other IP family.
	BothFamilies bool
}

// Session is the state of the session with a Peer.
type Session struct {
	Established bool
	// IPv4 and IPv6 are the families that the router accepts in an established session.
	IPv4, IPv6 bool
	// Since is when Established last changed, or when the Peer was added.
	Since time.Time
	// LastError is the BGP notification that ended the last attempt, if any.
	LastError string
}

// Speaker is a BGP speaker. It is not safe for concurrent use.
type Speaker struct {
	global      Global
	server      *server.BgpServer
	stopWatch   func()
	peers       []Peer
	communities []uint32
	routes      map[netip.Addr]bool
	lastResort  map[netip.Addr]bool

	mu       sync.Mutex
	sessions map[netip.Addr]Session
}

// Start returns a Speaker without peers or routes.
func Start(g Global, log *slog.Logger) (*Speaker, error) {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Speaker{
		global:    g,
		server:    server.NewBgpServer(server.LoggerOption(log, new(slog.LevelVar))),
		stopWatch: cancel,
		routes:    map[netip.Addr]bool{},
		sessions:  map[netip.Addr]Session{},
	}
	go s.server.Serve()

	if err := s.configure(ctx); err != nil {
		s.Stop(false)
		return nil, fmt.Errorf("starting the BGP speaker: %w", err)
	}
	return s, nil
}

// configure starts BGP without a listener, and watches the sessions until ctx is done.
func (s *Speaker) configure(ctx context.Context) error {
	global := &api.Global{Asn: s.global.ASN, RouterId: s.global.RouterID.String(), ListenPort: -1}
	if err := s.server.StartBgp(ctx, &api.StartBgpRequest{Global: global}); err != nil {
		return err
	}
	if err := s.rejectReceivedRoutes(ctx); err != nil {
		return err
	}
	return s.server.WatchEvent(ctx, server.WatchEventMessageCallbacks{OnPeerUpdate: s.peerChanged}, server.WatchPeer())
}

// rejectReceivedRoutes installs an import policy that admits only this speaker's own routes, so that it never
// passes one router's routes on to another.
func (s *Speaker) rejectReceivedRoutes(ctx context.Context) error {
	localOnly := &api.Policy{Name: "local", Statements: []*api.Statement{{
		Name:       "local",
		Conditions: &api.Conditions{RouteType: api.Conditions_ROUTE_TYPE_LOCAL},
		Actions:    &api.Actions{RouteAction: api.RouteAction_ROUTE_ACTION_ACCEPT},
	}}}
	if err := s.server.AddPolicy(ctx, &api.AddPolicyRequest{Policy: localOnly}); err != nil {
		return err
	}

	return s.server.AddPolicyAssignment(ctx, &api.AddPolicyAssignmentRequest{Assignment: &api.PolicyAssignment{
		Direction:     api.PolicyDirection_POLICY_DIRECTION_IMPORT,
		Policies:      []*api.Policy{localOnly},
		DefaultAction: api.RouteAction_ROUTE_ACTION_REJECT,
	}})
}

// Global returns the settings that were passed to Start.
func (s *Speaker) Global() Global { return s.global }

// peerChanged records GoBGP's event about a session, for Session. GoBGP calls it from another goroutine.
func (s *Speaker) peerChanged(e *apiutil.WatchEventMessage_PeerEvent, _ time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := e.Peer.State
	session, ok := s.sessions[state.NeighborAddress]
	if !ok {
		return
	}

	established := state.SessionState == bgp.BGP_FSM_ESTABLISHED
	if established != session.Established {
		session = Session{Established: established, Since: time.Now()}
		session.IPv4, session.IPv6 = acceptedFamilies(state.RemoteCap)
	}

	switch state.DisconnectReason {
	case api.PeerState_DISCONNECT_REASON_NOTIFICATION_SENT,
		api.PeerState_DISCONNECT_REASON_NOTIFICATION_RECEIVED,
		api.PeerState_DISCONNECT_REASON_BAD_PEER_AS:
		session.LastError = state.DisconnectMessage
	}
	s.sessions[state.NeighborAddress] = session
}

// acceptedFamilies returns the IP families whose routes a router accepts, given the capabilities that it sent
// when the BGP session opened. An established session alone does not show that an address is advertised.
func acceptedFamilies(capabilities []bgp.ParameterCapabilityInterface) (ipv4, ipv6 bool) {
	for _, capability := range capabilities {
		multiProtocol, ok := capability.(*bgp.CapMultiProtocol)
		if !ok {
			continue
		}
		switch multiProtocol.CapValue {
		case bgp.RF_IPv4_UC:
			ipv4 = true
		case bgp.RF_IPv6_UC:
			ipv6 = true
		}
	}

	if !ipv6 {
		ipv4 = true // IPv4 needs no capability.
	}
	return ipv4, ipv6
}

// Session returns the state of the session with a router. Since is zero if it is not a peer.
func (s *Speaker) Session(router netip.Addr) Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions[router]
}

// SetPeers opens and closes sessions. It resets the sessions whose settings changed. Announce the
// addresses first: after a graceful restart, a router drops the routes that a new session lacks.
func (s *Speaker) SetPeers(peers []Peer) error {
	// Only the first sessions of a Speaker can continue those of an earlier process.
	restarting := s.peers == nil

	var errs []error
	for _, p := range slices.Clone(s.peers) {
		if !slices.Contains(peers, p) {
			errs = append(errs, s.deletePeer(p))
		}
	}
	for _, p := range peers {
		if !slices.Contains(s.peers, p) {
			errs = append(errs, s.addPeer(p, restarting))
		}
	}
	return errors.Join(errs...)
}

func (s *Speaker) deletePeer(p Peer) error {
	err := s.server.DeletePeer(context.Background(), &api.DeletePeerRequest{Address: p.Address.String()})
	s.peers = slices.DeleteFunc(s.peers, func(other Peer) bool { return other == p })

	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, p.Address)
	return err
}

// addPeer starts a BGP session with a router. restarting is true for the Speaker's first sessions, which may
// continue those of an earlier process by graceful restart.
func (s *Speaker) addPeer(p Peer, restarting bool) error {
	s.mu.Lock()
	s.sessions[p.Address] = Session{Since: time.Now()}
	s.mu.Unlock()

	if err := s.server.AddPeer(context.Background(), &api.AddPeerRequest{Peer: p.toAPI(restarting)}); err != nil {
		return fmt.Errorf("adding BGP peer %s: %w", p.Address, err)
	}
	s.peers = append(s.peers, p)
	return nil
}

// toAPI returns GoBGP's settings for a peer. restarting tells a router with graceful restart that this
// session may continue one of an earlier process.
func (p Peer) toAPI(restarting bool) *api.Peer {
	graceful := p.RestartTime > 0
	holdSeconds := uint64(p.HoldTime / time.Second)
	bfdMicroseconds := uint32(p.BFDInterval.Microseconds())
	out := &api.Peer{
		Conf: &api.PeerConf{
			NeighborAddress: p.Address.String(),
			PeerAsn:         p.ASN,
			AuthPassword:    p.Password,
		},
		Timers: &api.Timers{Config: &api.TimersConfig{
			ConnectRetry:           2,
			HoldTime:               holdSeconds,
			KeepaliveInterval:      holdSeconds / 3,
			IdleHoldTimeAfterReset: 1,
		}},
		// Send with a TTL of 255 and accept any. That suits routers with and without TTL security (RFC 5082).
		TtlSecurity: &api.TtlSecurity{Enabled: true, TtlMin: 1},
		GracefulRestart: &api.GracefulRestart{
			Enabled:         graceful,
			RestartTime:     uint32(p.RestartTime / time.Second),
			LocalRestarting: graceful && restarting,
			// DeferralTime keeps an unreachable router from delaying the routes for the others.
			DeferralTime: 1,
		},
		Bfd: &api.BfdPeerConfig{
			Enabled:                  bfdMicroseconds > 0,
			Port:                     server.BfdServerPort,
			DesiredMinimumTxInterval: bfdMicroseconds,
			RequiredMinimumReceive:   bfdMicroseconds,
			DetectionMultiplier:      3,
		},
	}

	for _, afi := range p.families() {
		out.AfiSafis = append(out.AfiSafis, &api.AfiSafi{
			Config:            &api.AfiSafiConfig{Enabled: true, Family: &api.Family{Afi: afi, Safi: api.Family_SAFI_UNICAST}},
			MpGracefulRestart: &api.MpGracefulRestart{Config: &api.MpGracefulRestartConfig{Enabled: graceful}},
		})
	}
	return out
}

// families returns the IP families whose routes the proxy offers in its BGP session with the router.
func (p Peer) families() []api.Family_Afi {
	switch {
	case p.BothFamilies:
		return []api.Family_Afi{api.Family_AFI_IP, api.Family_AFI_IP6}
	case p.Address.Is4():
		return []api.Family_Afi{api.Family_AFI_IP}
	default:
		return []api.Family_Afi{api.Family_AFI_IP6}
	}
}

// SetCommunities changes the communities of all routes.
func (s *Speaker) SetCommunities(communities []uint32) (err error) {
	if !slices.Equal(communities, s.communities) {
		s.communities = communities
		for a := range s.routes {
			err = errors.Join(err, s.Announce(a))
		}
	}
	return err
}

// Announce advertises a route to an address.
func (s *Speaker) Announce(a netip.Addr) error {
	paths, err := s.route(a)
	if err == nil {
		s.routes[a] = true
		_, err = s.server.AddPath(apiutil.AddPathRequest{Paths: paths})
	}
	return err
}

// Withdraw withdraws the route to an address.
func (s *Speaker) Withdraw(a netip.Addr) error {
	delete(s.routes, a)
	paths, err := s.route(a)
	if err != nil {
		return err
	}
	return s.server.DeletePath(apiutil.DeletePathRequest{Paths: paths})
}

// route returns the BGP host route (/32 or /128) for a load balancer address, in the form that Announce and
// Withdraw pass to GoBGP.
func (s *Speaker) route(a netip.Addr) ([]*apiutil.Path, error) {
	family, nextHop := bgp.RF_IPv4_UC, s.global.NextHop4
	if a.Is6() {
		family, nextHop = bgp.RF_IPv6_UC, s.global.NextHop6
	}
	prefix, err := bgp.NewIPAddrPrefix(netip.PrefixFrom(a, a.BitLen()))
	if err != nil {
		return nil, err
	}
	reach, err := bgp.NewPathAttributeMpReachNLRI(family, []bgp.PathNLRI{{NLRI: prefix}}, nextHop)
	if err != nil {
		return nil, err
	}
	attrs := []bgp.PathAttributeInterface{bgp.NewPathAttributeOrigin(s.origin(a)), reach}
	if len(s.communities) > 0 {
		attrs = append(attrs, bgp.NewPathAttributeCommunities(s.communities))
	}
	return []*apiutil.Path{{Family: family, Nlri: prefix, Attrs: attrs}}, nil
}

// Stop closes the sessions. If keepRoutes is true, routers with graceful restart keep the routes.
func (s *Speaker) Stop(keepRoutes bool) {
	s.stopWatch()
	if keepRoutes {
		s.server.StopBgp(context.Background(), &api.StopBgpRequest{AllowGracefulRestart: true})
	} else {
		s.server.Stop()
	}
}

// SetLastResort replaces the set of addresses for which routers should prefer any other proxy.
func (s *Speaker) SetLastResort(addresses map[netip.Addr]bool) error {
	previous := s.lastResort
	s.lastResort = addresses

	var errs []error
	for _, set := range []map[netip.Addr]bool{previous, addresses} {
		for a := range set {
			if s.routes[a] && previous[a] != addresses[a] {
				errs = append(errs, s.Announce(a))
			}
		}
	}
	return errors.Join(errs...)
}

// origin returns the ORIGIN attribute. Routers prefer IGP (RFC 4271, section 9.1.2.2). Unlike MED and the local
// preference, the origin also reaches routers in other autonomous systems.
func (s *Speaker) origin(a netip.Addr) uint8 {
	if s.lastResort[a] {
		return bgp.BGP_ORIGIN_ATTR_TYPE_INCOMPLETE
	}
	return bgp.BGP_ORIGIN_ATTR_TYPE_IGP
}
