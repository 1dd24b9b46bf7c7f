//go:build e2e

package nftables_test

import (
	"strings"
	"testing"
)

func TestDamagedRulesAreRepaired(t *testing.T) {
	for _, damage := range []string{
		"flush chain inet fairlead prerouting",
		"add table inet fairlead { flags dormant; }",
		"flush table inet fairlead; delete set inet fairlead targets6",
	} {
		t.Run(damage, func(t *testing.T) {
			w := newTestEnv(t)
			w.serve(8080, 11)
			config := simple(newTarget(11, false))
			w.apply(config)
			open := w.mustDial("", vip)
			isIntact := func() bool {
				listed := w.run(w.host, "nft", "list", "ruleset")
				return strings.Count(listed, "@vips4 goto vip4") == 2 && !strings.Contains(listed, "dormant")
			}

			w.run(w.host, "nft", damage)
			w.eventually("the running process repairs the table", isIntact)

			w.dp.Close(w.ctx)
			w.run(w.host, "nft", damage)
			w.restart()
			w.apply(config)
			w.mustDial("", vip)
			if err := open.echo(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestFailedRepairIsReported(t *testing.T) {
	w := newTestEnv(t)
	w.apply(simple(newTarget(11, false)))

	w.load("delete table inet fairlead; add table inet fairlead")
	w.eventually("the repair fails", func() bool { return w.dp.RepairError() != nil })
	w.load("delete table inet fairlead")
	w.eventually("the repair succeeds", func() bool { return w.dp.RepairError() == nil })
}
