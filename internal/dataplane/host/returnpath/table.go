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

	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

const (
	tableName = "fairlead_return"

	maxRouters = 16
	// routerTimeout is how long a learned router is kept after its last packet.
	routerTimeout = 24 * time.Hour
	// clientTimeout is how long a client without a conntrack entry is associated with its router. It covers
	// a handshake with the SYN proxy. maxClients limits these clients for each router.
	clientTimeout = 2 * time.Second
	maxClients    = 1 << 17
)

// table manages the nftables table and the routing of one IP family.
type table struct {
	family
	kernel                              nft.Table
	addressSet, routerSet, interfaceSet *nft.Set
	conn                                nft.Conn

	// loaded is true from load until disconnect.
	loaded bool
	// exists is true if the host may have state that purge would remove.
	exists bool
	// ids keeps the IDs of former paths for as long as possible, because connections carry their labels.
	ids map[entrance]int
	// changedSysctl holds the interfaces on which src_valid_mark was enabled.
	changedSysctl map[int]bool
	// These describe the table in the kernel. installed is nil if it has to be replaced.
	installed []nft.Chain
	verifier  *nft.Verifier
	addresses map[netip.Addr]bool
	routers   []entrance
}

// newTable describes the nftables table that routes the replies of one IP family through the receiving NIC.
// Its sets hold the load balancer addresses, the routers through which clients have arrived, and the
// interfaces whose src_valid_mark sysctl must be restored in a cleanup. It creates nothing in the kernel.
func newTable(f family) *table {
	return &table{
		family:     f,
		kernel:     nft.Table{Family: f.Family, Name: tableName},
		addressSet: f.AddressSet("addresses"),
		routerSet: &nft.Set{
			Name:    "routers",
			KeyType: nft.Concat(nft.TypeInterface, nft.TypeEthernet),
			KeyLen:  12,
			Timeout: routerTimeout,
			Size:    maxRouters,
		},
		interfaceSet: &nft.Set{
			Name:     "src_valid_mark",
			KeyType:  nft.TypeInterface,
			KeyLen:   4,
			Userdata: nft.KeyOrder(nft.HostOrder),
		},
		ids:           map[entrance]int{},
		changedSysctl: map[int]bool{},
	}
}

// load reads the state that a previous process has left in the nftables table, once for each netlink
// connection. Open connections carry the ID of their return path in a conntrack label, so each NIC and router
// must keep its ID. It also recovers the learned routers, and the sysctls that purge must restore.
func (t *table) load() error {
	if t.loaded {
		return nil
	}
	t.loaded = true

	exists, err := t.conn.Exists(t.kernel)
	if err != nil || !exists {
		return err
	}
	t.exists = true

	chains, err := t.conn.Chains(t.kernel)
	if err != nil {
		return err
	}
	for _, name := range chains {
		var id, index int
		var router []byte
		_, err := fmt.Sscanf(name, pathChain, &id, &index, &router)
		if err == nil && len(router) == macLength {
			t.ids[entrance{index: index, router: [macLength]byte(router)}] = id
		}
	}

	interfaces, err := t.conn.Elements(t.kernel, t.interfaceSet)
	for _, e := range interfaces {
		t.changedSysctl[int(binary.NativeEndian.Uint32(e.Key))] = true
	}
	t.readRouters()
	return err
}

func (t *table) disconnect() {
	t.conn.Close()
	t.loaded = false
	t.installed = nil
}

// readRouters reads the routers that the rules have seen on NICs without a default route, and reports whether the
// list has changed. It keeps the known routers if another program has deleted the table.
func (t *table) readRouters() (changed bool) {
	elements, err := t.conn.Elements(t.kernel, t.routerSet)
	if err != nil {
		return false
	}
	slices.SortFunc(elements, func(a, b nft.Element) int { return bytes.Compare(a.Key, b.Key) })

	var routers []entrance
	for _, e := range elements {
		routers = append(routers, entrance{index: int(binary.NativeEndian.Uint32(e.Key)), router: [macLength]byte(e.Key[4:])})
	}
	changed = !slices.Equal(routers, t.routers)
	t.routers = routers
	return changed
}

// sync makes replies leave through the NIC that received their connection. It reads the host's interfaces and
// routes, and installs or repairs the routing tables and nftables rules for that. With fewer than two NICs
// that face clients, they are unnecessary, so it removes them.
func (t *table) sync(addresses addressCounts) error {
	if err := t.load(); err != nil {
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

// assignPaths returns the ways by which replies can return to clients: one for each NIC, and one for each
// router that the rules have seen on it. Each keeps its ID, which determines its mark and routing table.
// There are at most maxPaths. Those of routers come first, because they are more specific.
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

// freeID returns the lowest unused path ID. Open connections may still carry the label of a former path, so it reuses
// those IDs only when all others are taken. paths holds the current ones.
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

// syncSysctls enables src_valid_mark on the NICs that use rp_filter. Otherwise, that filter ignores the path's mark,
// and can drop requests whose source the main table routes elsewhere. The change is recorded so that purge can undo
// it.
func (t *table) syncSysctls(nics []*nic) error {
	for _, n := range nics {
		if !t.Is4() || !filterIgnoresMarks(n.name) {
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

// syncChains installs the nftables rules that mark packets for their return paths. It replaces the table in
// one transaction if the paths have changed or another program has modified the rules. The new table also
// records the learned routers and the changed sysctls, which the next process reads with load.
func (t *table) syncChains(paths []path, addresses addressCounts) error {
	chains := t.chains(paths)
	if reflect.DeepEqual(chains, t.installed) && t.verifier.VerifyRules() == nil {
		return nil
	}

	var routers, interfaces []nft.Element
	for _, p := range paths {
		if p.isLearned() {
			padding := []byte{0, 0}
			routers = append(routers, nft.Element{Key: slices.Concat(nft.Host32(uint32(p.index)), p.router[:], padding)})
		}
	}
	for index := range t.changedSysctl {
		interfaces = append(interfaces, nft.Element{Key: nft.Host32(uint32(index))})
	}

	var b nl.Batch
	t.kernel.Replace(&b, t.sets(paths), chains)
	t.kernel.EnsureElements(&b, t.routerSet, routers)
	t.kernel.EnsureElements(&b, t.interfaceSet, interfaces)
	t.installed, t.addresses = nil, map[netip.Addr]bool{}
	if err := t.commitAddresses(&b, addresses); err != nil {
		return err
	}

	t.installed = chains
	t.verifier = nft.NewVerifier(&t.conn, t.kernel, nil, chains)
	return nil
}

func (t *table) sets(paths []path) []*nft.Set {
	sets := []*nft.Set{t.addressSet, t.routerSet, t.interfaceSet}
	for _, p := range paths {
		if p.hasRival {
			sets = append(sets, t.clientSet(p))
		}
	}
	return sets
}

func (t *table) clientSet(p path) *nft.Set {
	s := t.AddressSet(fmt.Sprint("clients_", p.id))
	s.Timeout = clientTimeout
	s.Size = maxClients
	return s
}

// commitAddresses adds an update of the addresses to a batch, and commits it.
func (t *table) commitAddresses(b *nl.Batch, addresses addressCounts) error {
	removed, added := difference(t.addresses, addresses), difference(addresses, t.addresses)
	t.kernel.DeleteElements(b, t.addressSet, addressElements(removed))
	t.kernel.EnsureElements(b, t.addressSet, addressElements(added))
	if err := t.conn.Commit(b); err != nil {
		return fmt.Errorf("writing nftables table %s: %w", tableName, err)
	}

	for _, a := range removed {
		delete(t.addresses, a)
	}
	for _, a := range added {
		t.addresses[a] = true
	}
	return nil
}

func difference[A, B any](all map[netip.Addr]A, except map[netip.Addr]B) (rest []netip.Addr) {
	for a := range all {
		if _, found := except[a]; !found {
			rest = append(rest, a)
		}
	}
	return rest
}

func addressElements(addresses []netip.Addr) (elements []nft.Element) {
	for _, a := range addresses {
		elements = append(elements, nft.Element{Key: a.AsSlice()})
	}
	return elements
}

// purge removes this IP family's routes, routing rules, neighbor entries and nftables table, and restores the sysctls
// that were changed.
func (t *table) purge() error {
	errs := []error{t.syncRouting(nil)}
	for index := range t.changedSysctl {
		errs = append(errs, setSourceValidMark(index, 0))
	}
	if t.exists {
		errs = append(errs, t.kernel.Purge(&t.conn))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	clear(t.changedSysctl)
	t.exists, t.installed = false, nil
	return nil
}
