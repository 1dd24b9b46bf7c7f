package server

import (
	"fmt"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

// guard is a second table, which blocks new connections until a deleted main table is repaired. The process
// owns it, so `nft flush ruleset` skips it. The main table cannot have an owner, because it outlives the process.
type guard struct {
	conn   nft.Conn
	exists bool
}

// ensure creates the guard table once. Its rules keep tenants from opening connections to the host, and other
// traffic from entering the tunnel, even if another program deletes the tunnel's main table.
func (g *guard) ensure(device string, families []family) error {
	if g.exists {
		return nil
	}
	name := interfaceName(device)

	// The chains follow those of the main table, which count the drops.
	replies := nft.FilterChain("only_replies", unix.NF_INET_PRE_ROUTING, netfilter.PriorityTunnelReplies+1)
	replies.Add(nft.InputName().IsNot(name...), nft.Accept())
	replies.Add(nft.HasState(nft.StateEstablished), nft.IsReply(), nft.Accept())
	for _, f := range families {
		replies.Add(f.isPortUnreachable(), nft.Accept())
	}
	replies.Add(nft.Drop())

	forward := nft.FilterChain("only_load_balancers", unix.NF_INET_FORWARD, netfilter.PriorityTunnelForward+1)
	forward.Add(nft.OutputName().Is(name...), isForeign(), nft.Drop())

	// A flow that starts without the main table would stay untranslated, and that of the pings never expires.
	send := nft.FilterChain("only_translated", unix.NF_INET_POST_ROUTING, netfilter.PriorityTunnelLeave+1)
	send.Add(nft.OutputName().Is(name...), nft.HasState(nft.StateNew), nft.LacksStatus(nft.StatusSNAT), nft.Drop())

	var b nl.Batch
	table := nft.Table{Family: unix.NFPROTO_INET, Name: device + "-guard"}
	table.DeleteIfExists(&b)
	table.CreateOwned(&b, nil, []nft.Chain{replies, forward, send})
	if err := g.conn.Commit(&b); err != nil {
		return fmt.Errorf("writing nftables table %s: %w", table, err)
	}
	g.exists = true
	return nil
}

// close makes the kernel delete the table.
func (g *guard) close() {
	g.conn.Close()
	g.exists = false
}
