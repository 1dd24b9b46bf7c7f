package hostports

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"fairlead.dev/fairlead/internal/dataplane/host/handshake"
	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

const tablePrefix = "fairlead_ports_"

// contents is the variable part of a table.
type contents struct {
	// ports maps public sockets to private ports.
	ports     map[lb.Socket]uint16
	addresses []netip.Addr
	// held lists the public sockets without a private port.
	held     []lb.Socket
	external externalRedirects
}

// layout is the fixed part of a table.
type layout struct {
	table nft.Table
	// sets hold the contents. Only rules change the elements of dynamicSets.
	sets, dynamicSets []*nft.Set
	chains            []nft.Chain
	verifier          *nft.Verifier
}

// kernel reads and writes the nftables tables of one proxy.
type kernel struct {
	table        nft.Table
	v4, v6       *family
	conn         nft.Conn
	socketLookup feature.Support
	// installed is empty until replace succeeds.
	installed []*layout

	handshakes        *handshake.Sampler
	disableHandshakes bool
}

func newKernel(name string) *kernel {
	table := nft.Table{Family: unix.NFPROTO_INET, Name: name}
	return &kernel{
		table:      table,
		v4:         newFamily(nft.IPv4()),
		v6:         newFamily(nft.IPv6()),
		handshakes: handshake.NewSampler(table),
	}
}

func (k *kernel) families() []*family { return []*family{k.v4, k.v6} }

func (k *kernel) familyOf(a netip.Addr) *family {
	if a.Is4() {
		return k.v4
	}
	return k.v6
}

// read returns the contents of the ports table in the kernel, which an earlier process may have written: the
// redirects to private ports, the sockets whose clients wait for a listener (held), and the added addresses
// whose unused ports are blocked. A restarted proxy keeps those private ports, so that a running Envoy's
// listeners stay valid.
func (k *kernel) read() (c contents, exists bool, err error) {
	exists, err = k.conn.Exists(k.table)
	if err != nil || !exists {
		return c, false, err
	}

	c.ports = map[lb.Socket]uint16{}
	c.external = externalRedirects{}
	for _, f := range k.families() {
		external, err := k.readSet(f.external)
		if err != nil {
			return c, true, err
		}
		for _, e := range external {
			s, _ := nft.DecodeSocket(e.Key)
			c.external[s] = netip.AddrPort{}
		}

		redirects, err := k.readSet(f.redirects)
		if err != nil {
			return c, true, err
		}
		for _, e := range redirects {
			s, _ := nft.DecodeSocket(e.Key)
			address, _ := netip.AddrFromSlice(e.Value[:f.AddressLen])
			port := binary.BigEndian.Uint16(e.Value[f.AddressLen:])
			if address == s.Address {
				c.ports[s] = port
			} else {
				c.external[s] = netip.AddrPortFrom(address, port)
			}
		}

		public, err := k.readSet(f.public)
		if err != nil {
			return c, true, err
		}
		for _, e := range public {
			if s, _ := nft.DecodeSocket(e.Key); c.ports[s] == 0 {
				c.held = append(c.held, s)
			}
		}

		addresses, err := k.readSet(f.addresses)
		if err != nil {
			return c, true, err
		}
		for _, e := range addresses {
			a, _ := netip.AddrFromSlice(e.Key)
			c.addresses = append(c.addresses, a)
		}
	}
	return c, true, nil
}

// readSet treats a set that another program has deleted as empty.
func (k *kernel) readSet(s *nft.Set) ([]nft.Element, error) {
	elements, err := k.conn.Elements(k.table, s)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	return elements, err
}

// verify returns nft.ErrModified if another program has changed the table.
func (k *kernel) verify(expected func() contents) error {
	for _, l := range k.installed {
		if err := l.verifier.Verify(func() map[*nft.Set][]nft.Element { return k.elements(expected()) }); err != nil {
			return err
		}
	}
	return nil
}

// layouts returns the tables that this kernel needs. It fails if they could not protect the host.
func (k *kernel) layouts() ([]*layout, error) {
	if k.socketLookup == feature.Unknown {
		support, err := feature.Test(&k.conn, feature.SocketLookup)
		if err != nil {
			return nil, err
		}
		k.socketLookup = support
	}
	if k.socketLookup == feature.Absent {
		return nil, feature.AbsentError(feature.SocketLookup)
	}

	layouts := []*layout{{table: k.table, sets: k.sets(), dynamicSets: k.handshakes.Sets(), chains: k.chains()}}
	if k.socketLookup == feature.XTables {
		layouts = append(layouts, k.xtablesLayout(k.v4), k.xtablesLayout(k.v6))
	}
	return layouts, nil
}

// replace recreates the ports tables with contents c. It serves the first write, and repairs after a failed
// update or a change by another program. It uses one transaction, so that the host's daemons are never exposed
// in between.
func (k *kernel) replace(c contents) error {
	layouts, err := k.layouts()
	if err != nil {
		return err
	}

	var b nl.Batch
	for _, t := range []nft.Table{k.table, k.xtablesTable(k.v4), k.xtablesTable(k.v6)} {
		t.DeleteIfExists(&b)
	}
	elements := k.elements(c)
	for _, l := range layouts {
		l.table.Create(&b, slices.Concat(l.sets, l.dynamicSets), l.chains)
		for _, set := range l.sets {
			l.table.EnsureElements(&b, set, elements[set])
		}
	}
	if err := k.conn.Commit(&b); err != nil {
		return err
	}

	for _, l := range layouts {
		l.verifier = nft.NewVerifier(&k.conn, l.table, l.sets, l.chains)
	}
	k.installed = layouts
	return nil
}

// update changes the set elements in one transaction.
func (k *kernel) update(removed, added contents) error {
	var b nl.Batch
	toDelete, toAdd := k.elements(removed), k.elements(added)
	for _, l := range k.installed {
		for _, set := range l.sets {
			l.table.DeleteElements(&b, set, toDelete[set])
			l.table.EnsureElements(&b, set, toAdd[set])
		}
	}
	return k.conn.Commit(&b)
}

// elements converts c to the elements of each nftables set of the ports table, for writing or verifying them.
// A held socket, whose new clients must wait for a restarting proxy, is listed as public but gets no redirect,
// so the rules drop its packets.
func (k *kernel) elements(c contents) map[*nft.Set][]nft.Element {
	elements := map[*nft.Set][]nft.Element{}
	add := func(set *nft.Set, key, value []byte) {
		elements[set] = append(elements[set], nft.Element{Key: key, Value: value})
	}
	for public, port := range c.ports {
		f := k.familyOf(public.Address)
		add(f.redirects, nft.SocketKey(public), nft.AppendPort(public.Address.AsSlice(), port))
		add(f.public, nft.SocketKey(public), nil)
		add(f.private, nft.SocketKey(withPort(public, port)), nil)
	}
	for s, to := range c.external {
		f := k.familyOf(s.Address)
		add(f.external, nft.SocketKey(s), nil)
		if to.IsValid() {
			add(f.redirects, nft.SocketKey(s), nft.AppendPort(to.Addr().AsSlice(), to.Port()))
		}
	}
	for _, public := range c.held {
		add(k.familyOf(public.Address).public, nft.SocketKey(public), nil)
	}
	for _, a := range c.addresses {
		add(k.familyOf(a).addresses, a.AsSlice(), nil)
	}
	return elements
}

// Purge deletes the table of a proxy. It first removes the addresses that the table closes, because they
// would expose the host. It does nothing without CAP_NET_ADMIN.
func Purge(proxy string) error {
	return purge(tablePrefix + proxy)
}

// PurgeAll is like Purge for the tables of all proxies.
func PurgeAll() error {
	var conn nft.Conn
	defer conn.Close()
	tables, err := conn.Tables(unix.NFPROTO_UNSPEC, tablePrefix)
	if hostaddr.IsPermission(err) {
		return nil
	}
	for _, t := range tables {
		err = errors.Join(err, purge(t.Name))
	}
	return err
}

// purge deletes a proxy's ports table when the proxy is decommissioned or the host is cleaned up. It first
// removes the load balancer addresses that the table protects, because they would otherwise expose the host's
// daemons.
func purge(name string) error {
	k := newKernel(name)
	defer k.conn.Close()
	c, exists, err := k.read()
	if err != nil && !hostaddr.IsPermission(err) {
		return fmt.Errorf("reading nftables table %s: %w", name, err)
	}
	if !exists {
		return k.purgeTables()
	}

	added, err := hostaddr.Added()
	if err != nil {
		return err
	}
	for _, a := range c.addresses {
		if !added[a] {
			continue
		}
		// The kernel ignores the Owner when it removes an address.
		if err := hostaddr.HTTPOwner().Remove(a); err != nil {
			return err
		}
	}

	return k.purgeTables()
}

// purgeTables deletes this proxy's ports table in every nftables family. There can be three, because a kernel
// without nft_socket needs additional ip and ip6 tables of the same name. It does nothing without
// CAP_NET_ADMIN.
func (k *kernel) purgeTables() error {
	tables, err := k.conn.Tables(unix.NFPROTO_UNSPEC, k.table.Name)
	if hostaddr.IsPermission(err) {
		return nil
	}
	for _, t := range tables {
		if t.Name == k.table.Name {
			err = errors.Join(err, t.Purge(&k.conn))
		}
	}
	return err
}
