// Package netns builds test networks from network namespaces, veth pairs, bridges and routes. Tests
// can dial, listen and start processes in each namespace. The package requires Linux and root
// (CAP_NET_ADMIN and CAP_SYS_ADMIN).
//
// Namespaces are anonymous. Only a file descriptor, open sockets and running processes keep one
// alive, so the kernel cleans up even if the test crashes. A socket stays in the namespace in which
// it was opened and can be used from any goroutine.
//
// The methods that build the network return no errors. After the first failure they do nothing, and
// Network.Err returns that failure.
package netns
