// Package hostaddr adds and removes addresses on the host's loopback interface.
//
// The route metric of an address, which has no effect on a /32 or /128, identifies its Owner. After a
// restart, a process can therefore recognize the addresses that it added and leave all others alone.
// IFA_PROTO also marks them as Fairlead's, but Linux ignores that attribute before 5.18.
//
// An address exposes the host's daemons, so only package hostports may call Owner.Add.
//
// Changing addresses requires CAP_NET_ADMIN. Listing them requires no privileges.
package hostaddr
