package returnpath

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
)

const (
	tableName    = "fairlead_return"
	setAddresses = "addresses"
	setRouters   = "routers"

	maxRouters = 16
	// routerTimeout is how long a learned router is kept after its last packet.
	routerTimeout = 24 * time.Hour
	// clientTimeout is how long a client without a conntrack entry is associated with its router. It covers
	// a handshake with the SYN proxy. maxClients limits these clients for each router.
	clientTimeout = 2 * time.Second
	maxClients    = 1 << 17
	// elementsPerMessage keeps a list of set elements within the size limit of a netlink attribute.
	elementsPerMessage = 1000
)

// table manages the nftables table and the routing of one IP family.
type table struct {
	family
	nft                                 *nftables.Table
	addressSet, routerSet, interfaceSet *nftables.Set
	conn                                *nftables.Conn

	// exists is true if the host may have state that purge would remove.
	exists bool
	// ids keeps the IDs of former paths for as long as possible, because connections carry their labels.
	ids map[entrance]int
	// changedSysctl holds the interfaces on which src_valid_mark was enabled.
	changedSysctl map[int]bool
	// These describe the table in the kernel. installed is nil if it has to be replaced.
	installed []*chain
	addresses map[netip.Addr]bool
	routers   []entrance
}

func newTable(f family) *table {
	nft := &nftables.Table{Name: tableName, Family: nftables.TableFamily(f.number)}
	addressType := nftables.TypeIP6Addr
	if f.number == unix.AF_INET {
		addressType = nftables.TypeIPAddr
	}
	return &table{
		family:     f,
		nft:        nft,
		addressSet: &nftables.Set{Table: nft, Name: setAddresses, KeyType: addressType},
		routerSet: &nftables.Set{
			Table:      nft,
			Name:       setRouters,
			KeyType:    nftables.MustConcatSetType(nftables.TypeIFIndex, nftables.TypeEtherAddr),
			Dynamic:    true,
			HasTimeout: true,
			Timeout:    routerTimeout,
			Size:       maxRouters,
		},
		interfaceSet: &nftables.Set{
			Table:        nft,
			Name:         "src_valid_mark",
			KeyType:      nftables.TypeIFIndex,
			KeyByteOrder: binaryutil.NativeEndian,
		},
		ids:           map[entrance]int{},
		changedSysctl: map[int]bool{},
	}
}

// connect opens a socket unless one is open, and reads the state that a previous process has left.
func (t *table) connect() (err error) {
	if t.conn != nil {
		return nil
	}
	t.conn, err = nftables.New(nftables.AsLasting(), nftables.WithSockOptions(nl.GrowBuffers))
	if err != nil {
		return err
	}
	tables, err := t.conn.ListTablesOfFamily(t.nft.Family)
	if err != nil || !slices.ContainsFunc(tables, func(other *nftables.Table) bool { return other.Name == tableName }) {
		return err
	}
	t.exists = true

	chains, err := t.conn.ListChainsOfTableFamily(t.nft.Family)
	if err != nil {
		return err
	}
	for _, c := range chains {
		var id, index int
		var router []byte
		_, err := fmt.Sscanf(c.Name, pathChain, &id, &index, &router)
		if err == nil && c.Table.Name == tableName && len(router) == macLength {
			t.ids[entrance{index: index, router: [macLength]byte(router)}] = id
		}
	}

	interfaces, err := t.conn.GetSetElements(t.interfaceSet)
	for _, e := range interfaces {
		t.changedSysctl[int(binary.NativeEndian.Uint32(e.Key))] = true
	}
	t.readRouters()
	return err
}

func (t *table) disconnect() {
	if t.conn != nil {
		t.conn.CloseLasting()
	}
	t.conn, t.installed = nil, nil
}

// readRouters keeps the known routers if another program has deleted the table.
func (t *table) readRouters() (changed bool) {
	elements, err := t.conn.GetSetElements(t.routerSet)
	if err != nil {
		return false
	}
	slices.SortFunc(elements, func(a, b nftables.SetElement) int { return bytes.Compare(a.Key, b.Key) })

	var routers []entrance
	for _, e := range elements {
		routers = append(routers, entrance{index: int(binary.NativeEndian.Uint32(e.Key)), router: [macLength]byte(e.Key[4:])})
	}
	changed = !slices.Equal(routers, t.routers)
	t.routers = routers
	return changed
}

// sync reads the host's interfaces and routes, and installs or repairs the paths.
func (t *table) sync(addresses map[netip.Addr]bool) error {
	if err := t.connect(); err != nil {
		return err
	}
	nics, err := t.listNICs()
	if err != nil {
		return err
	}
	nics = slices.DeleteFunc(nics, func(n *nic) bool { return !n.facesClients(addresses) })
	if len(nics) < 2 {
		if t.exists {
			return t.purge()
		}
		return nil
	}

	t.exists = true
	paths := t.assignPaths(nics)
	return errors.Join(t.syncRouting(paths), t.syncSysctls(nics), t.syncChains(paths, addresses))
}

// assignPaths returns at most maxPaths paths. Those of learned routers come first, because they are more specific.
func (t *table) assignPaths(nics []*nic) []path {
	var learned, interfaces []path
	for _, n := range nics {
		interfaces = append(interfaces, path{entrance: entrance{index: n.index}, nic: n})
		routers := slices.DeleteFunc(slices.Clone(t.routers), func(e entrance) bool { return e.index != n.index || !e.isLearned() })
		for _, e := range routers {
			learned = append(learned, path{entrance: e, nic: n, hasRival: len(routers) > 1})
		}
	}
	paths := slices.Concat(learned, interfaces)
	paths = paths[max(len(paths)-maxPaths, 0):]

	for i, p := range paths {
		if _, ok := t.ids[p.entrance]; !ok {
			t.ids[p.entrance] = t.freeID(paths)
		}
		paths[i].id = t.ids[p.entrance]
	}
	return paths
}

func (t *table) freeID(paths []path) (id int) {
	if len(t.ids) >= maxPaths {
		maps.DeleteFunc(t.ids, func(e entrance, _ int) bool {
			return !slices.ContainsFunc(paths, func(p path) bool { return p.entrance == e })
		})
	}
	used := slices.Collect(maps.Values(t.ids))
	for slices.Contains(used, id) {
		id++
	}
	return id
}

func (t *table) syncSysctls(nics []*nic) error {
	for _, n := range nics {
		if t.number != unix.AF_INET || !filterIgnoresMarks(n.name) {
			continue
		}
		if err := setSourceValidMark(n.index, 1); err != nil {
			return err
		}
		t.changedSysctl[n.index] = true
		t.installed = nil // The table records the change.
	}
	return nil
}

// syncChains replaces the table in one transaction, unless it is up to date.
func (t *table) syncChains(paths []path, addresses map[netip.Addr]bool) error {
	chains := t.chains(paths)
	if reflect.DeepEqual(chains, t.installed) && t.hasRules() {
		return nil
	}

	var routers, interfaces []nftables.SetElement
	for _, p := range paths {
		if p.isLearned() {
			padding := []byte{0, 0}
			routers = append(routers, nftables.SetElement{Key: slices.Concat(u32(uint32(p.index)), p.router[:], padding)})
		}
	}
	for index := range t.changedSysctl {
		interfaces = append(interfaces, nftables.SetElement{Key: u32(uint32(index))})
	}

	t.queueDeletion()
	t.conn.AddTable(t.nft)
	err := errors.Join(t.conn.AddSet(t.addressSet, nil), t.conn.AddSet(t.routerSet, routers), t.conn.AddSet(t.interfaceSet, interfaces))
	for _, p := range paths {
		if p.hasRival {
			err = errors.Join(err, t.conn.AddSet(t.clientSet(p), nil))
		}
	}
	if err != nil {
		return err
	}
	for _, c := range chains {
		header := c.Chain
		header.Table = t.nft
		t.conn.AddChain(&header)
		for _, r := range c.rules {
			t.conn.AddRule(&nftables.Rule{Table: t.nft, Chain: &header, Exprs: r})
		}
	}
	t.installed, t.addresses = chains, nil
	return t.commitAddresses(addresses)
}

func (t *table) clientSet(p path) *nftables.Set {
	return &nftables.Set{
		Table:      t.nft,
		Name:       p.clientSetName(),
		KeyType:    t.addressSet.KeyType,
		Dynamic:    true,
		HasTimeout: true,
		Timeout:    clientTimeout,
		Size:       maxClients,
	}
}

func (t *table) hasRules() bool {
	rules, err := t.conn.GetRules(t.nft, &nftables.Chain{Name: chainUnmarkInput})
	return err == nil && len(rules) > 0
}

// commitAddresses adds an update of the addresses to the transaction, and commits it.
func (t *table) commitAddresses(addresses map[netip.Addr]bool) error {
	var errs []error
	for part := range slices.Chunk(difference(t.addresses, addresses), elementsPerMessage) {
		errs = append(errs, t.conn.SetDeleteElements(t.addressSet, part))
	}
	for part := range slices.Chunk(difference(addresses, t.addresses), elementsPerMessage) {
		errs = append(errs, t.conn.SetAddElements(t.addressSet, part))
	}
	errs = append(errs, t.conn.Flush())
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("writing nftables table %s (the kernel needs conntrack labels): %w", tableName, err)
	}
	t.addresses = addresses
	return nil
}

func difference(all, except map[netip.Addr]bool) (elements []nftables.SetElement) {
	for a := range all {
		if !except[a] {
			elements = append(elements, nftables.SetElement{Key: a.AsSlice()})
		}
	}
	return elements
}

func (t *table) queueDeletion() {
	t.conn.AddTable(t.nft) // Deleting a missing table would fail the transaction.
	t.conn.DelTable(t.nft)
}

func (t *table) purge() error {
	errs := []error{t.syncRouting(nil)}
	for index := range t.changedSysctl {
		errs = append(errs, setSourceValidMark(index, 0))
	}
	if t.exists {
		t.queueDeletion()
		errs = append(errs, t.conn.Flush())
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	clear(t.changedSysctl)
	t.exists, t.installed = false, nil
	return nil
}
