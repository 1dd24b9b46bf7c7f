package access

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeBudgetDelaysWorkBeyondItsSavings(t *testing.T) {
	const savings = budgetWindow / (budgetShare - 1)
	for _, c := range []struct {
		name            string
		work            time.Duration
		waits, proceeds bool
	}{
		{"within the savings", savings, false, true},
		{"slightly more", savings + time.Millisecond, true, true},
		{"much more", savings + maxBudgetWait, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			budget := newTimeBudget()
			now := time.Now()
			budget.charge(now.Add(-c.work))
			ctx, cancel := context.WithTimeout(t.Context(), maxBudgetWait)
			defer cancel()

			if got := budget.wait(ctx); got != c.proceeds {
				t.Errorf("%s: got %t, want %t", c.name, got, c.proceeds)
			}
			if waited := time.Since(now); (waited > 0) != c.waits {
				t.Errorf("%s: waited for %v, want a delay: %t", c.name, waited, c.waits)
			}
		})
	}
}

func TestTimeBudgetWithoutDebtNeverRefuses(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	budget := newTimeBudget()
	for range 100 { // A select statement would choose at random.
		if !budget.wait(ctx) {
			t.Fatal("an unused budget refused work")
		}
	}
}
