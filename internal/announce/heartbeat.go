package announce

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/announce/membership"
)

// heartbeatSocket owns the UDP socket that carries the heartbeats of all subnets. Coordinator.mu guards it.
type heartbeatSocket struct {
	open func(port int, receive func(packet []byte)) (socket, error)

	// socket is nil until a subnet needs it, or if it could not be opened.
	socket socket
	// err is the last error from opening the socket.
	err error
}

// ensure opens the socket once it is needed, or moves it to another port.
func (h *heartbeatSocket) ensure(port int, needed bool, receive func(packet []byte)) {
	if h.socket != nil && h.socket.Port() != port {
		h.close()
	}
	if h.socket != nil || !needed {
		h.err = nil
		return
	}

	opened, err := h.open(port, receive)
	if err != nil {
		h.err = fmt.Errorf("%w; free the port, or set spec.heartbeat.port in the ProxyPool", err)
		return
	}
	h.socket = opened
	h.err = nil
}

func (h *heartbeatSocket) close() {
	if h.socket != nil {
		h.socket.Close()
		h.socket = nil
	}
}

func (h *heartbeatSocket) send(p membership.Packet, config *Config) {
	if h.socket == nil {
		return
	}
	to := netip.AddrPortFrom(p.To, uint16(config.heartbeatPort()))
	h.socket.Send(p.Data, to, config.heartbeatInterval()/2)
}

// dispatch passes a packet to the group that knows its sender. It returns the reason for
// which the packet was dropped, if any.
func (h *heartbeatSocket) dispatch(packet []byte, subnets []*subnet, config *Config) error {
	for _, s := range subnets {
		reply, err := s.group.Receive(packet)
		if reply != nil {
			h.send(*reply, config)
		}
		if !errors.Is(err, membership.ErrUnknownSender) {
			return err
		}
	}
	return membership.ErrUnknownSender
}

// exchangeHeartbeats advances a subnet's group by one interval. It sends the group's heartbeats, probes the
// router and the hosts of silent peers, and announces or withdraws addresses if their owners have changed.
func (c *Coordinator) exchangeHeartbeats(s *subnet, local membership.Local) {
	if !s.isUsable() {
		return
	}

	statusBefore := s.group.Status()
	announcersBefore := s.group.Announcers()
	local.HasDefaultRoute = s.defaultRoute == routed
	local.Router = s.router
	local.HasBGPSession = c.bgp.hasSessionFor(s.family())
	local.Assessment = s.assessment
	result := s.group.Tick(local)
	for _, packet := range result.Send {
		c.heartbeats.send(packet, c.config)
	}
	for _, neighbor := range result.Probe {
		s.responder.Probe(neighbor)
	}

	statusChanged := s.group.Status() != statusBefore
	if statusChanged || !slices.Equal(s.group.Announcers(), announcersBefore) {
		c.log.Info("announcing proxies changed",
			"subnet", s.prefix().String(), "announcers", s.group.Announcers(), "status", s.group.Status().String())
	}
	if statusChanged || result.OwnersChanged {
		c.decideAll()
	}
	if result.Repeat {
		s.responder.Repeat()
	}
}

func (c *Coordinator) receiveHeartbeat(packet []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.heartbeats.dispatch(packet, c.subnets.all, c.config); err != nil {
		c.options.Metrics.dropped.WithLabelValues(err.Error()).Inc()
	}
}
