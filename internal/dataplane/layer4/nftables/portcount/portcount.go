// Package portcount keeps the traffic counters of load balancer ports in nftables sets. A port has one
// element in each set, and a rule counts a packet by looking that element up.
//
// The elements' comments identify the telemetry.Series, so reading needs no state and no lock, and
// the next process continues the same Series.
package portcount

import (
	"errors"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/telemetry"
	"golang.org/x/sys/unix"
)

// Kind says which packets a set counts.
type Kind int

// The comment of an Accepted element is the port's owner, and that of the others is its epoch. Sets are
// read in this order, so equal epochs before and after prove that the counts belong to that owner.
const (
	// Rejected and Accepted count the first packet of a connection or flow.
	Rejected Kind = iota
	Accepted
	// Received counts packets from clients, and Sent those to clients.
	Received
	Sent
	// Kinds is the number of kinds.
	Kinds
)

// Sets holds the sets of one IP family, indexed by Kind.
type Sets []*nft.Set

// NewSets describes the sets up to and including last, which is Received or Sent. They have the key of
// frontends, and their names end in suffix.
func NewSets(frontends *nft.Set, suffix string, last Kind) (sets Sets) {
	names := [Kinds]string{"rejected", "accepted", "received", "sent"}
	for _, name := range names[:last+1] {
		sets = append(sets, &nft.Set{Name: name + suffix, KeyType: frontends.KeyType, KeyLen: frontends.KeyLen, Counter: true})
	}
	return sets
}

// maxComment is the longest comment that nft accepts. A namespace and a name always fit.
const maxComment = 127

// Owner returns the comment that identifies the LoadBalancer of a frontend.
func Owner(id lb.FrontendID) string {
	owner := string(id.Tenant) + "/" + id.LoadBalancer
	return owner[:min(len(owner), maxComment)]
}

// Counter is the state of one element.
type Counter struct {
	Comment        string
	Packets, Bytes uint64
}

// Port holds the counters of one port, indexed by Kind.
type Port [Kinds]Counter

// NewPort returns the counters of a new Series.
func NewPort(owner string) *Port {
	var p Port
	epoch := dataplane.NewCounterEpoch()
	for kind := range p {
		p[kind].Comment = epoch
	}
	p[Accepted].Comment = owner
	return &p
}

// Owner returns the argument of NewPort.
func (p *Port) Owner() string { return p[Accepted].Comment }

func (p *Port) epoch() string { return p[Rejected].Comment }

// Sample converts the counters of the port at a socket.
func (p *Port) Sample(at lb.Socket) telemetry.Sample {
	tenant, name, _ := strings.Cut(p.Owner(), "/")
	id := lb.FrontendID{Tenant: lb.TenantID(tenant), LoadBalancer: name, Address: at.Address, Protocol: at.Protocol, Port: at.Port}
	return telemetry.Sample{
		Series: dataplane.SeriesOf(id, p.epoch()),
		Counters: telemetry.Counters{
			Connections:     p[Accepted].Packets + p[Rejected].Packets,
			Rejections:      p[Rejected].Packets,
			ReceivedPackets: p[Received].Packets,
			ReceivedBytes:   p[Received].Bytes,
			SentPackets:     p[Sent].Packets,
			SentBytes:       p[Sent].Bytes,
		},
	}
}

// HasTraffic reports whether any counter is above zero.
func (p *Port) HasTraffic() bool {
	return p[Rejected].Packets+p[Accepted].Packets+p[Received].Packets+p[Sent].Packets > 0
}

// Read returns the counters of all ports by their key. Transactions may run meanwhile. A port that they
// add or remove may be missing.
func (s Sets) Read(table nft.Table, c *nl.Conn) (map[string]*Port, error) {
	ports := map[string]*Port{}
	for kind, set := range s {
		err := table.Elements(c, set, func(e nft.Element) {
			p := ports[string(e.Key)]
			if p == nil {
				p = &Port{}
				ports[string(e.Key)] = p
			}
			p[kind] = Counter{e.Comment, e.Packets, e.Bytes}
		})
		if err != nil && !errors.Is(err, nl.ErrInterrupted) {
			return nil, fmt.Errorf("reading set %s of nftables table %s: %w", set.Name, table.Name, err)
		}
	}

	// A dump can skip elements while its set changes. Repeating it might never succeed on a busy proxy.
	for key, p := range ports {
		if s.isConsistent(p) {
			continue
		}
		if err := s.readPort(table, c, []byte(key), p); err != nil {
			return nil, err
		}
		if !s.isConsistent(p) {
			delete(ports, key)
		}
	}
	return ports, nil
}

// readPort replaces p with the elements that have the given key.
func (s Sets) readPort(table nft.Table, c *nl.Conn, key []byte, p *Port) error {
	*p = Port{}
	for kind, set := range s {
		err := table.Element(c, set, key, func(e nft.Element) { p[kind] = Counter{e.Comment, e.Packets, e.Bytes} })
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("reading an element of set %s of nftables table %s: %w", set.Name, table.Name, err)
		}
	}
	return nil
}

// isConsistent reports whether all elements of a port were read, and belong to the same Series. That can be false if
// a transaction replaced the port's counters between the reads of two sets.
func (s Sets) isConsistent(p *Port) bool {
	for _, c := range p[Received:len(s)] {
		if c.Comment != p.epoch() {
			return false
		}
	}
	return p.Owner() != "" && p.epoch() != ""
}
