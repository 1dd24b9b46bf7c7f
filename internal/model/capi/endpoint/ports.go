package endpoint

import (
	"fmt"
	"strconv"
	"strings"
)

// DefaultAdditionalPorts returns the TCP ports, besides the API server's, that the nodes of a control
// plane kind reach through the endpoint.
func DefaultAdditionalPorts(controlPlaneKind string) []int32 {
	switch controlPlaneKind {
	case "RKE2ControlPlane":
		return []int32{9345} // Node registration.
	case "K0sControlPlane":
		return []int32{8132, 9443} // Konnectivity and the join API.
	}
	return nil
}

// maxAdditionalPorts limits the work for one annotation, which could list tens of thousands.
const maxAdditionalPorts = 32

// ParsePorts parses a comma-separated list of up to 32 ports, such as "8132,9443". An empty string
// has none.
func ParsePorts(list string) ([]int32, error) {
	if strings.TrimSpace(list) == "" {
		return nil, nil
	}
	if strings.Count(list, ",") >= maxAdditionalPorts {
		return nil, fmt.Errorf("there are more than %d ports", maxAdditionalPorts)
	}

	var ports []int32
	for entry := range strings.SplitSeq(list, ",") {
		port, err := strconv.ParseUint(strings.TrimSpace(entry), 10, 16)
		if err != nil || port == 0 {
			return nil, fmt.Errorf("%.20q is not a port from 1 to 65535", entry)
		}
		ports = append(ports, int32(port))
	}
	return ports, nil
}
