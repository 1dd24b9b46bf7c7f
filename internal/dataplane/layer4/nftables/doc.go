// Package nftables implements the kernel data plane. It translates an lb.Config into set elements
// of one nftables table, and the kernel forwards the packets.
//
//	Config ─▶ plan ─▶ desired ┐
//	                          ├─ diff ─▶ one transaction ─▶ kernel
//	kernel ─▶ read ─▶ actual  ┘                               │
//	                                                          ▼
//	Observation ◀─ drain state ◀─ scan ◀───────────────── conntrack
//
// # Parts
//
// Dataplane holds the lock, starts the goroutines and calls the parts, which own the state. Start
// with Dataplane.Apply for an update, and with Dataplane.scan for a drain. These parts need the lock:
//
//	tableModel       model.go, plan.go  desired and actual content of the table; builds transactions
//	  slotTableSet   slottables.go      target groups, slot tables and their marks
//	  refSet         refset.go          reference-counted addresses and ports
//	kernelTable      kernel.go          commits transactions, and detects changes by other programs
//	drainTracker     drain.go           draining targets and routes, and their connection counts
//	hostAddresses    assign.go          load balancer addresses that were added to the host
//	scan             scan.go            one pass over conntrack; decides what happens to each entry
//
// The others belong to one goroutine, have a lock of their own, or do not change:
//
//	terminator       terminate.go       resets the connections and deletes the entries that a scan chose
//	limiter          limits.go          connection limits and SYN floods; locks through sharedTable
//	  arbiter        arbiter.go         chooses the load balancers and clients that pay at a limit
//	sentinelWatcher  sentinel.go        moves UDP flows away from deleted Pods on this host
//	counterReader    counters.go        traffic counters
//	metrics          metrics.go         Prometheus metrics
//	connections      connections.go     the network namespace and all sockets
//	layout           layout.go          the table's sets, chains and rules
//
// # Table layout
//
// Three maps route a new IPv4 connection. Their IPv6 counterparts end in 6.
//
//	frontends4  address . protocol . port ─▶ mark            one element per frontend
//	slots4      mark . client hash        ─▶ target address  256 elements per slot table
//	ports4      address . protocol . port ─▶ target port     one element per frontend
//
// A slot table is a consistent-hashing table that maps 256 hash slots to targets. Target pools with
// the same targets and balancing settings share one, so the cost of changing a target does not
// depend on the number of frontends. The hash covers the client's address and port (HashFlow) or
// only its address (HashClientIP). Its seed is fixed, so all proxies choose the same target for a
// connection.
//
// The mark identifies the slot table and is stored in the conntrack entry (ct mark). Only the first
// packet of a connection uses the maps. Later packets follow the conntrack entry, even if the maps
// have changed or this process has exited.
//
// The rules are ordered to keep the common case short: a failed lookup costs twice as much as a
// successful one, while a bit test is almost free. Frontends with source ranges are therefore
// stored in a separate map, restricted_frontends4, which is only consulted after a miss in
// frontends4. Frontends with the same ranges share one list in sources4.
//
// A frontend with weighted backends has a mark without a slot table ID, and no element in ports4.
// A second hash of the client selects one of its 256 buckets, which stands for a backend:
//
//	split_marks4  address . protocol . port . client hash ─▶ mark
//	split_ports4  address . protocol . port . client hash ─▶ target port
//
// A frontend without targets rejects clients with a TCP reset, or ICMP port unreachable for UDP and
// SCTP. So do the unallocated ports of a load balancer address, unless the address is the host's
// own. Packets from outside a frontend's source ranges are dropped.
//
// Each external socket of a frontend has the same elements as the frontend's own socket, but the other
// ports of its address are left alone.
//
// # Targets on this host
//
// Netfilter applies only one DNAT to a connection, so DNAT to a local node port would bypass
// kube-proxy. The rules therefore first write the target into the headers of the first packet. If
// the target is remote, DNAT follows at once. If it is local, the packet continues to kube-proxy's
// chains, whose DNAT binds the original destination directly to a Pod. If they do not match, a
// later chain applies the DNAT to the local port. See sentinel for how UDP flows leave a deleted Pod.
//
// # Draining
//
// A background goroutine scans conntrack for the connections of draining or removed targets and
// frontends. When a drain timeout expires, it sets a bit in the connection's mark. The rules then
// answer the client's next packet with a reset, or rewrite the target's next packet into a reset
// for the client. The scan also closes the entry, so a new connection from the same port replaces it.
//
// The scan also terminates connections that are no longer permitted, and deletes the entries of UDP
// flows that contradict the configuration. It runs only after changes that can affect existing
// flows, and the kernel filters the entries by mark or protocol.
//
// A mid-stream TCP packet without a conntrack entry also gets a reset, unless the frontend
// preserves source IPs.
//
// # Failed targets
//
// A new connection follows the conntrack entry of an earlier one from the same address and port. When
// a target fails, the scan therefore deletes its UDP flows and unanswered handshakes, and marks its other
// TCP entries. A SYN replaces a marked entry that is closed. If the entry looks open, the rules drop the
// SYN, and the scan deletes the entry before the client retransmits. A drain marks only the entries that a
// reset has closed, because it waits for the open ones. The connections of a target in Config.Disconnected
// are reset, as after a drain timeout.
//
// # SYN floods
//
// A port with thousands of incomplete handshakes gets the kernel's SYN proxy, in a second table. See
// floodProtection and synProxy.
//
// # Traffic counters
//
// Each frontend has an element in the sets accepted4, rejected4, received4 and sent4, which lasts as
// long as the frontend. See countChains and package portcount.
//
// # Restarts
//
// The table stays in the kernel when the process exits. The next process reads it, and its first
// Apply changes only the differences. Element comments record the tenant, target group and slot
// table of each mark, and the LoadBalancer of each frontend. Package hostaddr recognizes the
// addresses that the previous process added to the host, and package hostports closes them.
package nftables
