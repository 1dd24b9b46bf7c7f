// Package announce tests ARP, NDP, BGP and failover with real proxy processes in network namespaces.
package announce
