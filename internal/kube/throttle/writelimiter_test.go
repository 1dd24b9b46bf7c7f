package throttle

import (
	"testing"
	"time"
)

// The interval grows while writes continue and resets after a quiet period.
func TestWriteLimiter(t *testing.T) {
	p := &WriteLimiter{MinInterval: time.Second, MaxInterval: 15 * time.Second}
	now := time.Unix(0, 0)
	var writes []time.Duration
	began := now
	for ; now.Sub(began) < 2*time.Minute; now = now.Add(100 * time.Millisecond) {
		if p.Delay("a", now) <= 0 {
			writes = append(writes, now.Sub(began))
			p.RecordWrite("a", now)
		}
		if p.Delay("b", now) > 0 {
			t.Fatal("writes for key a delayed key b")
		}
	}
	for i, want := range []time.Duration{0, 1, 3, 7, 15, 30, 45} {
		if len(writes) <= i || writes[i] != want*time.Second {
			t.Fatalf("got writes at %v, want intervals that double up to 15s", writes)
		}
	}
	now = now.Add(time.Minute)
	if delay := p.Delay("a", now); delay > 0 {
		t.Errorf("delay after an idle minute = %s, want none", delay)
	}
	p.RecordWrite("a", now)
	if delay := p.Delay("a", now); delay != time.Second {
		t.Errorf("delay after an idle minute and one write = %s, want %s", delay, time.Second)
	}
	if p.Forget("a"); p.Delay("a", now) > 0 {
		t.Error("key is still delayed after Forget")
	}
}
