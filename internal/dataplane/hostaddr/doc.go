// Package hostaddr adds and removes addresses on the host's loopback interface.
//
// Each address is labeled in the kernel: IFA_PROTO identifies Fairlead, and the metric, which has
// no effect on a single-host address, identifies the Owner. A process can therefore recognize the
// addresses that its predecessor added and leave all others alone.
//
// Changing addresses requires CAP_NET_ADMIN. Listing them requires no privileges.
package hostaddr
