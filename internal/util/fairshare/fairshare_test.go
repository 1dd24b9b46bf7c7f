package fairshare

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

type testTracker = Tracker[string, string]

// trackerOf has one entry for each path, which is also its item.
func trackerOf(amounts map[string]int) *testTracker {
	l := &testTracker{}
	for path, amount := range amounts {
		l.Add(path, amount, strings.Split(path, "/")...)
	}
	return l
}

func TestHeaviestHolderPaysAtEachLevel(t *testing.T) {
	l := trackerOf(map[string]int{"a/1": 30, "a/2": 29, "a/3": 5, "b/1": 40, "b/2": 1})
	for _, c := range []struct {
		newcomer string
		depth    int
		want     string
	}{
		{newcomer: "c/1", want: "a/1"},
		{newcomer: "b/1", want: "a/1"},
		{newcomer: "a/3", want: "a/1"},
		{newcomer: "a/4", want: "a/1"},
		{newcomer: "a/2"},
		{newcomer: "a/1"},
		{newcomer: "b/2", depth: 1, want: "b/1"},
		{newcomer: "b/1", depth: 1},
		{newcomer: "c/1", depth: 1},
	} {
		var got string
		if e := l.Victim(c.depth, strings.Split(c.newcomer, "/")...).Newest(); e != nil {
			got = e.Item
		}
		if got != c.want {
			t.Errorf("%q pays for %s at depth %d, want %q", got, c.newcomer, c.depth, c.want)
		}
	}
}

func TestRoomLeavesSomeAtEachLevel(t *testing.T) {
	l := trackerOf(map[string]int{"a/1": 640})
	for path, want := range map[string]int{"a/1": 0, "a/2": 128, "b/1": 230} {
		if got := l.Room(1000, strings.Split(path, "/")...); got != want {
			t.Errorf("%s has room for %d, want %d", path, got, want)
		}
	}
}

func TestRemovingHeaviestEntriesEmptiesTracker(t *testing.T) {
	l := &testTracker{}
	for amount := range 100 {
		l.Add("", amount, "a", fmt.Sprint(amount))
	}

	for want := 99; want >= 0; want-- {
		e := l.Heaviest().Oldest()
		if e.Amount() != want {
			t.Fatalf("the heaviest holder has %d, want %d", e.Amount(), want)
		}
		e.Remove()
		e.Remove()
	}
	if l.Held() != 0 || !l.root.isEmpty() || l.Heaviest().Oldest() != nil {
		t.Errorf("the tracker still has %+v", l.root)
	}
}

func TestTouchedEntryIsNewest(t *testing.T) {
	l := &testTracker{}
	first, second := l.Add("first", 1, "a"), l.Add("second", 1, "a")
	first.Touch()
	if entries := l.Heaviest("a"); entries.Oldest() != second || entries.Newest() != first {
		t.Errorf("the oldest entry is %s", entries.Oldest().Item)
	}
}

func TestIPv6ClientIsItsNetwork(t *testing.T) {
	for address, want := range map[string]string{
		"192.0.2.1": "192.0.2.1/32", "::ffff:192.0.2.1": "192.0.2.1/32", "2001:db8:0:1:2::3": "2001:db8:0:1::/64",
	} {
		if got := Client(netip.MustParseAddr(address)).String(); got != want {
			t.Errorf("Client(%s) = %s, want %s", address, got, want)
		}
	}
}
