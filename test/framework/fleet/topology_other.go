//go:build !linux

package fleet

import (
	"errors"

	"fairlead.dev/fairlead/test/framework/traffic"
)

// topology is empty on this platform, because network namespaces require Linux.
type topology struct{}

func newNamespacedNetwork(int, map[string]string) (*Network, error) {
	return nil, errors.New("network namespaces need Linux")
}

func (*topology) close()                     {}
func (*topology) nodesHost() Host            { return nil }
func (*topology) proxyHost(int) Host         { return nil }
func (*topology) dialProxy(int) traffic.Dial { return nil }
func (*topology) clientsPath(int) string     { return "" }
