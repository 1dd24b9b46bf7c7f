// Package nft builds nftables tables, encodes them as netlink messages, and reads them back.
//
// A Table adds messages to an nl.Batch, which the kernel applies atomically. A Rule joins matches, which
// test a Field, and statements:
//
//	// tcp dport 22 ip saddr != @admins drop
//	Join(IsTCP(), DestinationPort().Is(Network16(22)...), IPv4().Source().NotIn(admins), Drop())
//
// The package assigns registers in the way that the nft command expects, so that `nft list` can print
// the rules. It uses only the expressions of github.com/google/nftables. Unlike that library, it splits
// long lists of elements, and reads large sets without copying them.
package nft
