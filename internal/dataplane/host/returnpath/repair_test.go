//go:build e2e

package returnpath

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

func TestDormantTableIsRestored(t *testing.T) {
	n := newNetwork(t)
	n.syncOnce()
	n.run()
	n.connect()

	for range 2 { // A newly learned router can also cause the first replacement.
		n.shell("nft 'add table ip fairlead_return { flags dormant; }'")
		poll.True(t, 20*time.Second, "the table is restored", func() bool {
			return !strings.Contains(n.shell("nft list ruleset"), "dormant")
		})
	}
	n.connect()
}
