// Package hybrid combines two data planes into one. Frontends with the PROXY protocol are served in
// user space, because the kernel cannot add a header to a connection. So are those with a target
// that only sockets can reach. The kernel serves all others.
//
//	            ┌─ other frontends ─────────▶ Kernel
//	lb.Config ──┤
//	            └─ Frontend.NeedsUserSpace ─▶ UserSpace, behind the redirects of package hostports
//
// A port that moves between the two is removed from one and added to the other, so its open
// connections drain.
//
// Only Kernel adds addresses to the host. With two owners, one could remove an address that the other
// still needs.
//
// Close leaves the user space ports in a state in which the host drops SYNs. Clients retransmit them
// until the next process listens.
//
// Start reading at Dataplane.Apply.
package hybrid
