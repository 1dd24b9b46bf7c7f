// Package aliases decides when a tenant uses its tunnel, and what the hub can reach through it.  Sources publish
// their targets in a Table, which writes the ConfigMaps that the connectors watch. Only objects of the tenant cluster
// open a port. Objects in the hub can close one, or keep an alias from being reused. An alias is a unique address
// that stands for a Pod in the hub, because Pod addresses can overlap between tenants. Start reading at
// [Table.Publish], which allocates aliases, and [Table.Reconcile], which releases them.
package aliases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// NetworksConfigMap lists, for each namespace, the CIDRs that it may publish besides its own Pods.
const NetworksConfigMap = "fairlead-tunnel-networks"

// owner tells the users of an address apart, so that a Pod never inherits the alias or the ports of another.
type owner struct {
	Namespace string    `json:"namespace,omitempty"`
	Pod       string    `json:"pod,omitempty"`
	UID       types.UID `json:"uid,omitempty"`
}

type identity struct {
	address netip.Addr
	owner   owner
}

// entry is the stored state of an alias. One that is only reserved has nothing but ReuseAfter and its namespace.
type entry struct {
	tunnel.Target
	Owner        owner         `json:"owner,omitzero"`
	DrainTimeout time.Duration `json:"drainTimeout,omitempty"`
	// Draining holds the deadlines of the ports that are no longer published, by portKey.
	Draining   map[string]time.Time `json:"draining,omitempty"`
	ReuseAfter time.Time            `json:"reuseAfter,omitzero"`
}

// reserved returns the entry that replaces an alias of a namespace after its release.
func reserved(namespace string, now time.Time) *entry {
	return &entry{Owner: owner{Namespace: namespace}, ReuseAfter: now.Add(reuseDelay)}
}

// stored returns what the ConfigMap holds of e. Without their deadlines, drains start again after a restart.
func (e *entry) stored() entry {
	stored := *e
	if len(e.Draining) > maxStoredDeadlines {
		stored.Draining = nil
	}
	return stored
}

func (e *entry) portCount() int { return len(e.TCP) + len(e.UDP) }

func (e *entry) identity() identity { return identity{e.Address, e.Owner} }

func (e *entry) ports() map[v1.Protocol]*[]uint16 {
	return map[v1.Protocol]*[]uint16{v1.ProtocolTCP: &e.TCP, v1.ProtocolUDP: &e.UDP}
}

func portKey(port syncer.TargetPort) string {
	return fmt.Sprintf("%d/%s", port.Number, cmp.Or(port.Protocol, v1.ProtocolTCP))
}

// publication is the last version of a set. It is not stored, because sources publish everything at startup.
type publication struct {
	targets []identity
	ports   []syncer.TargetPort
	at      time.Time
}

// Table implements syncer.Aliases and syncer.Source. It is safe for concurrent use.
type Table struct {
	env        *syncer.Env
	writer     client.Writer
	tenantName string
	changed    func()

	// decided is closed once active is valid.
	decided chan struct{}
	active  atomic.Bool

	mu           sync.Mutex // guards the fields below, and serializes writes to the ConfigMaps
	block        netip.Prefix
	leavingSince time.Time
	networks     map[string]string
	// entries is nil until the ConfigMaps have been read.
	entries   map[int]*entry
	indexes   map[identity]int
	lastIndex int
	published map[string]map[string]publication // by origin and set
	dirty     sets.Set[string]                  // names of the ConfigMaps to write
	readAt    time.Time
	// refusedAt is when a target first found no room since sources last published again, or zero.
	refusedAt time.Time
}

// NewTable returns a Table that writes to the tenant cluster with writer. It calls changed when all sources
// must publish their targets again.
func NewTable(env *syncer.Env, writer client.Writer, tenantName string, changed func()) *Table {
	return &Table{
		env:        env,
		writer:     writer,
		tenantName: tenantName,
		changed:    changed,
		decided:    make(chan struct{}),
		indexes:    map[identity]int{},
		published:  map[string]map[string]publication{},
		dirty:      sets.New[string](),
	}
}

// Publish implements syncer.Aliases. A source calls it before it writes TargetGroups for a tenant with a tunnel. It
// stores an alias for each target in the connectors' ConfigMaps, and returns the targets with their aliases as
// addresses. It omits targets that are not allowed or do not fit, and the problem explains one such refusal.
func (t *Table) Publish(ctx context.Context, set syncer.TargetSet) ([]v1alpha1.Target, *diagnostic.Problem, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.block.IsValid() {
		return nil, nil, errors.New("the hub has not assigned aliases to the Tenant")
	}
	if t.entries == nil {
		if err := t.read(ctx); err != nil {
			return nil, nil, err
		}
	}

	var targets []v1alpha1.Target
	var problem *diagnostic.Problem
	next := publication{ports: set.Ports, at: time.Now()}
	ports := portsOf(set)
	share := sync.OnceValue(func() *share { return t.shareOf(set.Namespace) }) // Most calls add nothing.
	for _, target := range set.Targets {
		id, err := t.identify(ctx, set.Namespace, target)
		if err != nil {
			return nil, nil, err
		}
		if refusal := t.check(id); refusal != nil {
			if target.State != v1alpha1.TargetDraining { // An EndpointSlice briefly outlives its Pods.
				problem = cmp.Or(problem, refusal)
			}
			continue
		}
		index, refusal := t.open(id, ports, share)
		if refusal != nil {
			problem = refusal
			t.refusedAt = cmp.Or(t.refusedAt, next.at)
			continue
		}
		if e := t.entries[index]; set.DrainTimeout > e.DrainTimeout {
			e.DrainTimeout = set.DrainTimeout
			t.touch(index)
		}
		if e := t.entries[index]; e.Publisher == "" {
			e.Publisher = set.Namespace + "/" + set.Name
			t.touch(index)
		}
		next.targets = append(next.targets, id)

		alias := tunneladdr.Alias(t.block, index)
		target.Addresses = []string{alias.String(), tunneladdr.IPv6(alias).String()}
		target.TunneledAddress = id.address.String()
		targets = append(targets, target)
	}

	if set.Exclusive || t.published[set.Origin] == nil {
		t.published[set.Origin] = map[string]publication{}
	}
	t.published[set.Origin][set.Name] = next
	if err := t.flush(ctx); err != nil {
		return nil, nil, err
	}
	return targets, problem, nil
}

// Withdraw implements syncer.Aliases.
func (t *Table) Withdraw(origin, name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.published[origin], name)
	if name == "" {
		delete(t.published, origin)
	}
}

// identify returns the key of a target's alias: its address, and the Pod of namespace that has the address, if any.
// The key includes the Pod so that a new Pod with a reused address gets another alias.
func (t *Table) identify(ctx context.Context, namespace string, target v1alpha1.Target) (identity, error) {
	id := identity{address: cmp.Or(target.IPs()), owner: owner{Namespace: namespace}}
	pods, err := podtargets.WithAddress(ctx, t.env.Pods, namespace, id.address.String())
	if err != nil || len(pods) == 0 {
		return id, err
	}

	// Pods in the host's network share their address.
	slices.SortFunc(pods, func(a, b v1.Pod) int { return cmp.Compare(a.Name, b.Name) })
	named := slices.IndexFunc(pods, func(pod v1.Pod) bool { return string(pod.UID) == target.UID })
	pod := &pods[max(named, 0)]
	id.owner.Pod = pod.Name
	id.owner.UID = pod.UID
	return id, nil
}

// check returns why the tunnel must not lead to a target, or nil. A namespace may publish only its own Pods,
// and the CIDRs that NetworksConfigMap lists for it. check ignores the Tenant, so that the hub cannot widen its
// own access to the cluster.
func (t *Table) check(id identity) *diagnostic.Problem {
	if !id.address.IsGlobalUnicast() || lb.IsSensitive(id.address.Unmap()) {
		return diagnostic.Problemf(feedback.ReasonEndpointNotAllowed,
			"the tunnel never leads to a loopback, link-local, multicast or metadata address such as %s; use another one", id.address)
	}
	if id.owner.Pod != "" {
		return nil
	}
	for _, text := range commalist.Split(t.networks[id.owner.Namespace]) {
		if network, err := netip.ParsePrefix(text); err == nil && network.Contains(id.address) {
			return nil
		}
	}
	return diagnostic.Problemf(feedback.ReasonEndpointNotAllowed,
		"%s is not a Pod of the namespace; to reach it through the tunnel, add its CIDR to the key %s of ConfigMap %s/%s",
		id.address, id.owner.Namespace, v1alpha1.SystemNamespace, NetworksConfigMap)
}

// portsOf returns the ports of a set that a tunnel can carry, each once.
func portsOf(set syncer.TargetSet) tunnel.Target {
	numbers := map[v1.Protocol]sets.Set[uint16]{v1.ProtocolTCP: {}, v1.ProtocolUDP: {}}
	for _, port := range set.Ports {
		if known, supported := numbers[cmp.Or(port.Protocol, v1.ProtocolTCP)]; supported && port.Number != 0 {
			known.Insert(uint16(port.Number))
		}
	}
	return tunnel.Target{TCP: sets.List(numbers[v1.ProtocolTCP]), UDP: sets.List(numbers[v1.ProtocolUDP])}
}

// missing returns the wanted ports that are not open.
func missing(wanted, open []uint16) []uint16 {
	return sets.List(sets.New(wanted...).Delete(open...))
}

// open lets the hub reach ports of a target through the tunnel. It adds them to the target's alias, which it
// allocates if necessary, and returns the alias's index in the tenant's block. It changes nothing if the
// target's namespace would exceed its share of the table, which all namespaces use.
func (t *Table) open(id identity, ports tunnel.Target, share func() *share) (index int, refusal *diagnostic.Problem) {
	index, exists := t.indexes[id]
	e := &entry{Target: tunnel.Target{Address: id.address}, Owner: id.owner}
	if exists {
		e = t.entries[index]
	}
	tcp, udp := missing(ports.TCP, e.TCP), missing(ports.UDP, e.UDP)

	g := growth{ports: len(tcp) + len(udp)}
	g.bytes = storedBytes(e.Owner, e.portCount()+g.ports)
	switch {
	case exists && g.ports == 0:
		return index, nil
	case exists:
		g.bytes -= storedBytes(e.Owner, e.portCount())
		refusal = cmp.Or(share().check(g), share().checkShard(index, g))
	default:
		g.aliases = 1
		index, refusal = t.allocate(share(), g)
	}
	if refusal != nil {
		return 0, refusal
	}

	share().take(index, g)
	e.TCP = append(e.TCP, tcp...)
	e.UDP = append(e.UDP, udp...)
	t.entries[index] = e
	t.indexes[id] = index
	t.touch(index)
	return index, nil
}

// allocate chooses a new alias, and returns its index in the tenant's block. The alias must fit in the
// namespace's share s of the table, and of the ConfigMap that will store it. allocate cycles through the block,
// so that a released alias is reused as late as possible.
func (t *Table) allocate(s *share, g growth) (index int, refusal *diagnostic.Problem) {
	if refusal := s.check(g); refusal != nil {
		return 0, refusal
	}
	for range maxAliases {
		t.lastIndex = max(t.lastIndex%tunneladdr.LastTargetIndex+1, tunneladdr.FirstTargetIndex)
		if t.entries[t.lastIndex] != nil {
			continue
		}
		refusal = s.checkShard(t.lastIndex, g)
		if refusal == nil {
			return t.lastIndex, nil
		}
	}
	return 0, refusal
}

func (t *Table) touch(index int) { t.dirty.Insert(aliastable.ShardName(index)) }
