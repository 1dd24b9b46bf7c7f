package backoff

import (
	"testing"
	"time"
)

func TestExponentialDoublesUpToLimit(t *testing.T) {
	for retries, seconds := range map[int]int{-1: 1, 0: 1, 1: 2, 5: 32, 6: 60, 40: 60, 1000: 60} {
		if got := Exponential(time.Second, time.Minute, retries); got != time.Duration(seconds)*time.Second {
			t.Errorf("retry %d: got %s, want %ds", retries, got, seconds)
		}
	}
}

func TestJitterStaysInRange(t *testing.T) {
	for range 1000 {
		if got := Jitter(time.Second, 0.5, 1); got < time.Second/2 || got > time.Second {
			t.Fatalf("got %s, want between 500ms and 1s", got)
		}
	}
}
