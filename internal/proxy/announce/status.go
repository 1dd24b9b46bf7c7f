package announce

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/bgp"
)

// sessionGrace is how long a BGP session may take to come up before that is reported.
const sessionGrace = 10 * time.Second

// publish recomputes the status and the metrics that derive from it.
func (c *Coordinator) publish() {
	c.dirty = false
	s := &Status{Unreachable: map[Route]Problem{}}
	s.PublicKey = base64.StdEncoding.EncodeToString(c.key.PublicKey().Bytes())
	sessionProblem, advertises := c.describeSessions(s)
	var first Route
	var routeProblem Problem
	serving := false
	for _, r := range c.routes {
		if r.announcer != nil {
			s.Addresses++
			serving = serving || r.frontends > 0
		}
		forService, forProxy := c.describeRoute(r, advertises)
		if forService.Reason != "" {
			s.Unreachable[r.Route] = forService
		}
		if forProxy.Reason != "" && (routeProblem.Reason == "" || r.Address.Less(first.Address)) {
			first, routeProblem = r.Route, forProxy
		}
	}
	s.Drained = c.config.Draining && !serving
	hostProblem, peerProblem := c.describeSubnets(s)
	if s.Problem = cmp.Or(hostProblem, routeProblem, sessionProblem, peerProblem); s.Problem.Reason != "" {
		c.o.Metrics.problem.Set(1)
	} else {
		c.o.Metrics.problem.Set(0)
	}
	old := c.status.Load()
	if reflect.DeepEqual(old, s) {
		return
	}
	if s.Problem.Reason != "" && (old == nil || old.Problem != s.Problem) {
		c.log.Warn("cannot announce addresses reliably", "reason", s.Problem.Reason, "message", s.Problem.Message)
	}
	c.status.Store(s)
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// describeRoute returns the problem of a route in the terms of a tenant and of the hub administrator.
func (c *Coordinator) describeRoute(r *route, advertises map[bool]bool) (forService, forProxy Problem) {
	unannounced := func(cause string) Problem {
		return Problem{clusterv1.ReasonNotAnnounced, fmt.Sprintf("cannot announce %s because %s", r.Address, cause)}
	}
	switch s := r.subnet; {
	case r.frontends == 0:
	case r.Mode == lb.AnnounceBGP:
		if advertises[r.Address.Is4()] {
			break
		}
		if !slices.ContainsFunc(c.config.Peers, func(p Peer) bool { return p.Advertises && !p.Fenced }) || len(advertises) > 0 {
			forService = unannounced("it has no BGP session for this address")
		}
		if c.bgp.speaker == nil || len(advertises) > 0 {
			forProxy = Problem{v1alpha1.ReasonBGPSessionDown, fmt.Sprintf(
				"no BGP session can carry %s; create a ProxyPool with the name of the proxy pool, list a router for this proxy's zone in its spec.bgp.peers, and enable the IP family on that router", r.Address)}
		}
	case r.duplicate != "":
		forService = Problem{clusterv1.ReasonDuplicateAddress, fmt.Sprintf("sees another host, with MAC address %s, answering for %s", r.duplicate, r.Address)}
		forProxy = Problem{clusterv1.ReasonDuplicateAddress, fmt.Sprintf(
			"the host with MAC address %s on %s answers for %s; remove the address from that host, or from the AddressPool", r.duplicate, s.name, r.Address)}
	case s != nil && s.up && s.responder != nil, c.peerCovers(r.Address):
	case s != nil:
		forService = unannounced("its network interface is not usable")
	default:
		forService = unannounced("its host is not connected to that subnet")
		forProxy = Problem{v1alpha1.ReasonNoInterface, fmt.Sprintf("%s is in no subnet of %s; use addresses from the host's subnet, "+
			"name an interface that has a subnet of the same IP family in the ProxyPool's spec.interfaces, or set the class's spec.proxy.announce to BGP or None", r.Address, c.describeLinks())}
	}
	return forService, forProxy
}

func (c *Coordinator) describeLinks() string {
	var out []string
	for _, l := range c.layer2Links[:min(len(c.layer2Links), 5)] {
		out = append(out, fmt.Sprintf("%s on %s", l.address.Masked(), l.name))
	}
	if names := c.config.Pool.Interfaces; len(names) > 0 {
		return fmt.Sprintf("the ProxyPool's interfaces %v (%s)", names, cmp.Or(strings.Join(out, ", "), "none exists or has an address"))
	}
	return fmt.Sprintf("this host (%s)", cmp.Or(strings.Join(out, ", "), "no usable interface"))
}

// peerCovers reports whether another proxy announces on the subnet of an address.
func (c *Coordinator) peerCovers(a netip.Addr) bool {
	return slices.ContainsFunc(c.config.Peers, func(p Peer) bool {
		return !p.Fenced && slices.ContainsFunc(p.Subnets, func(s v1alpha1.AnnouncementSubnet) bool {
			prefix, _ := netip.ParsePrefix(s.Address)
			return len(s.Announcers) > 0 && (prefix.Contains(a) || s.Fallback && prefix.Addr().Is4() == a.Is4())
		})
	})
}

// describeSubnets adds the subnets to s. It returns a problem of this host and one of its peers.
func (c *Coordinator) describeSubnets(s *Status) (host, peers Problem) {
	c.o.Metrics.announcers.Reset()
	if err := cmp.Or(c.scanErr, c.socketErr, c.announceErr, c.bgp.err); err != nil {
		host = Problem{v1alpha1.ReasonAnnouncementFailed, err.Error()}
	}
	for _, n := range c.subnets {
		if err := n.err(); err != nil {
			host = cmp.Or(host, Problem{v1alpha1.ReasonAnnouncementFailed, fmt.Sprintf("interface %s: %v", n.name, err)})
		} else if !n.up {
			host = cmp.Or(host, Problem{v1alpha1.ReasonNoInterface, fmt.Sprintf("interface %s is down; check its cable and switch port", n.name)})
		}
		if n.responder == nil {
			continue
		}
		if missing := n.group.Missing(); len(missing) > 0 {
			p := missing[0]
			peers = cmp.Or(peers, Problem{v1alpha1.ReasonHeartbeatsMissing, fmt.Sprintf(
				"the host of proxy %s is up, but its heartbeats do not arrive, so both proxies may announce the same addresses; start that proxy, or allow UDP port %d between %s and %s",
				p.Name, c.port(), p.Address, n.address.Addr())})
		}
		fallback := firstOn(c.layer2Links, n.address.Addr().Is4(), c.config.Pool.Interfaces...)
		s.Subnets = append(s.Subnets, v1alpha1.AnnouncementSubnet{
			Address: n.address.String(), Interface: n.name, MAC: n.mac, Announcers: n.group.Announcers(), Fallback: fallback != nil && fallback.address == n.address,
		})
		c.o.Metrics.announcers.WithLabelValues(n.address.Masked().String()).Set(float64(len(n.group.Announcers())))
	}
	slices.SortFunc(s.Subnets, func(a, b v1alpha1.AnnouncementSubnet) int { return strings.Compare(a.Address, b.Address) })
	return host, peers
}

// describeSessions adds the BGP sessions to s and returns the first problem. advertises has an entry
// for IPv4 (true) or IPv6 (false) if a session for that family is up or about to come up.
func (c *Coordinator) describeSessions(s *Status) (problem Problem, advertises map[bool]bool) {
	c.o.Metrics.sessions.Reset()
	if c.bgp.speaker == nil {
		return problem, nil
	}
	advertises, established := map[bool]bool{}, 0
	for _, spec := range c.config.Pool.BGP.Peers {
		address, _ := netip.ParseAddr(spec.Address)
		session := c.bgp.speaker.Session(address)
		s.BGPSessions = append(s.BGPSessions, v1alpha1.BGPSession{Peer: spec.Address, Established: session.Established})
		if gauge := c.o.Metrics.sessions.WithLabelValues(spec.Address); session.Established {
			gauge.Set(1)
			established++
		}
		i := slices.IndexFunc(c.bgp.peers, func(p bgp.Peer) bool { return p.Address == address })
		if i >= 0 && (session.Established || session.Since.IsZero() || time.Since(session.Since) < sessionGrace) {
			for is4, accepted := range map[bool]bool{true: session.IPv4, false: session.IPv6} {
				if (is4 == address.Is4() || c.bgp.peers[i].BothFamilies) && (accepted || !session.Established) {
					advertises[is4] = true
				}
			}
			continue
		}
		problem = cmp.Or(problem, Problem{v1alpha1.ReasonBGPSessionDown, fmt.Sprintf("the BGP session with %s is down: %s", spec.Address, sessionAdvice(spec, session, i >= 0))})
	}
	s.BGPSummary = fmt.Sprintf("%d/%d", established, len(s.BGPSessions))
	return problem, advertises
}

func sessionAdvice(spec v1alpha1.BGPPeer, session bgp.Session, hasPassword bool) string {
	const reachable = "that the AS numbers match, that the router lists this host as a neighbor, and that TCP port 179 is reachable"
	switch ref := spec.PasswordSecretRef; {
	case ref != nil && !hasPassword:
		return fmt.Sprintf("the proxy cannot read a password of 1 to 80 bytes from key %s of Secret %s/%s; create it, and grant the proxies access unless it is named %s",
			ref.Key, v1alpha1.SystemNamespace, ref.Name, v1alpha1.BGPSecret)
	case session.LastError != "":
		return fmt.Sprintf("%s; compare the AS numbers and IP families in the ProxyPool with the router's configuration", session.LastError)
	case ref != nil:
		return fmt.Sprintf("the session does not open, which is also the effect of a wrong password; check that key %s of Secret %s/%s has the router's password, %s",
			ref.Key, v1alpha1.SystemNamespace, ref.Name, reachable)
	}
	return "the session does not open; if the router expects a password, set passwordSecretRef in the ProxyPool; otherwise check " + reachable
}
