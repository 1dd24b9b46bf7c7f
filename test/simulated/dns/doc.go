// Package dns tests DNS publishing and DHCP against PowerDNS, BIND, an MIT KDC, dnsmasq and Pebble.
// cert-manager and external-dns do not run. The API server validates objects against their CRDs.
package dns
