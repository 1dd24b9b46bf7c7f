package nftables

import (
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// connections owns the data plane's network namespace, and the sockets that it has opened there. The
// fields do not change after openConnections, so they need no lock.
type connections struct {
	ns *namespace
	// tables and flows are the netlink connections to nf_tables and conntrack. reads is a second
	// nf_tables connection, so that long dumps do not delay updates.
	tables, reads, flows *nl.Conn
	// counts and evictions are the limiter's netlink connections.
	counts, evictions *nl.Conn
	// Package direct and counterReader have sockets of their own, so that they do not wait for updates
	// of the main table.
	directWrites, directReads, counters *nl.Conn
	probes                              *prober
}

// openConnections opens the data plane's own sockets to the kernel, in the network namespace that
// Options.Namespace names: netlink sockets for nftables and conntrack, and the prober's raw sockets.
func openConnections(namespace string) (*connections, error) {
	ns, err := openNamespace(namespace)
	if err != nil {
		return nil, err
	}

	c := &connections{ns: ns}
	err = ns.do(func() (err error) {
		for _, conn := range c.netlink() {
			if *conn, err = nl.Dial(unix.NETLINK_NETFILTER); err != nil {
				return err
			}
		}
		c.probes, err = newProber()
		return err
	})
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *connections) netlink() []**nl.Conn {
	return []**nl.Conn{&c.tables, &c.reads, &c.flows, &c.counts, &c.evictions, &c.directWrites, &c.directReads, &c.counters}
}

func (c *connections) close() {
	for _, conn := range c.netlink() {
		if *conn != nil {
			(*conn).Close()
		}
	}
	if c.probes != nil {
		c.probes.close()
	}
	c.ns.close()
}
