// Package recovery keeps traffic flowing when the hub loses data.
//
// The Verifier detects that the hub was restored from a backup or replaced. The Store then keeps serving the
// last known objects (it is "frozen"), and switches to the hub's objects as the manager and agents rebuild
// them (it "resyncs"). The manager numbers these recoveries; the number is the "epoch".
//
// Start reading at Phase and Store.Apply in freeze.go.
package recovery
