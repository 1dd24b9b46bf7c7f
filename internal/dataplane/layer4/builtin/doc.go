// Package builtin implements a userspace data plane. It proxies TCP and UDP over IPv4 and IPv6 and
// needs no privileges.
//
//	client ─▶ listener ─▶ split ─▶ frontend ─▶ pool ─▶ table ─▶ target
//
// Connections read their configuration through atomic pointers, so Apply never blocks them. Apply
// publishes new objects before it retires old ones. A connection that picks a draining target from
// an outdated table is declined and picks again.
//
// A listener stays open for as long as its socket is in the Config, even if its frontend is
// replaced. A frontend tracks the connections that it accepted. It is retired when its LoadBalancer
// is deleted or its pool changes group or port, and its connections are then reset after the pool's
// DrainTimeout.
//
// A port with weighted backends has one frontend for each, so that they drain independently.
//
// Pools with the same lb.TableKey share a lookup table, which is built on first use. A target
// tracks its connections across all pools of its group. Tracking starts before the dial, so a drain
// cannot miss a connection.
//
// # TCP
//
// If a dial fails, the proxy transparently retries the next target in table order. It also notifies
// the health checker and tries the failed target last for a short time.
//
// The kernel completes the handshake before the proxy sees a client. A client that has no available
// target, or is outside the frontend's Sources, therefore gets a reset instead of "connection
// refused".
//
// A stalled connection holds megabytes of kernel memory. If all connections together exceed their
// budget, the proxy resets the largest ones of the heaviest tenant, load balancer and client.
//
// # UDP
//
// Each client address and port forms a flow with its own socket to a target. One goroutine per
// listener forwards datagrams in order and never blocks on a target. One goroutine per flow
// forwards the replies.
//
// If its target is unhealthy, unreachable or removed, a flow moves on its next datagram. It stays
// on a draining target until the drain ends. The flows of a retired frontend end at once.
//
// A datagram is dropped if it has no frontend or target, comes from outside Sources, or cannot be
// sent without blocking. At the flow limit, a new flow evicts an idle one, preferably of a client
// that has many.
//
// # Host addresses
//
// If a frontend sets AssignAddress, its address is added to the host before the listener opens and
// removed after the last connection ends. With Options.Ports, the address's other ports are closed,
// and listeners bind private ports (see package hostports).
//
// Start reading at Dataplane.Apply for configuration, Dataplane.serve for TCP, and Dataplane.forward for UDP.
package builtin
