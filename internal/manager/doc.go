// Package manager sets up the controllers that run in the hub, and the in-memory state that they
// share:
//
//	informers ─┬─▶ allocator.Allocator   (Address, AddressPool)
//	           ├─▶ proxytracker.Tracker  (Proxy, Lease, ProxyReport)
//	           ├─▶ kube.Versions         (resource version of each change)
//	           └─▶ work queues ─▶ reconcilers
//
// Before every write, leader.WriteFence checks that this replica is the leader and that the hub was
// not restored or replaced.
//
// Standby replicas maintain the state too. Reconcilers run only in the leader and start after the
// state has synced, so they never allocate or release an address based on partial data.
//
// Start reading at [Setup]. state.go connects the shared state to the informers and the controllers.
package manager
