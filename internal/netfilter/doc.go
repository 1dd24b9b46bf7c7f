// Package netfilter defines the hook priorities, marks and TTLs on which Fairlead's nftables tables
// must agree. Its subpackages are the toolkit that builds those tables:
//
//	nl   netlink sockets, attributes and atomic batches
//	nft  tables, chains, sets and rules
//
// docs/architecture.md lists the tables, and shows a packet's path through them.
package netfilter
