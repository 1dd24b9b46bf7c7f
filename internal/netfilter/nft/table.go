package nft

import (
	"encoding/binary"
	"errors"
	"fmt"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// Attributes and constants of nf_tables that x/sys does not have.
const (
	attrTableHandle    = 4
	attrTableUserdata  = 6
	attrCounterBytes   = 1
	attrCounterPackets = 2

	// ObjectCounter is the type of a named counter.
	ObjectCounter = 1
	// ObjectTimeout is the type of a ct timeout object.
	ObjectTimeout = 7
)

// Table identifies an nftables table. Its methods add messages to a batch, or read from the kernel.
type Table struct {
	// Family is a constant such as unix.NFPROTO_INET.
	Family uint8
	Name   string
}

// String returns the family and name as the nft command expects them.
func (t Table) String() string {
	families := map[uint8]string{
		unix.NFPROTO_INET:   "inet",
		unix.NFPROTO_IPV4:   "ip",
		unix.NFPROTO_IPV6:   "ip6",
		unix.NFPROTO_NETDEV: "netdev",
	}
	return families[t.Family] + " " + t.Name
}

func (t Table) attrs() (a nl.Attrs) {
	a.String(unix.NFTA_TABLE_NAME, t.Name)
	return a
}

// Add creates the table unless it exists. The comment may be empty.
func (t Table) Add(b *nl.Batch, comment string) {
	a := t.attrs()
	a.U32(unix.NFTA_TABLE_FLAGS, 0)
	if comment != "" {
		a.Bytes(attrTableUserdata, encodeComment(comment))
	}
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, t.Family, a)
}

// Delete deletes the table and its contents. The batch fails if the table does not exist.
func (t Table) Delete(b *nl.Batch) { b.Add(unix.NFT_MSG_DELTABLE, 0, t.Family, t.attrs()) }

// Create creates the table with chains and empty sets. It assigns the IDs of the sets.
func (t Table) Create(b *nl.Batch, sets []*Set, chains []Chain) {
	t.Add(b, "")
	t.fill(b, sets, chains)
}

// CreateOwned is like Create, but the kernel deletes the table when the committing connection closes.
func (t Table) CreateOwned(b *nl.Batch, sets []*Set, chains []Chain) {
	const flagOwner = 2 // NFT_TABLE_F_OWNER
	a := t.attrs()
	a.U32(unix.NFTA_TABLE_FLAGS, flagOwner)
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, t.Family, a)
	t.fill(b, sets, chains)
}

func (t Table) fill(b *nl.Batch, sets []*Set, chains []Chain) {
	for i, s := range sets {
		s.ID = uint32(i + 1)
		t.AddSet(b, s)
	}
	t.AddChains(b, chains...)
}

// Replace is like Create, but first deletes the table if it exists.
func (t Table) Replace(b *nl.Batch, sets []*Set, chains []Chain) {
	t.DeleteIfExists(b)
	t.Create(b, sets, chains)
}

// DeleteIfExists is like Delete, but the table may be missing.
func (t Table) DeleteIfExists(b *nl.Batch) {
	// Deleting a missing table would fail the batch. Unlike Add, this does not wake a dormant table.
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, t.Family, t.attrs())
	t.Delete(b)
}

// Committer is a *Conn or an *nl.Conn.
type Committer interface {
	Commit(*nl.Batch) error
}

// Purge deletes the table at once. It returns nil if the table does not exist.
func (t Table) Purge(c Committer) error {
	var b nl.Batch
	t.Delete(&b)
	if err := c.Commit(&b); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("deleting nftables table %s: %w", t, err)
	}
	return nil
}

// Generation returns a number that increases with each change to any table.
func Generation(c *nl.Conn) (id uint32, err error) {
	err = c.Get(nl.Tables<<8|unix.NFT_MSG_GETGEN, nl.Header(unix.AF_UNSPEC, 0), nil, nl.HeaderLen, func(_ []byte, a nl.Attrs) {
		if value := a.Find(unix.NFTA_GEN_ID); len(value) == 4 {
			id = binary.BigEndian.Uint32(value)
		}
	})
	return id, err
}

// Handle returns the kernel's ID for the table, or 0 if the table does not exist. The ID changes if the
// table is recreated.
func (t Table) Handle(c *nl.Conn) (id uint64, err error) {
	err = c.Get(nl.Tables<<8|unix.NFT_MSG_GETTABLE, nl.Header(t.Family, 0), t.attrs(), nl.HeaderLen, func(_ []byte, a nl.Attrs) {
		for kind, value := range a.All() {
			if kind == attrTableHandle && len(value) == 8 {
				id = binary.BigEndian.Uint64(value)
			}
		}
	})
	if errors.Is(err, unix.ENOENT) {
		return 0, nil
	}
	return id, err
}

// Comment returns the table's comment, and whether the table exists.
func (t Table) Comment(c *nl.Conn) (comment string, exists bool, err error) {
	err = c.Dump(nl.Tables<<8|unix.NFT_MSG_GETTABLE, nl.Header(t.Family, 0), nil, nl.HeaderLen, func(_ []byte, a nl.Attrs) error {
		if a.FindString(unix.NFTA_TABLE_NAME) == t.Name {
			comment, exists = DecodeComment(a.Find(attrTableUserdata)), true
		}
		return nil
	})
	return comment, exists, err
}

func (t Table) objectAttrs(name string, kind uint32) (a nl.Attrs) {
	a.String(unix.NFTA_OBJ_TABLE, t.Name)
	a.String(unix.NFTA_OBJ_NAME, name)
	a.U32(unix.NFTA_OBJ_TYPE, kind)
	return a
}

// AddObject creates a named object, such as a counter. data holds the attributes of its kind.
func (t Table) AddObject(b *nl.Batch, name string, kind uint32, data nl.Attrs) {
	a := t.objectAttrs(name, kind)
	a.Bytes(unix.NFTA_OBJ_DATA|unix.NLA_F_NESTED, data)
	b.Add(unix.NFT_MSG_NEWOBJ, unix.NLM_F_CREATE, t.Family, a)
}

// AddIdleTimeout creates a ct timeout object for TCP or UDP.
func (t Table) AddIdleTimeout(b *nl.Batch, name string, protocol byte, seconds uint32) {
	const (
		attrFamily, attrProtocol, attrPolicy     = 1, 2, 3
		udpUnreplied, udpReplied, tcpEstablished = 1, 2, 3
	)
	var data nl.Attrs
	data.Bytes(attrFamily, []byte{0, t.Family})
	data.U8(attrProtocol, protocol)
	policy := data.Begin(attrPolicy)
	if protocol == unix.IPPROTO_TCP {
		data.U32(tcpEstablished, seconds)
	} else {
		data.U32(udpUnreplied, seconds)
		data.U32(udpReplied, seconds)
	}
	data.End(policy)
	t.AddObject(b, name, ObjectTimeout, data)
}

// DeleteObject deletes a named object that no rule uses.
func (t Table) DeleteObject(b *nl.Batch, name string, kind uint32) {
	b.Add(unix.NFT_MSG_DELOBJ, 0, t.Family, t.objectAttrs(name, kind))
}

// Counters returns the packet counts of the table's named counters.
func (t Table) Counters(c *nl.Conn) (map[string]uint64, error) {
	var filter nl.Attrs
	filter.String(unix.NFTA_OBJ_TABLE, t.Name)
	filter.U32(unix.NFTA_OBJ_TYPE, ObjectCounter)

	counts := map[string]uint64{}
	err := c.Dump(nl.Tables<<8|unix.NFT_MSG_GETOBJ, nl.Header(t.Family, 0), filter, nl.HeaderLen, func(_ []byte, a nl.Attrs) error {
		packets, _ := decodeCounter(a.Find(unix.NFTA_OBJ_DATA))
		counts[a.FindString(unix.NFTA_OBJ_NAME)] = packets
		return nil
	})
	return counts, err
}

func decodeCounter(data []byte) (packets, bytes uint64) {
	for kind, value := range nl.Attrs(data).All() {
		if kind == attrCounterPackets && len(value) == 8 {
			packets = binary.BigEndian.Uint64(value)
		}
		if kind == attrCounterBytes && len(value) == 8 {
			bytes = binary.BigEndian.Uint64(value)
		}
	}
	return packets, bytes
}

// encodeComment encodes s as user data that nft displays as a comment on a table or element.
func encodeComment(s string) []byte {
	return append(append([]byte{0, byte(len(s) + 1)}, s...), 0)
}

// DecodeComment returns the comment in the user data of a table or element, or "".
func DecodeComment(userdata []byte) string {
	for len(userdata) >= 2 {
		n := int(userdata[1])
		if len(userdata) < 2+n {
			break
		}
		if userdata[0] == 0 && n > 0 {
			return string(userdata[2 : 2+n-1])
		}
		userdata = userdata[2+n:]
	}
	return ""
}
