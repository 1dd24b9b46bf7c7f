// Package hostaddr adds and removes addresses on the host's loopback interface.
//
// The package marks each address with two kernel attributes. IFA_PROTO identifies Fairlead. The
// route metric, which has no effect on a /32 or /128 address, identifies the Owner. After a
// restart, a process can therefore recognize the addresses that it added and leave all others
// alone.
//
// Changing addresses requires CAP_NET_ADMIN. Listing them requires no privileges.
package hostaddr
