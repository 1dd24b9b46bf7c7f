// Package stats summarizes the samples of benchmarks.
package stats

import (
	"cmp"
	"math"
	"slices"
)

// Interval is a median and its 95% confidence interval. The interval is computed from order
// statistics, so it is deterministic and assumes nothing about the distribution.
type Interval struct {
	Median, Low, High float64
	// Confidence is the exact confidence level. It is at least 0.95 for six or more values.
	Confidence float64
	// Count is the number of values.
	Count int
}

// Median returns the lower median, or the zero value if there are no values.
func Median[T cmp.Ordered](values []T) (m T) {
	if len(values) == 0 {
		return m
	}
	return slices.Sorted(slices.Values(values))[(len(values)-1)/2]
}

// IntervalOf returns the median of values with its confidence interval. One NaN makes them all NaN.
func IntervalOf(values []float64) Interval {
	n := len(values)
	if n == 0 {
		return Interval{}
	}
	if slices.ContainsFunc(values, math.IsNaN) {
		return Interval{Median: math.NaN(), Low: math.NaN(), High: math.NaN(), Count: n}
	}

	s := slices.Sorted(slices.Values(values))
	median := (s[(n-1)/2] + s[n/2]) / 2
	// Exclude the k smallest and k largest values, for the largest k that keeps the two-sided tail
	// probability within 5%.
	k, left := 0, binomial(n, 0)
	for {
		tail := binomial(n, k+1)
		if 2*(left+tail) > 0.05 {
			return Interval{Median: median, Low: s[k], High: s[n-1-k], Confidence: max(0, 1-2*left), Count: n}
		}
		left += tail
		k++
	}
}

// binomial returns the probability that exactly k of n values are below the median. It uses
// logarithms because 0.5^n underflows a float64 for n above about 1,000.
func binomial(n, k int) float64 {
	lgamma := func(i int) float64 { v, _ := math.Lgamma(float64(i) + 1); return v }
	return math.Exp(lgamma(n) - lgamma(k) - lgamma(n-k) - float64(n)*math.Ln2)
}

// Ratios divides two slices element by element. The ratio is 0 where the divisor is not positive.
func Ratios(dividends, divisors []float64) []float64 {
	out := make([]float64, len(dividends))
	for i := range dividends {
		if divisors[i] > 0 {
			out[i] = dividends[i] / divisors[i]
		}
	}
	return out
}
