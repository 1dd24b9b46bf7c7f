// Package controller connects an announce.Coordinator to the hub and to the proxy's main loop. It saves the
// proxy's key, peers and pool settings, so that failover also works after a start without the hub.
//
// Start reading at Controller.Start.
package controller

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/proxy"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/dhcp"
	"fairlead.dev/fairlead/internal/proxy/monitor"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	pollInterval = time.Second
	// passwordInterval is the time between reads of the BGP passwords. While a session is down, it is
	// passwordRetry.
	passwordInterval, passwordRetry = time.Minute, 5 * time.Second
	// maxPassword is the length limit of a TCP MD5 key in Linux.
	maxPassword = 80
	// drainSettleTicks is the number of polls for which neighbors learn the new owners after a drain.
	drainSettleTicks = 2
	// Before a restart, neighbors get restartSettleTime to learn the new owners, and HTTP clients then get
	// restartDrainTime to reconnect. That includes the time after which Envoy closes idle connections.
	restartSettleTime = time.Second
	restartDrainTime  = 3 * time.Second
	// settingsTimeout is how long the first read of the pool's settings may take before that is reported.
	settingsTimeout = 10 * time.Second
)

// HTTPDataplane has the methods of the HTTP data plane that a drain needs.
type HTTPDataplane interface {
	dataplane.ConnectionCounter
	dataplane.ClientDrainer
	// NeedsProxy reports whether the data plane outlives this process, but makes requests wait for the next one.
	NeedsProxy() bool
}

// Options configures a Controller.
type Options struct {
	Name, Pool, Zone string
	// StateDir may be empty. The proxy then has a new key after every start.
	StateDir string
	// RuntimeDir holds the BootFile. If it is empty, every start counts as a reboot.
	RuntimeDir string
	// StartAlone skips the wait for a confirmation after a reboot. See announce.Coordinator.AwaitConfirmation.
	StartAlone bool
	// Removed, if not nil, reports whether the proxy must drain regardless of spec.draining.
	Removed func() bool
	// TunnelsNeedProxy, if not nil, reports whether there are tunnels that end with this process.
	TunnelsNeedProxy func() bool
	Hub              *watch.Client
	Dataplane        dataplane.Dataplane
	HTTP             HTTPDataplane
	// Flows is nil if the data plane does not forward directly.
	Flows   dataplane.FlowSharer
	Monitor *monitor.Monitor
	Logger  *slog.Logger
	Metrics *announce.Metrics
}

// saved is the content of the state file.
type saved struct {
	Pool   string
	Key    []byte
	Config *announce.Config
	Leases []dhcp.Lease
	// Taken and Foreign are those of announce.Status.
	Taken, Foreign []netip.Addr
	// FailedPaths keeps a faulty proxy from taking its addresses back when it restarts.
	FailedPaths []lb.FrontendID
}

// Controller implements proxy.Announcer.
type Controller struct {
	o           Options
	coordinator *announce.Coordinator
	proxies     *watch.Mirror
	pools       *watch.Mirror
	dhcpPools   *watch.Mirror
	dhcp        dhcp.Client
	hubChanged  chan struct{}
	changed     chan struct{}
	// open is the number of open connections once the proxy has drained, and nil otherwise.
	open atomic.Pointer[int64]
	// gateways holds the host's default gateways.
	gateways atomic.Pointer[[]string]
	// failure describes why the coordinator is not running, or is nil.
	failure atomic.Pointer[string]
	// synced is true if the data plane's configuration is from the hub, and not from the checkpoint.
	synced atomic.Bool
}

// New returns a Controller, which announces the proxy's addresses according to the settings in the hub. It
// registers watches for the pool's Proxies, ProxyPool and DHCP AddressPools, so call it before the hub client
// starts watching.
func New(o Options) *Controller {
	c := &Controller{
		o:          o,
		hubChanged: make(chan struct{}, 1),
		changed:    make(chan struct{}, 1),
		coordinator: announce.New(announce.Options{
			Name:             o.Name,
			ForwardsInKernel: o.Dataplane.Capabilities().ForwardsInKernel,
			Fitness:          o.Monitor,
			Logger:           o.Logger,
			Metrics:          o.Metrics,
			Flows:            o.Flows,
		}),
	}
	o.Monitor.SetPeers(c.coordinator)
	c.proxies = o.Hub.Mirror("proxies", "spec.pool="+o.Pool, &v1alpha1.Proxy{}, &v1alpha1.ProxyList{}, c.hubChanged)
	c.pools = o.Hub.Mirror("proxypools", "metadata.name="+o.Pool, &v1alpha1.ProxyPool{}, &v1alpha1.ProxyPoolList{}, c.hubChanged)
	c.dhcpPools = o.Hub.Mirror("addresspools", "spec.dhcp.proxyPool="+o.Pool, &v1alpha1.AddressPool{}, &v1alpha1.AddressPoolList{}, c.hubChanged)
	return c
}

// StateFile returns the path of the file with a proxy's key, settings, DHCP leases and BGP
// passwords.
func StateFile(dir, name string) string { return filepath.Join(dir, name+".announce") }

// Start implements proxy.Announcer. It starts announcing addresses with the settings in the state file, so
// that a restarted proxy does not need the hub, and then follows the hub while hubTrusted reports true. Unless
// the proxy is decommissioned, stop prepares for a restart, and may first move HTTP clients to the peers.
func (c *Controller) Start(hubTrusted func() bool) (stop func(proxy.Exit)) {
	ctx, cancel := context.WithCancelCause(context.Background())
	state, key := c.load()
	c.o.Monitor.RestoreFailedPaths(state.FailedPaths)
	if state.Config != nil {
		c.coordinator.Configure(state.Config)
		c.coordinator.Resume(state.Taken)
		if !c.o.StartAlone && !c.wasConfirmedSinceBoot() {
			c.coordinator.AwaitConfirmation()
		}
	}
	c.dhcp.Hold(ctx, state.Leases)
	for _, a := range state.Foreign {
		c.coordinator.Allocated(a)
	}
	c.gateways.Store(new(announce.DefaultGateways()))

	settings := &follower{Controller: c, hubTrusted: hubTrusted, state: state}
	claims := &claimChecker{
		name:        c.o.Name,
		coordinator: c.coordinator,
		getProxy:    c.o.Hub.GetProxy,
		followsHub:  func() bool { return c.synced.Load() && hubTrusted() },
		logger:      c.o.Logger,
	}

	var wg sync.WaitGroup
	wg.Go(func() { settings.run(ctx) })
	watching, stopWatching := context.WithCancel(ctx)
	wg.Go(func() { c.watchStatus(watching) })
	wg.Go(func() { claims.run(ctx) })
	wg.Go(func() {
		if err := c.coordinator.Run(ctx, key); err != nil {
			c.fail(err.Error())
		}
	})
	return func(exit proxy.Exit) {
		stopWatching()
		if exit == proxy.ExitDecommissioned {
			cancel(announce.ExitDecommissioned)
		} else {
			c.moveHTTPClients()
			cancel(nil)
		}
		wg.Wait()
		c.dhcp.Wait()
	}
}

// moveHTTPClients runs before a restart. Envoy outlives this process, but requests that need authentication
// or a tunnel would have to wait for the next one. In that case, and if a peer can take over, moveHTTPClients
// hands the addresses to the peers, and gives the clients time to reconnect there.
func (c *Controller) moveHTTPClients() {
	needsProxy := c.o.HTTP.NeedsProxy() || c.o.TunnelsNeedProxy != nil && c.o.TunnelsNeedProxy()
	if !needsProxy || !c.coordinator.DrainForRestart() {
		return
	}

	c.o.Logger.Info("moving HTTP clients to the peers, because authentication or a tunnel needs a running proxy")
	time.Sleep(restartSettleTime)
	c.o.HTTP.SetDraining(true)
	time.Sleep(restartDrainTime)
}

func (c *Controller) fail(message string) {
	previous := c.failure.Swap(&message)
	if previous == nil {
		c.o.Logger.Error("cannot announce addresses", "err", message)
		wake.Signal(c.changed)
	}
}

// load reads the state file. If there is no usable one, it creates a key.
func (c *Controller) load() (saved, *ecdh.PrivateKey) {
	s, key, err := c.readStateFile()
	if err == nil && s.Pool == c.o.Pool {
		return s, key
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.o.Logger.Warn("ignoring the unreadable file with the heartbeat key and the pool's settings", "err", err)
	}

	key, _ = ecdh.X25519().GenerateKey(rand.Reader) // The system's random source never fails.
	return saved{Pool: c.o.Pool, Key: key.Bytes()}, key
}

// readStateFile returns the announcement settings that the previous process saved, and its private key for
// heartbeats. With them, a restarted proxy can announce addresses and authenticate to its peers without the
// hub.
func (c *Controller) readStateFile() (saved, *ecdh.PrivateKey, error) {
	if c.o.StateDir == "" {
		return saved{}, nil, fs.ErrNotExist
	}
	content, err := os.ReadFile(StateFile(c.o.StateDir, c.o.Name))
	if err != nil {
		return saved{}, nil, err
	}

	var s saved
	if err := json.Unmarshal(content, &s); err != nil {
		return saved{}, nil, err
	}
	key, err := ecdh.X25519().NewPrivateKey(s.Key)
	return s, key, err
}

// writeStateFile saves the heartbeat key and the announcement state, so that the next process can announce
// addresses without the hub. This file is separate from the checkpoint.
func (c *Controller) writeStateFile(s saved) error {
	if c.o.StateDir == "" {
		return nil
	}
	content, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return checkpoint.ReplaceFile(checkpoint.OS{}, StateFile(c.o.StateDir, c.o.Name), content, checkpoint.Synced)
}

// follower passes the hub's settings to the coordinator and saves them. It ignores a hub that may have
// been restored or replaced, because missing objects would stop BGP and failover.
type follower struct {
	*Controller
	hubTrusted func() bool
	state      saved
	// unsaved is true if state differs from the state file.
	unsaved bool
	// passwordsRead is when the BGP passwords were last read, and passwordsFor the settings at that time.
	passwordsRead time.Time
	passwordsFor  *v1alpha1.BGP
	// bootRecorded is true once this process has tried to write the BootFile.
	bootRecorded bool
}

// run passes the hub's announcement settings to the coordinator and the DHCP client, and keeps the state file
// current, until ctx is done. It also polls, because some of the saved state does not come from the hub.
func (f *follower) run(ctx context.Context) {
	started := time.Now()
	for ctx.Err() == nil {
		f.drainIfRemoved()
		f.updateConfig(ctx)
		f.updateLeases(ctx)
		f.updateDuplicates()
		f.updateFailedPaths()
		f.save()
		f.recordBoot()
		if f.state.Config == nil && time.Since(started) > settingsTimeout {
			f.fail("the proxy cannot list ProxyPools and Proxies; install the current CRDs and RBAC roles in the hub")
		}

		select {
		case <-ctx.Done():
		case <-f.hubChanged:
		case <-time.After(pollInterval):
		}
	}
}

func (c *Controller) isRemoved() bool { return c.o.Removed != nil && c.o.Removed() }

// drainIfRemoved starts a drain once Options.Removed reports true. It changes the current configuration, so
// that it also works while the hub is unreachable.
func (f *follower) drainIfRemoved() {
	if !f.isRemoved() || f.state.Config == nil || f.state.Config.Draining {
		return
	}

	next := *f.state.Config
	next.Draining = true
	f.state.Config = &next
	f.coordinator.Configure(&next)
}

// updateConfig passes the hub's current settings to the coordinator if they have changed, and rereads the BGP
// passwords when that is due. It does nothing until the settings are listed from a trusted hub.
func (f *follower) updateConfig(ctx context.Context) {
	next := f.fromHub()
	if next == nil || !f.hubTrusted() {
		return
	}

	next.Draining = next.Draining || f.isRemoved()
	if f.state.Config != nil {
		next.Passwords = f.state.Config.Passwords
	}
	if f.passwordsAreDue(next.Pool.BGP) {
		next.Passwords = f.readPasswords(ctx, next)
		f.passwordsRead = time.Now()
		f.passwordsFor = next.Pool.BGP
	}

	if !reflect.DeepEqual(next, f.state.Config) {
		f.state.Config = next
		f.unsaved = true
		f.coordinator.Configure(next)
	}
}

func (f *follower) passwordsAreDue(settings *v1alpha1.BGP) bool {
	interval := passwordInterval
	if status := f.coordinator.Status(); status != nil && status.Problem.Reason == v1alpha1.ReasonBGPSessionDown {
		interval = passwordRetry
	}
	return time.Since(f.passwordsRead) > interval || !reflect.DeepEqual(f.passwordsFor, settings)
}

// updateLeases makes the DHCP client hold the leases that the AddressPools need, and records their state for
// the state file and the Proxy status.
func (f *follower) updateLeases(ctx context.Context) {
	if pools, listed := f.dhcpPools.List(); listed && f.hubTrusted() {
		f.dhcp.Hold(ctx, leasesOf(pools))
	}
	if leases := f.dhcp.Leases(); !reflect.DeepEqual(leases, f.state.Leases) {
		f.state.Leases = leases
		f.unsaved = true
		wake.Signal(f.changed)
	}
}

func (f *follower) updateDuplicates() {
	status := f.coordinator.Status()
	if status == nil {
		return
	}
	if !status.Taken.Equal(sets.New(f.state.Taken...)) || !status.Foreign.Equal(sets.New(f.state.Foreign...)) {
		f.state.Taken = status.Taken.UnsortedList()
		f.state.Foreign = status.Foreign.UnsortedList()
		f.unsaved = true
	}
}

func (f *follower) updateFailedPaths() {
	if ports := f.o.Monitor.FailedPaths(); !sets.New(ports...).Equal(sets.New(f.state.FailedPaths...)) {
		f.state.FailedPaths = ports
		f.unsaved = true
	}
}

// save writes the state file if the state has changed. After a failure, the next call tries again.
func (f *follower) save() {
	if !f.unsaved {
		return
	}
	if err := f.writeStateFile(f.state); err != nil {
		f.o.Logger.Debug("failed to save the pool's settings", "err", err) // The checkpoint fails too, and is reported.
		return
	}
	f.unsaved = false
}

// leasesOf returns the DHCP leases that this proxy must renew for AddressPools that get their addresses by
// DHCP. Each has the address from the pool's status, if any, so that all proxies request the same one.
func leasesOf(pools []any) (out []dhcp.Lease) {
	for _, o := range pools {
		p := o.(*v1alpha1.AddressPool)
		for i, id := range p.Spec.DHCP.ClientIDs() {
			l := dhcp.Lease{DHCPLease: v1alpha1.DHCPLease{ClientID: id}, Interface: p.Spec.DHCP.Interface}
			if i < len(p.Status.Leases) {
				l.Address, l.Since = p.Status.Leases[i].Address, p.Status.Leases[i].Since
			}
			out = append(out, l)
		}
	}
	return out
}

// fromHub builds the announcement settings from the watched ProxyPool and Proxies: the pool's spec without the
// BGP routers of other zones, this proxy's peers, and whether it is draining. It returns nil until both kinds
// have been listed. The caller adds the BGP passwords.
func (c *Controller) fromHub() *announce.Config {
	proxies, listedProxies := c.proxies.List()
	pools, listedPools := c.pools.List()
	if !listedProxies || !listedPools {
		return nil
	}

	config := &announce.Config{}
	for _, o := range pools {
		pool := o.(*v1alpha1.ProxyPool)
		config.Pool = *pool.Spec.DeepCopy()
		config.UnknownSetting = skew.UnknownOf(pool).Setting()
	}
	if bgp := config.Pool.BGP; bgp != nil {
		bgp.Peers = slices.DeleteFunc(bgp.Peers, func(p v1alpha1.BGPPeer) bool { return p.Zone != "" && p.Zone != c.o.Zone })
	}

	for _, o := range proxies {
		p := o.(*v1alpha1.Proxy)
		switch {
		case p.Name == c.o.Name:
			config.Draining = p.Spec.Draining
		case p.Status.Phase != v1alpha1.ProxyDecommissioned:
			config.Peers = append(config.Peers, peerOf(p))
		}
	}
	slices.SortFunc(config.Peers, func(a, b announce.Peer) int { return strings.Compare(a.Name, b.Name) })
	return config
}

// peerOf returns the facts about another Proxy that matter for announcement, such as its heartbeat key and
// subnets. It omits the rest of the status, because every change in the result reconfigures the coordinator
// and rewrites the state file.
func peerOf(p *v1alpha1.Proxy) announce.Peer {
	peer := announce.Peer{Name: p.Name, Fenced: p.Spec.Fenced != nil}
	status := p.Status.Announcement
	if status == nil {
		return peer
	}

	peer.PublicKey, _ = base64.StdEncoding.DecodeString(status.PublicKey) // A peer with an invalid key is ignored.
	established := slices.ContainsFunc(status.BGPSessions, func(s v1alpha1.BGPSession) bool { return s.Established })
	peer.Advertises = established && !p.Spec.Draining
	peer.Links = status.Links
	peer.ExtraAddresses = status.ExtraAddresses
	for _, s := range status.Subnets {
		if len(s.Announcers) > 0 {
			s.Announcers = []string{p.Name} // Only whether the peer is working matters, not its view.
		}
		peer.Subnets = append(peer.Subnets, s)
	}
	return peer
}

// readPasswords returns the passwords of the BGP peers. A peer keeps its previous password if the
// Secret cannot be read.
func (c *Controller) readPasswords(ctx context.Context, config *announce.Config) map[string][]byte {
	if config.Pool.BGP == nil {
		return nil
	}
	out, secrets := map[string][]byte{}, map[string]map[string][]byte{}
	for _, p := range config.Pool.BGP.Peers {
		ref := p.PasswordSecretRef
		if ref == nil {
			continue
		}
		if _, read := secrets[ref.Name]; !read {
			data, err := c.o.Hub.SecretData(ctx, ref.Name)
			if err != nil {
				c.o.Logger.Debug("failed to read a BGP password", "secret", ref.Name, "err", err)
			}
			secrets[ref.Name] = data
		}

		if password := bytes.TrimRight(secrets[ref.Name][ref.Key], "\r\n"); len(password) > 0 && len(password) <= maxPassword {
			out[p.Address] = password
		} else if previous, ok := config.Passwords[p.Address]; ok {
			out[p.Address] = previous
		}
	}
	return out
}

// watchStatus signals Changed when the coordinator's status or the host's gateways change. It also completes
// a drain: once the proxy announces nothing and no external load balancer uses it, watchStatus asks HTTP
// clients to reconnect, and counts the connections that remain.
//
// A superseded proxy asks its HTTP clients to reconnect too. Its peers relay their open connections to it, so
// their next requests would otherwise bypass new passwords.
func (c *Controller) watchStatus(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	drainedTicks := 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.coordinator.Changed():
			if s := c.coordinator.Status(); !s.Drained {
				drainedTicks = 0
				c.open.Store(nil)
				c.o.HTTP.SetDraining(s.Superseded)
			}
			wake.Signal(c.changed)
		case <-tick.C:
			c.updateGateways()
			if s := c.coordinator.Status(); s == nil || !s.Drained {
				continue
			}
			if state := c.externalTraffic(); state != v1alpha1.ExternalNone {
				drainedTicks = 0
				c.awaitDeregistration(state)
				continue
			}
			drainedTicks++
			if drainedTicks >= drainSettleTicks {
				c.o.HTTP.SetDraining(true) // Clients that reconnect now reach the new owners.
				c.countConnections()
			}
		}
	}
}

// externalTraffic returns whether external load balancers, such as a cloud's, still send traffic to this
// proxy, according to its Proxy object. A drain must not finish before they have stopped.
func (c *Controller) externalTraffic() v1alpha1.ExternalTraffic {
	proxies, _ := c.proxies.List()
	for _, o := range proxies {
		if p := o.(*v1alpha1.Proxy); p.Name == c.o.Name {
			return p.ExternalTraffic()
		}
	}
	return v1alpha1.ExternalNone
}

// awaitDeregistration keeps a drain from ending while external load balancers send new connections: it
// withholds the count of open connections. Once they begin to remove this proxy, it already ends HTTP
// keep-alive, because some load balancers reset the connections to a Node whose health check fails.
func (c *Controller) awaitDeregistration(state v1alpha1.ExternalTraffic) {
	c.o.HTTP.SetDraining(state == v1alpha1.ExternalLeaving)
	if c.open.Swap(nil) != nil {
		wake.Signal(c.changed)
	}
}

func (c *Controller) updateGateways() {
	gateways := announce.DefaultGateways()
	if previous := c.gateways.Swap(&gateways); !slices.Equal(*previous, gateways) {
		wake.Signal(c.changed)
	}
}

// countConnections records the open connections of both data planes, which the status of a drained proxy
// shows.
func (c *Controller) countConnections() {
	counter, ok := c.o.Dataplane.(dataplane.ConnectionCounter)
	if !ok {
		return
	}
	layer4, layer4Err := counter.CountConnections()
	http, httpErr := c.o.HTTP.CountConnections()
	if err := errors.Join(layer4Err, httpErr); err != nil {
		c.o.Logger.Warn("failed to count open connections", "err", err)
		return
	}

	open := layer4 + http
	previous := c.open.Swap(&open)
	if previous == nil || *previous != open {
		wake.Signal(c.changed)
	}
}

// Changed implements proxy.Announcer.
func (c *Controller) Changed() <-chan struct{} { return c.changed }

// Prepare implements proxy.Announcer.
func (c *Controller) Prepare(changes []lb.FrontendChange) { c.coordinator.Prepare(changes) }

// Apply implements proxy.Announcer.
func (c *Controller) Apply(changes []lb.FrontendChange, s *report.State, versions watch.Versions) {
	c.synced.Store(s.FromHub)

	d := announce.Dataplane{
		FromHub:  s.FromHub,
		Stopped:  s.Fence != nil,
		Rejected: s.Rejected,
		Closing:  s.Observation.Closing,
		Withheld: s.Withheld,
	}
	d.Version.Epoch = uint64(s.Epoch)
	for _, text := range versions {
		v, _ := strconv.ParseUint(text, 10, 64) // A missing version counts as 0.
		d.Version.ResourceVersion = max(d.Version.ResourceVersion, v)
	}
	c.coordinator.Apply(changes, d)
}

// Allocated implements proxy.Announcer.
func (c *Controller) Allocated(a netip.Addr) { c.coordinator.Allocated(a) }

// Freed implements proxy.Announcer.
func (c *Controller) Freed(a netip.Addr) { c.coordinator.Freed(a) }

// Foreign implements proxy.Announcer.
func (c *Controller) Foreign() sets.Set[netip.Addr] {
	if s := c.coordinator.Status(); s != nil {
		return s.Foreign
	}
	return nil
}

// servedByPeers reports whether this proxy's faults with a LoadBalancer affect no clients: it leaves at least
// one of its addresses to the peers, and keeps none with which it has a fault. yielded is
// announce.Status.Yielded.
func servedByPeers(c *lb.Config, loadBalancer lb.ObjectRef, yielded map[netip.Addr]bool) bool {
	t := c.Tenants[lb.TenantID(loadBalancer.Namespace)]
	if t == nil {
		return false
	}

	served := false
	for _, f := range slices.Concat(t.Frontends, t.HTTPFrontends) {
		if f.ID.LoadBalancer != loadBalancer.Name {
			continue
		}
		yields, hasFault := yielded[f.ID.Address]
		if hasFault && !yields {
			return false
		}
		served = served || yields
	}
	return served
}

// Failures implements proxy.Announcer. It removes the problems of the LoadBalancers and Routes that peers
// serve in this proxy's place, and adds one for each LoadBalancer with an address that cannot be announced.
func (c *Controller) Failures(config *lb.Config, diagnosed map[lb.ObjectRef]lb.Problem) map[lb.ObjectRef]lb.Problem {
	s := c.coordinator.Status()
	if s == nil || len(s.Unreachable)+len(s.YieldedAddresses) == 0 {
		return diagnosed
	}

	out := map[lb.ObjectRef]lb.Problem{}
	maps.Copy(out, diagnosed)
	maps.DeleteFunc(out, func(object lb.ObjectRef, _ lb.Problem) bool {
		return object.Kind == lb.KindLoadBalancer && servedByPeers(config, object, s.Yielded)
	})
	for id, t := range config.Tenants {
		for _, r := range t.Routes {
			route := lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(id), Name: r.Name}
			parent := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(r.Parent), Name: r.LoadBalancer}
			if _, fails := out[route]; fails && servedByPeers(config, parent, s.Yielded) {
				delete(out, route)
			}
		}
		for _, f := range slices.Concat(t.Frontends, t.HTTPFrontends) {
			if p, ok := s.Unreachable[announce.VIP{Address: f.ID.Address, Mode: f.Announce}]; ok {
				object := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(id), Name: f.ID.LoadBalancer}
				out[object] = lb.Problem{Object: object, Effect: lb.Degraded, Reason: p.Reason, Message: "proxy " + c.o.Name + " " + p.Message}
			}
		}
	}
	return out
}

// Describe implements proxy.Announcer. It fills in the Proxy's DHCP leases, Announcing condition and
// status.announcement, from which the peers learn this proxy's heartbeat key and subnets.
func (c *Controller) Describe(status *v1alpha1.ProxyStatus) {
	condition := metav1.Condition{Type: v1alpha1.ConditionAnnouncing, Status: metav1.ConditionFalse}
	for _, l := range c.dhcp.Leases() {
		l.Error = diagnostic.Truncate(l.Error, 500)
		status.DHCPLeases = append(status.DHCPLeases, l.DHCPLease)
	}
	if status.Announcement == nil {
		// Without the field, the manager would conclude that this proxy never probes addresses.
		status.Announcement = &v1alpha1.ProxyAnnouncement{}
	}

	s, failure := c.coordinator.Status(), c.failure.Load()
	switch {
	case s == nil && failure == nil:
		return
	case s == nil:
		condition.Reason, condition.Message = v1alpha1.ReasonAnnouncementFailed, *failure
	case s.Problem.Reason != "":
		condition.Reason, condition.Message = s.Problem.Reason, diagnostic.Truncate(s.Problem.Message, 1024)
	case s.Drained:
		condition.Reason, condition.Message = v1alpha1.ReasonProxyDraining, "the proxy announces no addresses because spec.draining is set"
	default:
		condition.Status, condition.Reason = metav1.ConditionTrue, clusterv1.ReasonAsExpected
	}
	conditions.Put(&status.Conditions, condition)

	if s != nil {
		status.Announcement = s.ProxyAnnouncement.DeepCopy()
		status.Announcement.OpenConnections = c.open.Load()
		status.Announcement.Gateways = slices.Clone(*c.gateways.Load())
	}
}
