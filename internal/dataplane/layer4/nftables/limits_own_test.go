package nftables

import "testing"

func TestOwnEntriesIgnoreSteadyEntriesOfOtherPrograms(t *testing.T) {
	var own ownEntries
	expect := func(entries, want int) {
		t.Helper()
		own.observe(entries)
		if got := own.atMost(entries); got != want {
			t.Errorf("with %d entries: got at most %d, want %d", entries, got, want)
		}
	}

	expect(100_000, 100_000)
	own = ownEntries{counted: 10, isCounted: true, smallest: 100_000, largest: 100_000}
	expect(100_000, 10)
	expect(105_000, 5010)
	// New connections may have replaced the entries that expired.
	expect(98_000, 7010)
	expect(3000, 3000)
}
