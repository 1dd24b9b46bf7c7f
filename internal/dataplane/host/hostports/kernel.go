package hostports

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/lb"
)

const (
	tablePrefix = "fairlead_ports_"
	// elementsPerMessage keeps a list of set elements within the size limit of a netlink attribute.
	elementsPerMessage = 500
)

// contents is the variable part of a table.
type contents struct {
	// ports maps public sockets to private ports.
	ports     map[lb.Socket]uint16
	addresses []netip.Addr
	// held lists the public sockets without a private port.
	held []lb.Socket
}

// kernel reads and writes one nftables table.
type kernel struct {
	table  *nftables.Table
	v4, v6 *family
	conn   *nftables.Conn
}

func newKernel(name string) *kernel {
	table := &nftables.Table{Name: name, Family: nftables.TableFamilyINet}
	return &kernel{table: table, v4: newIPv4(table), v6: newIPv6(table)}
}

func (k *kernel) families() []*family { return []*family{k.v4, k.v6} }

func (k *kernel) familyOf(a netip.Addr) *family {
	if a.Is4() {
		return k.v4
	}
	return k.v6
}

// connect opens a socket that stays open, because closing one waits for an RCU grace period.
func (k *kernel) connect() (err error) {
	if k.conn == nil {
		k.conn, err = nftables.New(nftables.AsLasting(), nftables.WithSockOptions(nl.GrowBuffers))
	}
	return err
}

func (k *kernel) disconnect() {
	if k.conn != nil {
		k.conn.CloseLasting()
	}
	k.conn = nil
}

func (k *kernel) read() (c contents, exists bool, err error) {
	if err := k.connect(); err != nil {
		return c, false, err
	}
	tables, err := k.conn.ListTablesOfFamily(k.table.Family)
	if err != nil {
		return c, false, err
	}
	if !slices.ContainsFunc(tables, func(t *nftables.Table) bool { return t.Name == k.table.Name }) {
		return c, false, nil
	}

	c.ports = map[lb.Socket]uint16{}
	for _, f := range k.families() {
		redirects, err := k.conn.GetSetElements(f.redirects)
		if err != nil {
			return c, true, err
		}
		for _, e := range redirects {
			c.ports[f.decodeSocket(e.Key)] = binary.BigEndian.Uint16(e.Val[f.addressLength:])
		}

		public, err := k.conn.GetSetElements(f.public)
		if err != nil {
			return c, true, err
		}
		for _, e := range public {
			if s := f.decodeSocket(e.Key); c.ports[s] == 0 {
				c.held = append(c.held, s)
			}
		}

		addresses, err := k.conn.GetSetElements(f.addresses)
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

func (k *kernel) hasRules() bool {
	if k.connect() != nil {
		return false
	}
	rules, err := k.conn.GetRules(k.table, &nftables.Chain{Name: chainRedirect})
	return err == nil && len(rules) > 0
}

// replace recreates the table in one transaction.
func (k *kernel) replace(c contents) error {
	if err := k.connect(); err != nil {
		return err
	}
	k.conn.AddTable(k.table) // Deleting a missing table would fail the transaction.
	k.conn.DelTable(k.table)
	k.conn.AddTable(k.table)
	for _, f := range k.families() {
		for _, set := range f.sets() {
			if err := k.conn.AddSet(set, nil); err != nil {
				return err
			}
		}
	}

	for _, chain := range k.chains() {
		chain.Table = k.table
		k.conn.AddChain(&chain.Chain)
		for _, rule := range chain.rules {
			k.conn.AddRule(&nftables.Rule{Table: k.table, Chain: &chain.Chain, Exprs: rule})
		}
	}
	return k.update(contents{}, c)
}

// update changes the set elements in one transaction.
func (k *kernel) update(removed, added contents) error {
	if err := k.connect(); err != nil {
		return err
	}
	if err := k.queue(k.conn.SetDeleteElements, removed); err != nil {
		return err
	}
	if err := k.queue(k.conn.SetAddElements, added); err != nil {
		return err
	}
	return k.conn.Flush()
}

func (k *kernel) queue(operation func(*nftables.Set, []nftables.SetElement) error, c contents) error {
	elements := map[*nftables.Set][]nftables.SetElement{}
	add := func(set *nftables.Set, key, value []byte) {
		elements[set] = append(elements[set], nftables.SetElement{Key: key, Val: value})
	}
	for public, port := range c.ports {
		f := k.familyOf(public.Address)
		add(f.redirects, encodeSocket(public), slices.Concat(public.Address.AsSlice(), encodePort(port)))
		add(f.public, encodeSocket(public), nil)
		add(f.private, encodeSocket(withPort(public, port)), nil)
	}
	for _, public := range c.held {
		add(k.familyOf(public.Address).public, encodeSocket(public), nil)
	}
	for _, a := range c.addresses {
		add(k.familyOf(a).addresses, a.AsSlice(), nil)
	}

	for set, all := range elements {
		for part := range slices.Chunk(all, elementsPerMessage) {
			if err := operation(set, part); err != nil {
				return err
			}
		}
	}
	return nil
}

// Each field of a concatenation is padded to 4 bytes.

func encodePort(port uint16) []byte { return append(binary.BigEndian.AppendUint16(nil, port), 0, 0) }

func encodeSocket(s lb.Socket) []byte {
	protocol := []byte{unix.IPPROTO_TCP, 0, 0, 0}
	if s.Protocol == lb.UDP {
		protocol[0] = unix.IPPROTO_UDP
	}
	return slices.Concat(s.Address.AsSlice(), protocol, encodePort(s.Port))
}

func (f *family) decodeSocket(key []byte) lb.Socket {
	address, _ := netip.AddrFromSlice(key[:f.addressLength])
	s := lb.Socket{Address: address, Protocol: lb.TCP, Port: binary.BigEndian.Uint16(key[f.addressLength+4:])}
	if key[f.addressLength] == unix.IPPROTO_UDP {
		s.Protocol = lb.UDP
	}
	return s
}

// Purge deletes the table of a proxy. It first removes the addresses that the table closes, because they
// would expose the host. It does nothing without CAP_NET_ADMIN.
func Purge(proxy string) error {
	return purge(tablePrefix + proxy)
}

// PurgeAll is like Purge for the tables of all proxies.
func PurgeAll() error {
	tables, err := new(nftables.Conn).ListTablesOfFamily(nftables.TableFamilyINet)
	if hostaddr.IsPermission(err) {
		return nil
	}
	for _, t := range tables {
		if strings.HasPrefix(t.Name, tablePrefix) {
			err = errors.Join(err, purge(t.Name))
		}
	}
	return err
}

func purge(name string) error {
	k := newKernel(name)
	defer k.disconnect()
	c, exists, err := k.read()
	if err != nil && !hostaddr.IsPermission(err) {
		return fmt.Errorf("reading nftables table %s: %w", name, err)
	}
	if !exists {
		return nil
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

	k.conn.DelTable(k.table)
	if err := k.conn.Flush(); err != nil {
		return fmt.Errorf("deleting nftables table %s: %w", name, err)
	}
	return nil
}
