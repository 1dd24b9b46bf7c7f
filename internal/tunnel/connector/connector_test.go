package connector

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/tunnel"
)

func publish(table *targets, address string) {
	table.setBlock(netip.MustParsePrefix("240.1.0.0/16"))
	table.set(tunnel.Targets{2: {Address: netip.MustParseAddr(address), TCP: []uint16{80}, UDP: []uint16{53}}})
}

func TestOnlyPublishedTargetsAreFound(t *testing.T) {
	table := newTargets()
	publish(table, "10.0.0.1")
	for alias, want := range map[string]bool{
		"240.1.0.2:80": true, "240.1.128.2:80": true,
		"240.1.0.2:53": false, "240.1.0.3:80": false, "240.2.0.2:80": false, "10.0.0.1:80": false,
	} {
		if _, got := table.find(lb.TCP, netip.MustParseAddrPort(alias)); got != want {
			t.Errorf("find(%s) = %t", alias, got)
		}
	}
	for _, address := range []string{"127.0.0.1", "::", "169.254.169.254", "::ffff:168.63.129.16", "fd00:ec2::254", "224.0.0.1"} {
		publish(table, address)
		if _, found := table.find(lb.TCP, netip.MustParseAddrPort("240.1.0.2:80")); found {
			t.Errorf("%s would be dialed", address)
		}
	}
}

func TestLateTargetIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTargets()
		time.AfterFunc(publishTimeout*3/2, func() { publish(table, "10.0.0.1") })
		for _, want := range []bool{false, true} {
			if _, got := table.await(t.Context(), lb.TCP, netip.MustParseAddrPort("240.1.0.2:80")); got != want {
				t.Errorf("await = %t", got)
			}
		}
	})
}

func TestFullGateAnswersOnlyForListeningTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{slots: make(chan struct{}, 1)}
		first, second := g.enter(), g.enter()
		g.accepted.Add(1)
		if third := g.enter(); first != dialFirst || second != ignore || third != answerFirst {
			t.Errorf("orders: %d, %d, %d", first, second, third)
		}
	})
}

func TestStalledServiceLeavesBuffersToOthers(t *testing.T) {
	b := &budget{capacity: sendBudget}
	for range defaultMaxConnections {
		(&loan{budget: b, holder: holder{namespace: "shop", set: "stalled"}}).grow(maxBuffer)
	}

	for _, neighbor := range []holder{{namespace: "shop", set: "web"}, {namespace: "blog", set: "web"}} {
		l := &loan{budget: b, holder: neighbor}
		l.grow(maxBuffer)
		if l.amount < 1<<20 {
			t.Errorf("%v can borrow only %d bytes", neighbor, l.amount)
		}
		l.repay()
	}
	if held := b.tracker.Held(); held > sendBudget || held < sendBudget/2 {
		t.Errorf("the stalled Service has %d bytes", held)
	}
}

func FuzzLinkSurvivesAnyTCPHeader(f *testing.F) {
	f.Add([]byte{12: 0xf0, 13: 2, 20: 9, 21: 0, 22: 2, 23: 4})
	f.Fuzz(func(_ *testing.T, segment []byte) { clampMSS(segment, 20) })
}

func TestLimitsFollowMemory(t *testing.T) {
	for memory, want := range map[int64]int{256 << 20: 6_000, 512 << 20: 12_000, 768 << 20: 18_000} {
		if got := scaleLimit(defaultMaxConnections, memory); got != want {
			t.Errorf("%d bytes allow %d connections, want %d", memory, got, want)
		}
	}
}

func TestConnectorIsCutOffWhileNoTargetAnswers(t *testing.T) {
	var s silence
	start := time.Now()
	expect := func(what string, after time.Duration, want bool) {
		t.Helper()
		if got := s.isCutOff(start.Add(after)); got != want {
			t.Errorf("%s: got %t, want %t", what, got, want)
		}
	}

	expect("idle", time.Hour, false)
	s.attempted(start)
	expect("one lost SYN", time.Second, false)
	s.attempted(start.Add(time.Second))
	expect("no answer", cutOffAfter, true)
	expect("no further attempts", time.Minute, false)

	s.attempted(start.Add(time.Minute))
	expect("a new attempt after a pause", time.Minute+time.Second, false)
	s.answered()
	expect("another target answers", time.Minute+cutOffAfter, false)
}
