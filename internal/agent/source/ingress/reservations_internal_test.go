package ingress

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestNamespaceLosesOnlyItsOwnOldestReservations(t *testing.T) {
	var r reservations
	r.reserve("quiet.test", "quiet")
	r.reserve("renewed.test", "noisy")
	for i := range 2 * maxReservations {
		r.reserve(claim(fmt.Sprintf("%d.test", i)), "noisy")
		r.reserve("renewed.test", "noisy")
	}

	if got, want := len(r.byClaim), maxReservations+1; got != want {
		t.Errorf("got %d reservations, want %d", got, want)
	}
	for c, want := range map[claim]string{"quiet.test": "quiet", "renewed.test": "noisy", "0.test": ""} {
		if got := r.get(c).namespace; got != want {
			t.Errorf("%s is reserved for %q, want %q", c, got, want)
		}
	}
}

func TestExpiredReservationsAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r reservations
		r.reserve("a.test", "old")
		r.reserve("b.test", "old")

		time.Sleep(reservationPeriod + time.Second)
		r.reserve("a.test", "new")

		if len(r.byClaim) != 1 || len(r.queues) != 1 {
			t.Errorf("got %d reservations in %d queues, want 1 in 1", len(r.byClaim), len(r.queues))
		}
	})
}
