// Package host groups the packages that configure the proxy's host for any data plane:
//
//	hostaddr    adds load balancer addresses to the loopback interface
//	hostports   gives listeners private ports, and closes the other ports of those addresses
//	returnpath  routes replies through the NIC that received the connection
//
// Their changes stay in the kernel when the process exits, and the next process adopts them.
package host
