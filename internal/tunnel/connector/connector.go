// Package connector is a tenant's end of the tunnel. It needs no privileges: gVisor's network stack
// terminates the proxies' connections, and ordinary sockets continue them to the targets.
//
//	proxy ═▶ wireguard-go ─▶ link ─▶ netstack ─▶ relay or flow ─▶ target
//
// All Services of the cluster share the connector. At a limit, the namespace that holds the most pays, and
// within it the Service that does. Replies to the proxies' pings name those Services for their conditions.
//
// Start at Connector.Run. tcpForwarder.handle and udpForwarder.handle receive the traffic.
package connector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
	"fairlead.dev/fairlead/internal/tunnel/userspace"
	"fairlead.dev/fairlead/internal/util/deadpeer"
	"fairlead.dev/fairlead/internal/util/socketmem"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// defaultMaxConnections and defaultMaxUDPFlows fit into defaultMemory bytes.
	defaultMemory         = 512 << 20
	defaultMaxConnections = 12_000
	defaultMaxUDPFlows    = 8192

	tickInterval = 250 * time.Millisecond
	// handoverTimeout limits the wait for proxies that have no other connector.
	handoverTimeout = 3 * time.Second
	// keyChangePause lets the proxies follow a new key. They drop its other packets until then.
	keyChangePause = 400 * time.Millisecond
	// flushTime lets the last packets pass the queues.
	flushTime = 100 * time.Millisecond
)

// Options configures a Connector.
type Options struct {
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// MemoryLimit is the container's memory limit in bytes, or zero if it is unknown.
	MemoryLimit int64
	// MaxUDPFlows replaces the limit on UDP flows in tests.
	MaxUDPFlows int
}

// scaleLimit returns a default limit in proportion to the memory limit.
func scaleLimit(limit, memory int64) int { return int(max(limit*memory/defaultMemory, 1)) }

// ProxyStatus is the state of the tunnel to one proxy.
type ProxyStatus struct {
	Name, Endpoint string
	Connected      bool
}

// Connector is safe for concurrent use.
type Connector struct {
	logger      *slog.Logger
	metrics     *metrics
	shortages   *shortages
	memoryLimit int64
	targets     *targets
	link        *link
	stack       *stack.Stack
	tcp         *tcpForwarder
	udp         *udpForwarder
	wakeup      chan struct{}
	// retested is when Run last tested silent targets.
	retested time.Time

	// deviceMu serializes changes to the device, and is locked before mu. Those changes wait for the
	// goroutines that deliver pings, so mu must be free during them.
	deviceMu sync.Mutex
	device   *userspace.Device

	mu      sync.Mutex
	config  tunnel.ConnectorConfig
	proxies []*proxy
	state   ping.State
	// portUsable is when the UDP socket was opened or last received a ping.
	portUsable time.Time
	// isCutOff is true while the connector reaches too few of its targets. See silence.
	isCutOff bool
}

// New returns a Connector, the tenant's end of the tunnels. It runs WireGuard and a TCP/IP stack in userspace,
// and forwards the proxies' connections to the targets. New already opens the socket, so the caller must call
// Run.
func New(options Options) (*Connector, error) {
	c := &Connector{
		logger:      cmp.Or(options.Logger, slog.Default()),
		metrics:     newMetrics(options.Registerer),
		memoryLimit: cmp.Or(options.MemoryLimit, defaultMemory),
		targets:     newTargets(),
		wakeup:      make(chan struct{}, 1),
		state:       ping.Serving,
		portUsable:  time.Now(),
	}
	c.link = newLink(c.answerPing)
	var err error
	c.stack, err = newStack(c.link)
	if err != nil {
		return nil, err
	}

	c.shortages = newShortages(c.logger, c.metrics)
	c.tcp = newTCPForwarder(c.stack, c.targets, c.metrics, c.shortages, scaleLimit(defaultMaxConnections, c.memoryLimit))
	maxUDPFlows := cmp.Or(options.MaxUDPFlows, scaleLimit(defaultMaxUDPFlows, c.memoryLimit))
	c.udp = newUDPForwarder(c.stack, c.targets, c.metrics, c.shortages, maxUDPFlows)

	c.device = userspace.New(c.link, c.logger)
	if err := c.device.Up(); err != nil {
		c.device.Close()
		c.stack.Close()
		return nil, fmt.Errorf("opening the WireGuard socket: %w", err)
	}
	return c, nil
}

// Configure sets the connector's WireGuard key, its block and lane of aliases, and the proxies to which it
// opens tunnels. Call SetTargets first, because proxies use a connector once it answers.
func (c *Connector) Configure(config tunnel.ConnectorConfig) error {
	if !config.Block.Addr().Is4() || config.Block != tunneladdr.BlockOf(config.Block.Addr()) {
		return fmt.Errorf("%s is not a block of aliases", config.Block)
	}
	if config.Lane < 0 || config.Lane >= tunneladdr.Lanes {
		return fmt.Errorf("lane %d does not exist; a tenant has %d connectors", config.Lane, tunneladdr.Lanes)
	}
	if config.PrivateKey == (tunnel.Key{}) {
		return errors.New("the connector has no private key")
	}

	c.deviceMu.Lock()
	defer c.deviceMu.Unlock()
	c.mu.Lock()
	if c.state == ping.Stopped {
		c.mu.Unlock()
		return net.ErrClosed
	}
	keyChanged := c.config.Block.IsValid() && config.PrivateKey != c.config.PrivateKey
	c.config = config
	peers := c.setProxies(config.Proxies)
	c.mu.Unlock()

	c.targets.setBlock(config.Block, config.Lane)
	if keyChanged {
		c.link.pause(keyChangePause)
	}
	if err := c.device.Configure(wgtypes.Config{PrivateKey: &config.PrivateKey, Peers: peers}); err != nil {
		return fmt.Errorf("configuring WireGuard: %w", err)
	}
	if keyChanged {
		c.announce(ping.Serving)
	}
	wake.Signal(c.wakeup)
	return nil
}

// SetTargets replaces the targets. The caller must not modify them afterward.
func (c *Connector) SetTargets(targets tunnel.Targets) {
	c.targets.set(targets)

	published := make(map[netip.Addr]bool, len(targets))
	for _, target := range targets {
		published[target.Address.Unmap()] = true
	}
	c.tcp.silence.retain(published)
}

// Run keeps the tunnels to the proxies working, expires idle UDP flows and dead connections, and limits the memory of
// TCP sockets. When ctx ends, it resets the remaining connections.
func (c *Connector) Run(ctx context.Context) error {
	defer c.stop()
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	poll := time.NewTicker(deadpeer.PollInterval)
	defer poll.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-poll.C:
			c.tcp.abortSilent()
		case <-c.wakeup:
		case <-c.device.Handshakes:
		case now := <-ticker.C:
			c.udp.expire(now)
			c.watchTargets(now)
			c.tcp.limitSocketMemory(socketmem.Budget(c.memoryLimit, socketmem.RuntimeMemory()))
		}
		if err := c.maintain(ctx); err != nil {
			return fmt.Errorf("configuring WireGuard: %w", err)
		}
	}
}

// stop closes all connections, tells the proxies that the connector has stopped, and closes the tunnel. The pauses
// let the TCP resets and that message leave first.
func (c *Connector) stop() {
	c.tcp.cancel()
	c.udp.close()
	time.Sleep(flushTime)
	c.announce(ping.Stopped)
	time.Sleep(flushTime)

	c.deviceMu.Lock()
	defer c.deviceMu.Unlock()
	c.device.Close()
	c.stack.Close()
}

// Drain lets a connector's Pod shut down without cutting connections. It asks the proxies to send new connections to
// the tenant's other connector, and waits until the open TCP connections have closed or ctx ends. Run must still be
// running. UDP flows move to the other connector when Run ends.
func (c *Connector) Drain(ctx context.Context) {
	c.announce(ping.Draining)
	start := time.Now()
	for {
		c.mu.Lock()
		selected := slices.ContainsFunc(c.proxies, func(p *proxy) bool { return p.request.Selected })
		c.mu.Unlock()

		select {
		case <-ctx.Done():
			return
		case <-time.After(tickInterval):
		}
		if c.tcp.open.Load() == 0 && (!selected || time.Since(start) > handoverTimeout) {
			return
		}
	}
}

// Status returns the state of each proxy, sorted by name.
func (c *Connector) Status() []ProxyStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	var status []ProxyStatus
	for _, p := range c.proxies {
		status = append(status, ProxyStatus{Name: p.Name, Endpoint: p.Endpoint, Connected: p.connected})
	}
	slices.SortFunc(status, func(a, b ProxyStatus) int { return cmp.Compare(a.Name, b.Name) })
	return status
}
