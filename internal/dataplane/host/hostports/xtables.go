package hostports

import (
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

// xtablesLayout describes the table that protects wildcard sockets on a kernel without nft_socket. The
// iptables match that replaces it does not work in an inet table, so each IP family has a table with
// copies of its sets. A packet must pass both this table and the inet table.
func (k *kernel) xtablesLayout(f *family) *layout {
	deliver := nft.Chain{Name: chainDeliver}
	deliver.Add(nft.IsReply(), nft.Accept())
	deliver.Add(nft.XTReachesBoundSocket(), nft.Accept())
	deliver.Add(nft.IsTCP(), nft.RejectWithReset())
	deliver.Add(nft.IsUDP(), f.RejectAsUnreachable())

	return &layout{
		table:  k.xtablesTable(f),
		sets:   []*nft.Set{f.public, f.private, f.addresses},
		chains: []nft.Chain{deliver, inputChain(netfilter.PriorityPortsWildcard, f.toDeliver(nil))},
	}
}

func (k *kernel) xtablesTable(f *family) nft.Table {
	return nft.Table{Family: f.Family, Name: k.table.Name}
}
