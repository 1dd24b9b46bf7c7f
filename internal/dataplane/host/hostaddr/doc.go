// Package hostaddr adds and removes addresses on the host's loopback interface. If the host runs Cilium,
// IPv6 addresses go to another interface (see ciliumInterface).
//
// The route metric of an address, which has no effect on a /32 or /128, identifies its Owner. After a
// restart, a process can therefore recognize the addresses that it added and leave all others alone.
//
// An address exposes the host's daemons, so only package hostports may call Owner.Add.
//
// Changing addresses requires CAP_NET_ADMIN. Listing them requires no privileges.
package hostaddr
