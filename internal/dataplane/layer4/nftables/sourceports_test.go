package nftables

import "testing"

func TestSourcePortsExcludeNodePorts(t *testing.T) {
	for nodePorts, want := range map[[2]uint16]sourcePortRanges{
		{30000, 32767}: {below: 28976, above: 32768},
		{80, 32767}:    {above: 32768},
		{30000, 65535}: {below: 28976},
		{80, 443}:      {above: 64512},
		{1, 65535}:     {},
	} {
		if got := sourcePortsAround(nodePorts[0], nodePorts[1]); got != want {
			t.Errorf("node ports %v: got %+v, want %+v", nodePorts, got, want)
		}
	}
}
