// Package hotrestart passes listeners, UDP flows and the state directory's lock from a running proxy
// process to its replacement. The two never write to the hub or the checkpoint at the same time.
// protocol.go describes the messages.
package hotrestart
