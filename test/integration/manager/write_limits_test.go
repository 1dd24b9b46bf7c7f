package manager_test

import (
	"strings"
)

// checkWriteLimits detects reconcile loops by limiting the manager's writes, including rejected
// ones, in each namespace. Set each limit to about twice the count seen on a busy machine.
func (h *hub) checkWriteLimits(limits map[string]int) {
	h.t.Helper()
	all, _, err := h.Writes(0)
	if err != nil {
		h.t.Fatal(err)
	}
	wrote, resources := map[string]int{}, map[string]map[string]int{}
	for _, w := range all {
		if !strings.HasSuffix(w.User, ":fairlead-manager") {
			continue
		}
		wrote[w.Namespace]++
		if resources[w.Namespace] == nil {
			resources[w.Namespace] = map[string]int{}
		}
		resources[w.Namespace][w.Resource]++
	}
	for scenario, n := range limits {
		if wrote[scenario] == 0 || wrote[scenario] > n {
			h.t.Errorf("the manager wrote %d times in namespace %s, want 1 to %d: %v", wrote[scenario], scenario, n, resources[scenario])
		}
	}
}
