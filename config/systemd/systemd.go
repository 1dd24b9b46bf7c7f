// Package systemd embeds the proxy's unit, which "fairlead proxy join" installs.
package systemd

import _ "embed"

//go:embed fairlead-proxy.service
var proxyUnit string

// ProxyUnit returns the content of fairlead-proxy.service.
func ProxyUnit() string { return proxyUnit }
