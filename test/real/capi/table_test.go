//go:build long

package capi_test

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// table collects the number of lost requests in each scenario for the test log.
type table struct{ lines, endpoints chan string }

func newTable() *table { return &table{make(chan string, 100), make(chan string, 100)} }

func (t *table) add(w variant, s scenario, l trafficStats) {
	t.lines <- fmt.Sprintf("%s\t%s\t%d\t%d\t%s\t%s\n", s.name, w, l.sent, l.failed,
		l.lostTime().Round(100*time.Millisecond), l.longest.Round(time.Millisecond))
}

func (t *table) addPublishDelay(w variant, c *cluster) {
	if w.targetMode != manualTargets {
		t.endpoints <- fmt.Sprintf("%s\t%s\n", w, c.publishDelay.Round(time.Millisecond))
	}
}

// String formats the table. Call it only once, after all rows have been added.
func (t *table) String() string {
	b := &strings.Builder{}
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	section := func(head string, lines chan string) {
		fmt.Fprintln(w, head)
		close(lines)
		all := []string{}
		for l := range lines {
			all = append(all, l)
		}
		slices.Sort(all)
		fmt.Fprint(w, strings.Join(all, ""))
		_ = w.Flush() // Writing to a strings.Builder cannot fail.
	}
	section("scenario\tdata plane/hooks\trequests\tfailed\ttraffic lost\tlongest outage", t.lines)
	section("\ndata plane/hooks\tdelay from Programmed to endpoint published", t.endpoints)
	return b.String()
}
