// Package watch is the proxy's client for the hub. It delivers the hub's objects to the proxy's loop, and
// keeps a hub that has lost data from looking like one in which the objects were deleted. The Inbox type
// collects the watched objects. The Self type tracks this proxy's own Proxy and ProxyReport objects.
//
// After a reconnect, the Inbox buffers events until it knows whether the hub was restored from a backup or
// replaced. If it was, the Inbox increments a counter, the generation, and every kind is listed again.
//
// The watches exclude the objects of other proxy pools. See shard.go.
//
// Start reading at Inbox.Take in inbox.go, and then verify.go. To watch another kind, add a row to the table
// in kinds.go.
package watch
