package stats

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestMedianConfidenceInterval(t *testing.T) {
	// The expected bounds come from standard statistical tables. For example, with 15 sorted values,
	// the confidence interval of the median runs from the 4th value to the 12th.
	for _, c := range []struct {
		n         int
		low, high float64
		covers    float64
	}{
		{15, 4, 12, 0.9648},
		{20, 6, 15, 0.9586},
		{2500, 1201, 1300, 0.9523},
		{6, 1, 6, 0.9688},
		{3, 1, 3, 0.75}, // too few values for 95% confidence
		{1, 1, 1, 0},
	} {
		values := make([]float64, c.n)
		for i := range values {
			values[i] = float64(i + 1)
		}
		rand.New(rand.NewPCG(1, 2)).Shuffle(c.n, func(i, j int) { values[i], values[j] = values[j], values[i] })
		x := IntervalOf(values)
		if x.Low != c.low || x.High != c.high || x.Median != float64(c.n+1)/2 || math.Abs(x.Confidence-c.covers) > 1e-4 {
			t.Errorf("IntervalOf(%d values) = %+v, want %v to %v with confidence %v", c.n, x, c.low, c.high, c.covers)
		}
	}
}
