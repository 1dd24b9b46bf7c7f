//go:build long

package differential_test

// These are the known ways in which simulated ("hollow") nodes differ from kube-proxy. Keep them in
// sync with test/framework/kube/hollow/doc.go.
const (
	diffRemoteEndpoints  = "with externalTrafficPolicy Local and only remote endpoints, kube-proxy drops packets; a hollow node refuses the connection, because dropping requires root"
	diffClosedTargetPort = "if the target port is closed, the connection is refused with kube-proxy; a hollow node accepts it before looking up the Pod"
	diffSourceIP         = "kube-proxy masquerades the client's address; a hollow node passes the original connection to the Pod"
	diffNodeDeleted      = "when a Node is deleted, kube-proxy exits and leaves its rules in place; a hollow node closes its ports"
)
