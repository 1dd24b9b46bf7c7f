package announce

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/proxy/announce/membership"
)

func (c *Coordinator) heartbeatInterval() time.Duration {
	if h := c.config.Pool.Heartbeat; h != nil {
		return durationOr(h.Interval, defaultInterval)
	}
	return defaultInterval
}

func (c *Coordinator) heartbeatPort() int {
	if h := c.config.Pool.Heartbeat; h != nil && h.Port != 0 {
		return int(h.Port)
	}
	return defaultPort
}

// ensureSocket opens the heartbeat socket once a subnet needs it, or moves it to another port.
func (c *Coordinator) ensureSocket() {
	port := c.heartbeatPort()
	if c.socket != nil && c.socket.Port() != port {
		c.socket.Close()
		c.socket = nil
	}
	if c.socket != nil || len(c.subnets) == 0 {
		c.socketErr = nil
		return
	}

	opened, err := c.host.OpenSocket(port, c.receiveHeartbeat)
	if err != nil {
		c.socketErr = fmt.Errorf("%w; free the port, or set spec.heartbeat.port in the ProxyPool", err)
		return
	}
	c.socket = opened
	c.socketErr = nil
}

// exchangeHeartbeats advances a subnet's group by one interval and acts on the result.
func (c *Coordinator) exchangeHeartbeats(s *subnet, local membership.Local) {
	if !s.isUsable() {
		return
	}

	statusBefore := s.group.Status()
	announcersBefore := s.group.Announcers()
	local.HasDefaultRoute = s.defaultRoute == routed
	local.HasBGPSession = c.bgp.hasSessionFor(s.family())
	local.Assessment = s.assessment
	result := s.group.Tick(local)
	for _, packet := range result.Send {
		c.sendHeartbeat(packet)
	}
	for _, silentPeer := range result.Probe {
		s.responder.Probe(silentPeer)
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

func (c *Coordinator) sendHeartbeat(p membership.Packet) {
	if c.socket == nil {
		return
	}
	to := netip.AddrPortFrom(p.To, uint16(c.heartbeatPort()))
	c.socket.Send(p.Data, to, c.heartbeatInterval()/2)
}

func (c *Coordinator) receiveHeartbeat(packet []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if err := c.dispatchHeartbeat(packet); err != nil {
		c.options.Metrics.dropped.WithLabelValues(err.Error()).Inc()
	}
}

// dispatchHeartbeat passes a packet to the group that knows its sender. It returns the reason for
// which the packet was dropped, if any.
func (c *Coordinator) dispatchHeartbeat(packet []byte) error {
	for _, s := range c.subnets {
		reply, err := s.group.Receive(packet)
		if reply != nil {
			c.sendHeartbeat(*reply)
		}
		if !errors.Is(err, membership.ErrUnknownSender) {
			return err
		}
	}
	return membership.ErrUnknownSender
}
