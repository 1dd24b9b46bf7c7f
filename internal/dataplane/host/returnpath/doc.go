// Package returnpath makes replies leave through the interface that received their connection. It works
// with every data plane, and changes nothing on a host with one NIC.
//
// Each NIC is a path. A path has a conntrack label, a packet mark, and a routing table with copies of the
// host's routes through that NIC. An nftables table for each IP family connects them:
//
//	before NAT      label a connection to a load balancer with the path that it arrives on
//	before routing  mark its packets if the host would route the client through another interface
//	after routing   clear the mark
//
// Requests are marked too, so that rp_filter looks up their source in the path's table. Two routing rules
// keep the target's side of the connection in the main table, both for forwarding and for rp_filter:
//
//	fwmark MARK iif NIC         lookup main
//	fwmark MARK or MARK|oneNIC  lookup TABLE
//
// If no table has a default route through a NIC, the rules record the Ethernet source of requests whose
// replies have no route there. Each such router becomes a path of its own. Its IP address is unknown, so its
// default route uses a placeholder with a permanent neighbor entry.
//
// Everything stays in the kernel when the process exits.
//
// Without it, a host with several NICs can send a reply through its default route, where the client's network may
// drop it. Start reading at Router.Run and table.sync.
package returnpath
