package connector

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/tunnel/ping"
	"fairlead.dev/fairlead/internal/util/socketmem"
)

func newTestTable(limit int) *connectionTable {
	return newConnectionTable(limit, newShortages(slog.New(slog.DiscardHandler), newMetrics(nil)))
}

func relayTo(namespace, set string, index uint16) *relay {
	return &relay{destination: destination{alias: ping.AliasPort{Index: index, Port: 80}, holder: holder{namespace, set, 80}}}
}

func TestFullTableClosesNewestConnectionOfHeaviestService(t *testing.T) {
	table := newTestTable(10)
	var noisy []*relay
	for pod := range uint16(10) {
		noisy = append(noisy, relayTo("shop", "noisy", pod))
		if table.admit(noisy[pod]) != nil {
			t.Fatal("a connection was lost while there was room")
		}
	}

	if extra := relayTo("shop", "noisy", 0); table.admit(extra) != extra {
		t.Error("the heaviest Service got another connection")
	}
	if table.admit(relayTo("shop", "web", 20)) != noisy[9] || table.admit(relayTo("blog", "web", 21)) != noisy[8] {
		t.Error("the neighbors did not replace the newest connections of the heaviest Service")
	}

	now := time.Now()
	if got := table.shortages.examples(now); !slices.Equal(got, []ping.AliasPort{noisy[8].destination.alias}) {
		t.Errorf("the proxies are told about %v", got)
	}
	if got := table.shortages.examples(now.Add(2 * limitHold)); len(got) > 0 {
		t.Errorf("the proxies are still told about %v", got)
	}
}

func TestSocketMemoryIsTakenFromLargestSocketsOfHeaviestService(t *testing.T) {
	table := newTestTable(10)
	idle, stalled, neighbor := relayTo("shop", "noisy", 2), relayTo("shop", "noisy", 2), relayTo("shop", "web", 3)
	sizes := map[*relay]int{idle: 0, stalled: 200, relayTo("shop", "noisy", 2): 150, neighbor: 250}
	for r := range sizes {
		table.admit(r)
	}
	measure := func(r *relay) int { return sizes[r] }

	if losers := table.overBudget(600, measure); len(losers) > 0 {
		t.Errorf("%d connections are closed within the budget", len(losers))
	}
	if losers := table.overBudget(500, measure); !slices.Equal(losers, []*relay{stalled}) {
		t.Errorf("got %v, want only the stalled connection", losers)
	}
}

func TestSocketsFitBesideTheHeap(t *testing.T) {
	for _, runtime := range []int64{0, defaultMemory / 2, defaultMemory / 5 * 4} {
		if budget := int64(socketmem.Budget(defaultMemory, runtime)); budget+runtime >= defaultMemory || budget < 64<<20 {
			t.Errorf("sockets get %d bytes beside %d", budget, runtime)
		}
	}
}
