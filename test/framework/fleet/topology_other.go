//go:build !linux

package fleet

import (
	"errors"
	"net"
	"net/netip"

	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// topology is empty on this platform, because network namespaces require Linux.
type topology struct{}

func newNamespacedNetwork(int, map[string]string) (*Network, error) {
	return nil, errors.New("network namespaces need Linux")
}

func (*topology) close()                     {}
func (*topology) nodesHost() testkit.Host    { return nil }
func (*topology) proxyHost(int) testkit.Host { return nil }
func (*topology) dialProxy(int) traffic.Dial { return nil }
func (*topology) clientsPath(int) string     { return "" }
func (*topology) listenOnNode(netip.AddrPort) (net.Listener, error) {
	return nil, errors.New("network namespaces need Linux")
}
func (*topology) relayToNodes(netip.AddrPort) (*Relay, error) {
	return nil, errors.New("network namespaces need Linux")
}
func (*topology) relayToProxy(int, netip.AddrPort) (*Relay, error) {
	return nil, errors.New("network namespaces need Linux")
}
