package budget

import (
	"math"
	"slices"
)

// MaxEndpoints is the number of endpoints that the backends of a tenant's Routes have together on one
// proxy. It is separate from the memory for Routes, so that scaling a workload never rejects a Route.
const MaxEndpoints = 30_000

// EndpointsPerBackend returns how many endpoints each backend can have, so that all fit in total. Only the
// largest backends lose some, and each keeps at least one. sizes holds the number of targets of each.
func EndpointsPerBackend(sizes []int, total int) int {
	for i, size := range slices.Sorted(slices.Values(sizes)) {
		share := total / (len(sizes) - i)
		if size > share {
			return max(share, 1)
		}
		total -= size
	}
	return math.MaxInt
}
