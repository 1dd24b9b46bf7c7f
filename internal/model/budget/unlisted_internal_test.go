package budget

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestDefaultBackendForUnlistedHostsCountsOnceAndForEachWildcard(t *testing.T) {
	defaults := routeWith()
	defaults.Unlisted = &lb.VirtualHost{Rules: prefixes(1)}
	f := measure(defaults, bothPorts)
	growth := func(tr *tracker) int64 {
		before := tr.totalBytes()
		return tr.change(f, 1).bytes - before - f.fixedBytes
	}

	tr := newTracker()
	first, second := growth(tr), growth(tr)
	if first < TLSChainBytes+2*(hostBytes+ruleBytes) || second != 0 {
		t.Errorf("got %d and %d bytes, want only the first Route to pay for the host", first, second)
	}

	beside := func(name string) int64 {
		tr := newTracker()
		tr.change(measure(routeWith(lb.VirtualHost{Name: name, Rules: prefixes(1)}), bothPorts), 1)
		return growth(tr)
	}
	if wildcard, exact := beside("*.test"), beside("a.test"); wildcard <= exact {
		t.Errorf("got %d bytes beside a wildcard, want more than %d", wildcard, exact)
	}
}
