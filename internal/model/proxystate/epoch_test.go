package proxystate

import (
	"math"
	"testing"

	"pgregory.net/rapid"
)

func TestEpochs(t *testing.T) {
	changed := func(epoch int64) func(*Proxy) {
		return func(p *Proxy) { p.HubChanged, p.Epoch = "HubRestored", epoch }
	}
	adopted := func(epoch int64) func(*Proxy) { return func(p *Proxy) { p.Epoch = epoch } }
	for name, c := range map[string]struct {
		tenantEpochs []int64
		proxies      []*Proxy
		want         int64
	}{
		"no hub change":                         {tenantEpochs: []int64{0, 0}, proxies: []*Proxy{serving("a")}},
		"the hub changed":                       {tenantEpochs: []int64{0, 0}, proxies: []*Proxy{serving("a", changed(0)), serving("b", changed(0))}, want: 1},
		"published but not adopted":             {tenantEpochs: []int64{0, 1}, proxies: []*Proxy{serving("a", changed(0))}, want: 1},
		"adopted":                               {tenantEpochs: []int64{1, 1}, proxies: []*Proxy{serving("a", adopted(1))}, want: 1},
		"second hub change":                     {tenantEpochs: []int64{1, 1}, proxies: []*Proxy{serving("a", changed(1))}, want: 2},
		"restored from an older epoch":          {tenantEpochs: []int64{0, 0}, proxies: []*Proxy{serving("a", changed(4))}, want: 5},
		"lagging proxy is ignored":              {tenantEpochs: []int64{3}, proxies: []*Proxy{serving("a", adopted(3)), serving("b", changed(1))}, want: 3},
		"unreachable proxy counts":              {tenantEpochs: []int64{0}, proxies: []*Proxy{serving("a", changed(0), unreachable)}, want: 1},
		"fenced proxy is ignored":               {tenantEpochs: []int64{0}, proxies: []*Proxy{serving("a", changed(0), outOfService)}},
		"no Tenant yet":                         {proxies: []*Proxy{serving("a", changed(2))}, want: 3},
		"proxy without a hub change is ignored": {tenantEpochs: []int64{0}, proxies: []*Proxy{serving("a", adopted(7))}},
	} {
		if got := CurrentEpoch(c.tenantEpochs, c.proxies); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
	for _, c := range [][4]int64{{0, 1, 0, 0}, {0, 1, 1, 1}, {1, 2, 1, 1}, {2, 2, 1, 2}, {0, 1, 5, 0}} {
		if got := AgentEpoch(c[0], c[1], c[2]); got != c[3] {
			t.Errorf("known %d, hub %d, lease %d: %d, want %d", c[0], c[1], c[2], got, c[3])
		}
	}
}

func TestProxyCannotExhaustEpoch(t *testing.T) {
	liar := serving("a")
	liar.HubChanged = "HubRestored"
	liar.Epoch = math.MaxInt64 - 1

	if got := CurrentEpoch([]int64{3}, []*Proxy{liar}); got != 1003 {
		t.Errorf("got epoch %d, want 1003", got)
	}
}

// One hub restore must increment the restore counter (epoch) only once.
func TestEpochIsRaisedOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var proxies []*Proxy
		for range rapid.IntRange(0, 4).Draw(t, "proxies") {
			p := serving("p")
			p.Epoch = rapid.Int64Range(0, 5).Draw(t, "epoch")
			if rapid.Bool().Draw(t, "changed") {
				p.HubChanged = "HubRestored"
			}
			proxies = append(proxies, p)
		}
		current := CurrentEpoch(rapid.SliceOf(rapid.Int64Range(0, 5)).Draw(t, "told"), proxies)
		if again := CurrentEpoch([]int64{current}, proxies); again != current {
			t.Fatalf("raised from %d to %d", current, again)
		}
		for _, p := range proxies {
			if p.HubChanged != "" && p.Epoch >= current {
				t.Fatalf("proxy detected a change in epoch %d, want less than the current epoch %d", p.Epoch, current)
			}
		}
	})
}
