// Package handshake finds out whether the TCP handshakes of clients complete. Each table that admits
// clients includes the sets and chains of a Sampler.
//
//	admitted SYN ─▶ rate limits ─▶ samples ─▶ Sampler.Read, 2 s later ─▶ completed, aborted or failed
//
// A handshake fails unless the client acknowledges or resets the SYN-ACK, so the cause of a failure does
// not matter. Conntrack already records both, which spares the packets of open connections any work.
// Direct forwarding bypasses conntrack, and its rules record them instead.
//
// A client that the proxy refuses on purpose never reaches the Sampler. A retransmitted SYN can get another
// chance to be sampled, so the results of a busy port can overstate its share of failures.
//
// A proxy can pass its health checks while a firewall or a wrong route drops its clients' traffic, and these results
// reveal that. Start reading at Family.Sample and Sampler.Read.
package handshake
