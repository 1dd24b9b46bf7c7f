// Package hostports keeps the ports of load balancers apart from those of the proxy's host.
//
// A listener does not bind the port that its tenant chose. It binds a private port on the same
// address, and an nftables table redirects the public port there. A load balancer and a daemon on
// 0.0.0.0 can therefore use the same port number, whichever starts first. The table also closes all
// other ports of the addresses that the proxy adds to the host. All data planes add their addresses
// through a Table.
//
// A new connection passes these chains. The first NAT chain that translates it is the last one.
//
//	nat     redirect  public port ─▶ private port
//	nat               the nftables data plane
//	nat     close     reject what is left for an added address
//	nat               kube-proxy's node ports
//	filter            kube-proxy in IPVS mode
//	filter  input     deliver only redirected packets, and never to a wildcard socket
//
// The last chain makes a redirect safe while no listener holds its private port, for example while
// Envoy restarts. On a kernel without nft_socket, two more tables do that (see xtablesLayout).
//
// A listener behind an external load balancer has further sockets with the same redirect (see Table.SetExternal).
//
// The table stays in the kernel when the process exits. The next process reads its private ports from
// there, so the listeners of an Envoy that keeps running do not change. A process that stops can also
// hold a public port, so that its clients wait for the next process (see Table.Hold).
//
// Listeners bind their public port on loopback addresses, which only the host can reach, and in a
// process without CAP_NET_ADMIN, which cannot add addresses either.
package hostports
