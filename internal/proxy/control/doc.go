// Package control coordinates the processes that use a proxy's state directory. A lock lets only one of them
// act as the proxy, and a Unix socket carries decommission requests to that process.
//
// Start reading at Lock, and at Step for the messages on the socket.
package control
