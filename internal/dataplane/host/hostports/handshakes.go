package hostports

import (
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// Handshakes implements dataplane.HandshakeCounter for all listeners with a private port.
func (t *Table) Handshakes() (map[lb.Socket]dataplane.Outcomes, error) {
	if t == nil {
		return nil, nil
	}
	conn, err := t.handshakeConn()
	if conn == nil {
		return nil, err
	}
	return t.kernel.handshakes.Read(conn)
}

// handshakeConn returns nil until the table is installed.
func (t *Table) handshakeConn() (*nl.Conn, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reads != nil || t.state != installed {
		return t.reads, nil
	}

	err := t.o.InNamespace(func() (err error) {
		t.reads, err = nl.DialNetfilterWithAnyBuffers()
		return err
	})
	return t.reads, err
}
