package budget

import "fairlead.dev/fairlead/internal/model/lb"

const (
	// errorPagesBaseBytes covers a rule's policy, and the routes to its error backend.
	errorPagesBaseBytes = 12 << 10
	errorStatusBytes    = 1 << 10
)

// errorPagesBytes returns the memory for a rule's error pages, which may be nil.
func errorPagesBytes(pages *lb.ErrorPages) int64 {
	if pages == nil {
		return 0
	}
	return errorPagesBaseBytes + int64(len(pages.Statuses))*errorStatusBytes + headerBytes(lb.HeaderChanges{Set: pages.SetHeaders})
}
