package nft

import (
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// Conn is a connection to nf_tables for code that may never need one. It opens its socket on first use,
// in the network namespace of the calling thread. The socket then stays open, because closing one waits
// for an RCU grace period. The zero value is ready for use. A Conn is not safe for concurrent use.
//
// Its reads ignore nl.ErrInterrupted, which any change to another program's table can cause.
type Conn struct {
	// NeedsLargeBatches makes connecting fail in a user namespace, where only small batches work.
	NeedsLargeBatches bool

	socket *nl.Conn
}

// ConnOf returns a Conn that uses an open socket.
func ConnOf(socket *nl.Conn) *Conn { return &Conn{socket: socket} }

// connect opens the netlink socket on first use. With NeedsLargeBatches, it fails if the socket's buffers
// cannot be enlarged, as in a user namespace.
func (c *Conn) connect() (err error) {
	switch {
	case c.socket != nil:
	case c.NeedsLargeBatches:
		c.socket, err = nl.Dial(unix.NETLINK_NETFILTER)
	default:
		c.socket, err = nl.DialNetfilterWithAnyBuffers()
	}
	return err
}

// Close closes the socket. The next use opens a new one.
func (c *Conn) Close() {
	if c.socket != nil {
		c.socket.Close()
	}
	c.socket = nil
}

// Commit applies a batch. See nl.Conn.Commit.
func (c *Conn) Commit(b *nl.Batch) error {
	if err := c.connect(); err != nil {
		return err
	}
	return c.socket.Commit(b)
}

// Check validates a batch. See nl.Conn.Check.
func (c *Conn) Check(b *nl.Batch) error {
	if err := c.connect(); err != nil {
		return err
	}
	return c.socket.Check(b)
}

// DeleteTCPEntry deletes a conntrack entry. See nl.Conn.DeleteTCPEntry.
func (c *Conn) DeleteTCPEntry(source, destination netip.AddrPort) error {
	if err := c.connect(); err != nil {
		return err
	}
	return c.socket.DeleteTCPEntry(source, destination)
}

func (c *Conn) get(kind uint16, family uint8, request nl.Attrs) (reply nl.Attrs, err error) {
	if err := c.connect(); err != nil {
		return nil, err
	}
	err = c.socket.Get(nl.Tables<<8|kind, nl.Header(family, 0), request, nl.HeaderLen, func(_ []byte, a nl.Attrs) {
		reply = slices.Clone(a)
	})
	return reply, err
}

// dump lists the kernel's nftables objects of one kind, and calls visit for each reply. A concurrent change,
// even to another program's table, can make the kernel skip entries. dump does not treat that as an error.
func (c *Conn) dump(kind uint16, family uint8, filter nl.Attrs, visit func(family uint8, a nl.Attrs)) error {
	if err := c.connect(); err != nil {
		return err
	}
	err := c.socket.Dump(nl.Tables<<8|kind, nl.Header(family, 0), filter, nl.HeaderLen, func(head []byte, a nl.Attrs) error {
		visit(head[0], a)
		return nil
	})
	return nl.IgnoreInterrupted(err)
}

// Tables returns the tables whose names start with prefix. unix.NFPROTO_UNSPEC selects all families.
func (c *Conn) Tables(family uint8, prefix string) (tables []Table, err error) {
	err = c.dump(unix.NFT_MSG_GETTABLE, family, nil, func(family uint8, a nl.Attrs) {
		if name := a.FindString(unix.NFTA_TABLE_NAME); strings.HasPrefix(name, prefix) {
			tables = append(tables, Table{Family: family, Name: name})
		}
	})
	return tables, err
}

// Exists reports whether the kernel has a table.
func (c *Conn) Exists(t Table) (bool, error) {
	tables, err := c.Tables(t.Family, t.Name)
	return slices.Contains(tables, t), err
}

// Chains returns the names of a table's chains.
func (c *Conn) Chains(t Table) (names []string, err error) {
	err = c.dump(unix.NFT_MSG_GETCHAIN, t.Family, nil, func(_ uint8, a nl.Attrs) {
		if a.FindString(unix.NFTA_CHAIN_TABLE) == t.Name {
			names = append(names, a.FindString(unix.NFTA_CHAIN_NAME))
		}
	})
	return names, err
}

func isCounter(expression nl.Attrs) bool {
	return expression.FindString(unix.NFTA_EXPR_NAME) == "counter"
}

// Packets returns the sum of a chain's CountInRule counters.
func (c *Conn) Packets(t Table, chain string) (sum uint64, err error) {
	err = c.dump(unix.NFT_MSG_GETRULE, t.Family, t.ruleAttrs(chain), func(_ uint8, rule nl.Attrs) {
		for _, expression := range rule.Find(unix.NFTA_RULE_EXPRESSIONS).All() {
			if isCounter(expression) {
				packets, _ := decodeCounterExpr(expression)
				sum += packets
			}
		}
	})
	return sum, err
}

// Elements returns a copy of a set's elements, each once. It can miss elements only if the set changes
// meanwhile.
func (c *Conn) Elements(t Table, s *Set) ([]Element, error) {
	return collect(s, func(visit func(Element)) error {
		return c.dump(unix.NFT_MSG_GETSETELEM, t.Family, t.elementListAttrs(s), func(_ uint8, a nl.Attrs) {
			visitElements(slices.Clone(a), visit)
		})
	})
}
