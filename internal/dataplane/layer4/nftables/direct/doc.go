// Package direct implements direct forwarding, also called direct server return, for the nftables data
// plane. The proxy passes a client's packets to a node with their addresses unchanged. kube-proxy on that
// node translates them, and the node answers the client without the proxy.
//
//	client ─▶ ingress hook ─▶ frontends ─▶ flow cache ─┬─▶ node ─▶ Pod ─▶ client
//	                                        │ miss     │
//	                                        └─▶ slots ─┘
//
// Start reading at Forwarder.Apply. It updates the model and its nodeSet, and kernelTable writes the differences
// to the kernel. chains.go has the rules that a packet passes. Two goroutines run in the background: the scanner
// reads the cached flows, and the prober tests the nodes. flowSharer holds the flows that proxies exchange.
//
// In the model, a node is a target address. A profile is a table of slots, which the frontends with the same
// targets and settings share. A cache holds the flows and profiles of one tenant and IP family.
//
// # Choosing a node
//
// A table of 256 slots maps a hash of the client to a node. All proxies compute the same table, so any of
// them can continue a connection. When the targets change, some slots get another node. Two things keep the
// open connections of those slots in place:
//
//   - Each proxy caches the node of every flow. A SYN normally creates no entry, so a SYN flood costs no
//     memory. If the cache is full, flows rely on the hash alone. So do the new flows of a client that
//     has filled most of it.
//   - For a few seconds, the new node of a slot is only pending. It gets the SYNs, which are cached as an
//     exception. A handshake that began before the change therefore still ends at the previous node.
//
// A cached flow whose node differs from its slot's is displaced. Proxies tell each other about these flows;
// see dataplane.FlowSharer.
//
// # The packet mark
//
// nft cannot print a lookup whose key is the result of another, so results pass through the packet mark.
// The mark first holds a profile's mark, and then a node's.
//
// # Hosts that are also nodes
//
// A packet whose node is this host continues to the IP stack, where kube-proxy handles it. A packet for
// another node gets a fixed TTL. If that node also runs a proxy, the TTL tells it not to choose again. A
// lower TTL means that a node has sent the packet back, because it has no rule for the address.
//
// # Restarts
//
// The table stays in the kernel when the process exits. The next process replaces it in one transaction,
// and copies the cached flows and the counters. So does a running process if the host's interfaces change.
package direct
