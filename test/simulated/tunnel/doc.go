// Package tunnel tests tenants behind NAT with the real manager, agents, proxies and connectors, in network
// namespaces. The proxies use wireguard-go. Package kernel covers the kernel's WireGuard.
package tunnel
