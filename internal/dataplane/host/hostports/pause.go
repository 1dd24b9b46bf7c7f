package hostports

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// PauseConnections drops the SYNs for listening sockets until ctx is done or the process exits. It is for the
// replacement of Envoy, when two processes listen on each socket: closing the old listener would reset the
// connections in its accept queue. Clients repeat a SYN after a second. It does nothing if the kernel moves
// queued connections to the other listener.
func PauseConnections(ctx context.Context, listeners []netip.AddrPort) error {
	migrates, _ := os.ReadFile("/proc/sys/net/ipv4/tcp_migrate_req") // The default is 0.
	if strings.TrimSpace(string(migrates)) == "1" || len(listeners) == 0 {
		return nil
	}

	k := newKernel("fairlead_pause_" + rand.Text())
	chain := nft.FilterChain("input", unix.NF_INET_LOCAL_IN, netfilter.PriorityPortsDeliver)
	for _, f := range k.families() {
		chain.Add(nft.HasTCPFlag(nft.SYN), f.SocketIn(f.private), nft.Drop())
	}

	var b nl.Batch
	k.table.CreateOwned(&b, []*nft.Set{k.v4.private, k.v6.private}, []nft.Chain{chain})
	elements := map[*nft.Set][]nft.Element{}
	for _, l := range listeners {
		set := k.familyOf(l.Addr()).private
		key := nft.SocketKey(lb.Socket{Address: l.Addr(), Protocol: lb.TCP, Port: l.Port()})
		elements[set] = append(elements[set], nft.Element{Key: key})
	}
	for set, keys := range elements {
		k.table.EnsureElements(&b, set, keys)
	}

	if err := k.conn.Commit(&b); err != nil {
		k.conn.Close()
		return fmt.Errorf("writing nftables table %s: %w", k.table.Name, err)
	}
	context.AfterFunc(ctx, func() { k.conn.Close() })
	return nil
}
