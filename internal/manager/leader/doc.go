// Package leader blocks a manager's writes when it may have lost leadership or when its caches no
// longer match the hub.
//
// Before each write, [WriteFence] checks that the leader election Lease was renewed in time. If a
// list or watch has started since the last check, it also verifies that the hub was not restored
// from a backup or replaced. The signs of that are a different kube-system UID, a Lease that is
// older than before, or a resource version that has decreased. The manager then restarts with empty
// caches.
//
// Start reading at [WriteFence.Check]. [Client] calls it before writes, and [Transport] reports lists and
// watches to the WriteFence.
package leader
