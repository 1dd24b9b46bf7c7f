package hostports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// The default private ports lie above Linux's ephemeral ports and Kubernetes' node ports.
const (
	DefaultFirstPort = 61000
	DefaultLastPort  = 65535
)

// repairInterval is the time between checks that the table and the addresses are still in the kernel.
const repairInterval = time.Second

// Options configures a Table.
type Options struct {
	// Proxy is the proxy's name. It is part of the table's name.
	Proxy string
	// FirstPort and LastPort are the inclusive range of private ports. Zero selects the default.
	FirstPort, LastPort uint16
	Logger              *slog.Logger
	// InNamespace runs the periodic repairs in the network namespace of the Table's callers. It defaults to
	// the namespace of the process.
	InNamespace func(func() error) error
	// DisableHandshakes omits the rule that samples handshakes, so that benchmarks can measure its cost.
	DisableHandshakes bool
}

// Table manages the private ports and the closed addresses of one proxy. It is safe for concurrent use.
// A nil Table redirects nothing, and adds only loopback addresses.
type Table struct {
	o    Options
	stop func()

	mu     sync.Mutex
	state  state
	kernel *kernel
	// reads is the connection for Handshakes, which must not delay updates. It is nil until it is needed.
	reads *nl.Conn
	// redirects is indexed by public socket, and reserved by private socket.
	redirects map[lb.Socket]redirect
	reserved  map[lb.Socket]bool
	shares    shares
	closed    map[netip.Addr]bool
	// held holds the public sockets whose new clients wait for a listener. They have no redirect.
	held map[lb.Socket]bool
	// owners holds the closed addresses that this process uses.
	owners map[netip.Addr]hostaddr.Owner
	// changedPorts and changedAddresses hold the keys that were modified since the last commit, each
	// with the value that it had then.
	changedPorts     map[lb.Socket]uint16
	changedAddresses map[netip.Addr]bool
	external         externalState
	repairErr        error
}

type redirect struct {
	port uint16
	// tenant is empty while the redirect is inherited.
	tenant lb.TenantID
	// inherited is true until a listener of this process reserves a redirect of the previous one.
	inherited bool
}

// state says what is known about the table in the kernel.
type state int

const (
	unread state = iota
	// unprivileged means that the process lacks CAP_NET_ADMIN.
	unprivileged
	// absent means that the table does not exist, and has not been needed.
	absent
	// outdated means that the table has to be replaced as a whole.
	outdated
	// installed means that the table lacks only the recorded changes.
	installed
)

// New returns a Table, which redirects load balancer ports to private ports and blocks the other ports of
// added addresses. It creates the nftables table when the first listener or address needs it. Until Close, a
// goroutine restores the rules and addresses if another program changes them.
func New(o Options) *Table {
	o.FirstPort = cmp.Or(o.FirstPort, DefaultFirstPort)
	o.LastPort = cmp.Or(o.LastPort, DefaultLastPort)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.InNamespace == nil {
		o.InNamespace = func(f func() error) error { return f() }
	}
	t := &Table{
		o:                o,
		kernel:           newKernel(tablePrefix + o.Proxy),
		redirects:        map[lb.Socket]redirect{},
		reserved:         map[lb.Socket]bool{},
		closed:           map[netip.Addr]bool{},
		held:             map[lb.Socket]bool{},
		external:         externalState{byPublic: map[lb.Socket][]lb.Socket{}},
		owners:           map[netip.Addr]hostaddr.Owner{},
		changedPorts:     map[lb.Socket]uint16{},
		changedAddresses: map[netip.Addr]bool{},
	}
	t.kernel.disableHandshakes = o.DisableHandshakes

	ctx, cancel := context.WithCancel(context.Background())
	var repairing sync.WaitGroup
	repairing.Go(func() { t.keepRepairing(ctx) })
	t.stop = func() {
		cancel()
		repairing.Wait()
	}
	return t
}

// Close releases the Table's resources. The rules stay in the kernel.
func (t *Table) Close() {
	t.stop()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.kernel.conn.Close()
	if t.reads != nil {
		t.reads.Close()
	}
}

// Reserve returns the socket that the listener for a public socket must bind. Clients reach it after the
// next Sync. preferred is a private port that the caller may still hold from an earlier reservation of
// the same socket, or 0.
//
// The errors wrap those of bind(2). EADDRINUSE means that another listener has reserved the public
// socket, or that a daemon uses it on an address of the host's network interfaces.
func (t *Table) Reserve(tenant lb.TenantID, public lb.Socket, preferred uint16) (netip.AddrPort, error) {
	if !t.manages(public.Address) {
		return netip.AddrPortFrom(public.Address, public.Port), nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.load(); err != nil {
		return netip.AddrPort{}, err
	}
	if t.state == unprivileged {
		return netip.AddrPortFrom(public.Address, public.Port), nil
	}
	return t.reserve(tenant, public, preferred)
}

func (t *Table) reserve(tenant lb.TenantID, public lb.Socket, preferred uint16) (netip.AddrPort, error) {
	port, err := t.choosePort(tenant, public, preferred)
	if err != nil {
		return netip.AddrPort{}, err
	}
	t.endHold(public)
	t.assign(tenant, public, port)
	return netip.AddrPortFrom(public.Address, port), nil
}

// Hold makes new clients of a listener wait while the proxy restarts. After the next Sync, the host drops
// their packets, so they retry instead of being refused. Open connections continue. The hold lasts until the
// next process reserves the socket or calls ReleaseInherited.
func (t *Table) Hold(public lb.Socket) {
	if !t.manages(public.Address) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.redirects[public].port == 0 {
		return
	}

	t.held[public] = true
	t.setRedirect(public, 0)
	t.state = outdated // Holds change only when a process stops or starts, so they are not tracked one by one.
}

func (t *Table) endHold(public lb.Socket) {
	if t.held[public] {
		delete(t.held, public)
		delete(t.external.byPublic, public)
		t.state = outdated
	}
}

// Move replaces the private port of a reserved socket, because another program has taken it. It returns
// EADDRINUSE if the listener has to bind its public port.
func (t *Table) Move(public lb.Socket) (netip.AddrPort, error) {
	if !t.manages(public.Address) {
		return netip.AddrPort{}, unix.EADDRINUSE
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.redirects[public].port == 0 {
		return netip.AddrPort{}, unix.EADDRINUSE
	}

	port, err := t.freePort(public)
	if err != nil {
		return netip.AddrPort{}, err
	}
	t.assign(t.redirects[public].tenant, public, port)
	return netip.AddrPortFrom(public.Address, port), nil
}

// Release ends a reservation. After the next Sync, new clients no longer reach the listener. Open TCP
// connections continue.
func (t *Table) Release(public lb.Socket) {
	if !t.manages(public.Address) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setRedirect(public, 0)
}

// ReleaseInherited releases the redirects and holds of the previous process that this one has not reserved.
// The next Sync also closes all addresses of that process, even those that no data plane claims.
func (t *Table) ReleaseInherited() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.load(); err != nil {
		// A proxy that uses only loopback addresses needs no nftables. For others, Reserve fails too.
		t.o.Logger.Debug("failed to look for the redirects of the previous process", "err", err)
		return
	}

	for public, r := range t.redirects {
		if r.inherited {
			t.setRedirect(public, 0)
		}
	}
	for public := range t.held {
		t.endHold(public)
	}
	if len(t.external.inheritedHolds) > 0 {
		t.external.inheritedHolds = nil
		t.external.changed = true
	}
}

// AddAddress closes the ports of an address that have no load balancer, and then adds it to the host.
// The Table restores the address if another program removes it.
func (t *Table) AddAddress(owner hostaddr.Owner, a netip.Addr) error {
	if a.IsLoopback() {
		return owner.Add(a)
	}
	if t == nil {
		return fmt.Errorf("closing the unused ports of %s: %w", a, errors.ErrUnsupported)
	}

	// The lock covers both steps, because the other data plane may be removing the same address.
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.closeAddress(a); err != nil {
		return err
	}
	if err := owner.Add(a); err != nil {
		return err
	}
	t.owners[a] = owner
	return nil
}

func (t *Table) hasIPv6Address() bool {
	for a := range t.owners {
		if a.Is6() {
			return true
		}
	}
	return false
}

// CloseAddress blocks the ports without a load balancer on an address that owner has already added, for
// example before a restart, so that it exposes no daemon of the host. The address stays on the host, and the
// Table restores it if another program removes it.
func (t *Table) CloseAddress(owner hostaddr.Owner, a netip.Addr) error {
	if !t.manages(a) {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.closeAddress(a); err != nil {
		return err
	}
	t.owners[a] = owner
	return nil
}

// closeAddress makes the kernel refuse the ports of a that have no load balancer, so that a exposes no daemon of the
// host. It commits at once, because the caller may add the address next. The caller must hold t.mu.
func (t *Table) closeAddress(a netip.Addr) error {
	if err := t.load(); err != nil {
		return err
	}
	if t.state == unprivileged {
		return fmt.Errorf("closing the unused ports of %s: %w", a, unix.EPERM)
	}
	wasClosed := t.closed[a]
	if wasClosed && t.state == installed {
		return nil
	}

	t.setClosed(a, true)
	if err := t.commit(); err != nil {
		t.setClosed(a, wasClosed)
		return err
	}
	return nil
}

// RemoveAddress undoes AddAddress.
func (t *Table) RemoveAddress(owner hostaddr.Owner, a netip.Addr) error {
	if !t.manages(a) {
		return owner.Remove(a)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.owners, a)
	if err := owner.Remove(a); err != nil {
		return err
	}

	t.setClosed(a, false)
	return t.commit()
}

// Sync writes the changes to the kernel in one transaction. After an error, the Table keeps retrying.
func (t *Table) Sync() error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.commit()
}

func (t *Table) manages(a netip.Addr) bool { return t != nil && !a.IsLoopback() }

// assign redirects a public socket, and counts the private port toward a tenant's share.
func (t *Table) assign(tenant lb.TenantID, public lb.Socket, port uint16) {
	t.setRedirect(public, port)
	t.redirects[public] = redirect{port: port, tenant: tenant}
	t.shares.charge(tenant, withPort(public, port))
}

// setRedirect sets the private port of a public socket. Port 0 removes the redirect.
func (t *Table) setRedirect(public lb.Socket, port uint16) {
	old := t.redirects[public].port
	if _, recorded := t.changedPorts[public]; !recorded && port != old {
		t.changedPorts[public] = old
	}

	t.shares.release(withPort(public, old))
	delete(t.reserved, withPort(public, old))
	delete(t.redirects, public)
	if port != 0 {
		t.reserved[withPort(public, port)] = true
		t.redirects[public] = redirect{port: port}
	} else if !t.held[public] {
		delete(t.external.byPublic, public)
	}
}

// setClosed records whether the ports of a that have no load balancer must be blocked, so that a exposes no
// daemon of the host. It remembers the value at the last commit, so that the next one writes only the
// difference. The caller must hold t.mu.
func (t *Table) setClosed(a netip.Addr, closed bool) {
	if _, recorded := t.changedAddresses[a]; !recorded && closed != t.closed[a] {
		t.changedAddresses[a] = t.closed[a]
	}

	if closed {
		t.closed[a] = true
	} else {
		delete(t.closed, a)
	}
}

func withPort(s lb.Socket, port uint16) lb.Socket {
	s.Port = port
	return s
}

// load reads the table and the addresses of the previous process, once. The addresses outlast a table
// that another program has deleted.
func (t *Table) load() error {
	if t.state != unread {
		return nil
	}
	previous, exists, err := t.kernel.read()
	switch {
	case hostaddr.IsPermission(err):
		t.state = unprivileged
		return nil
	case err != nil:
		return fmt.Errorf("reading nftables table %s: %w", t.kernel.table.Name, err)
	}

	if err := hostaddr.CorrectScopes(); err != nil {
		t.o.Logger.Warn("failed to correct the scope of the added addresses", "err", err)
	}
	if err := hostaddr.HideFromCilium(); err != nil {
		t.o.Logger.Warn("failed to hide the added addresses from Cilium", "err", err)
	}
	added, err := hostaddr.Added()
	if err != nil {
		return err
	}
	for a, ours := range added {
		if ours && t.manages(a) {
			t.closed[a] = true
		}
	}
	for public, port := range previous.ports {
		t.redirects[public] = redirect{port: port, inherited: true}
		t.reserved[withPort(public, port)] = true
	}
	for _, public := range previous.held {
		t.held[public] = true
	}
	t.external.inherit(previous)

	t.state = absent
	if exists || len(t.closed) > 0 {
		t.state = outdated
	}
	return nil
}

// commit writes the changed redirects and blocked addresses to the kernel, and replaces the whole table if an
// incremental update is impossible or fails. It then deletes the conntrack entries that would keep UDP clients
// on an old port. It keeps an empty table, because open connections still need its NAT hooks. The caller must
// hold t.mu.
func (t *Table) commit() error {
	unchanged := len(t.changedPorts)+len(t.changedAddresses) == 0 && !t.external.changed
	if unchanged && t.state != outdated {
		return nil
	}

	external := t.externalRedirects()
	removed, added := t.difference()
	removed.external = t.external.committed.without(external)
	added.external = external.without(t.external.committed)

	var err error
	if t.state == installed {
		err = t.kernel.update(removed, added)
	}
	if t.state != installed || err != nil { // An update fails if another program has just changed the table.
		err = t.kernel.replace(t.everything(external))
	}
	if err != nil {
		t.state = outdated
		t.kernel.conn.Close()
		return fmt.Errorf("writing nftables table %s: %w", t.kernel.table.Name, err)
	}
	t.state = installed
	t.external.committed = external
	t.external.changed = false

	stale := t.changedUDPPorts()
	stale.addExternal(removed.external)
	stale.addExternal(added.external)
	if err := deleteStaleFlows(stale); err != nil {
		t.o.Logger.Warn("failed to delete the conntrack entries of changed UDP ports", "err", err)
	}
	clear(t.changedPorts)
	clear(t.changedAddresses)
	return nil
}

// everything returns the complete desired contents of the table, with the given redirects of external sockets.
func (t *Table) everything(external externalRedirects) contents {
	all := contents{ports: map[lb.Socket]uint16{}, external: external}
	for public, r := range t.redirects {
		all.ports[public] = r.port
	}
	for a := range t.closed {
		all.addresses = append(all.addresses, a)
	}
	for public := range t.held {
		all.held = append(all.held, public)
	}
	return all
}

// committed returns what the kernel's table should contain now, so that verify can detect changes by other programs.
// It leaves out the changes to ports that still wait for Sync.
func (t *Table) committed() contents {
	c := t.everything(t.external.committed)
	for public, old := range t.changedPorts {
		if old == 0 {
			delete(c.ports, public)
		} else {
			c.ports[public] = old
		}
	}
	return c
}

// difference returns the redirects and closed addresses to delete from the kernel, and those to add, since the last
// commit.
func (t *Table) difference() (removed, added contents) {
	removed.ports = map[lb.Socket]uint16{}
	added.ports = map[lb.Socket]uint16{}
	for public, old := range t.changedPorts {
		if old != 0 {
			removed.ports[public] = old
		}
		if r, ok := t.redirects[public]; ok {
			added.ports[public] = r.port
		}
	}

	for a, wasClosed := range t.changedAddresses {
		if wasClosed {
			removed.addresses = append(removed.addresses, a)
		}
		if t.closed[a] {
			added.addresses = append(added.addresses, a)
		}
	}
	return removed, added
}

// changedUDPPorts returns the port that now receives the datagrams of each changed UDP socket.
func (t *Table) changedUDPPorts() staleFlows {
	ports := staleFlows{}
	for public := range t.changedPorts {
		if public.Protocol == lb.UDP {
			ports[netip.AddrPortFrom(public.Address, public.Port)] = cmp.Or(t.redirects[public].port, public.Port)
		}
	}
	return ports
}

// keepRepairing periodically restores the ports table and the added addresses, until ctx is done. Another
// program can remove them, for example with `nft flush ruleset`, which cuts off the listeners and exposes the
// host's daemons on load balancer addresses.
func (t *Table) keepRepairing(ctx context.Context) {
	tick := time.NewTicker(repairInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := t.o.InNamespace(t.repair); err != nil {
				t.o.Logger.Debug("retrying the repair of the host's ports and addresses", "err", err)
			}
		}
	}
}

// RepairError returns why the last attempt to restore the table or an address failed, or nil.
func (t *Table) RepairError() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.repairErr
}

// repair restores the table and the added addresses if another program has changed them, for example with `nft flush
// ruleset`. It runs periodically, and records its result for RepairError.
func (t *Table) repair() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.shares.forgetUnused()

	err := t.restoreTable()
	if err == nil { // Without the table, an address would expose the host.
		err = t.restoreAddresses()
	}

	if err != nil && t.repairErr == nil {
		t.o.Logger.Error("failed to repair the host's ports and addresses; retrying", "err", err)
	}
	t.repairErr = err
	return err
}

// restoreTable restores the table after a failed commit, or after another program has changed it.
func (t *Table) restoreTable() error {
	if t.state == installed {
		t.verify()
	}
	if t.state != outdated || len(t.redirects)+len(t.closed) == 0 {
		return nil
	}

	if err := t.commit(); err != nil {
		return fmt.Errorf("the host's daemons may be reachable on load balancer addresses: %w", err)
	}
	t.o.Logger.Info("restored the redirects to private ports", "table", t.kernel.table.Name)
	return nil
}

// verify marks the table for replacement if another program has changed it.
func (t *Table) verify() {
	err := t.kernel.verify(t.committed)
	switch {
	case errors.Is(err, nft.ErrModified):
		t.o.Logger.Warn("nftables table needs repair", "table", t.kernel.table.Name, "err", err)
		t.state = outdated
	case err != nil:
		t.o.Logger.Warn("failed to verify the nftables table", "table", t.kernel.table.Name, "err", err)
		t.kernel.conn.Close()
	}
}

// restoreAddresses adds the load balancer addresses to the host again that another program, such as a network
// manager, has removed. The caller must hold t.mu, and must have restored the table, without which an address
// would expose the host's daemons.
func (t *Table) restoreAddresses() error {
	if len(t.owners) == 0 {
		return nil
	}
	host, err := hostaddr.Added()
	if err != nil {
		t.o.Logger.Debug("failed to check the host's addresses", "err", err)
		return nil
	}

	var failed error
	if t.hasIPv6Address() { // Cilium may have started since the address was added.
		failed = hostaddr.HideFromCilium()
	}
	for a, owner := range t.owners {
		if _, present := host[a]; present {
			continue
		}
		if err := owner.Add(a); err != nil {
			failed = err
			continue
		}
		t.o.Logger.Warn("restored an address that another program removed", "address", a.String())
	}
	return failed
}
