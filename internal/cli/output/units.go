package output

import (
	"strconv"
	"strings"
)

// Rate formats events per second, such as "12.3/s" or "4.5k/s".
func Rate(perSecond float64) string { return withPrefix(perSecond) + "/s" }

// Bandwidth formats bytes per second with decimal prefixes, such as "1.5MB/s".
func Bandwidth(bytesPerSecond float64) string { return withPrefix(bytesPerSecond) + "B/s" }

// Bytes formats a size with decimal prefixes, such as "1.5kB".
func Bytes(n uint64) string { return withPrefix(float64(n)) + "B" }

// Percent formats a ratio from 0 to 1, such as "2.5%". Only a ratio of 0 is shown as "0%".
func Percent(ratio float64) string {
	if ratio > 0 && ratio < 0.001 {
		return "<0.1%"
	}
	return rounded(100*ratio) + "%"
}

// Latency formats seconds, such as "4.5ms" or "1.2s".
func Latency(seconds float64) string {
	if seconds < 1 {
		return rounded(1000*seconds) + "ms"
	}
	return rounded(seconds) + "s"
}

// withPrefix shortens a number with a decimal prefix, so that it fits a table column: 4500 becomes "4.5k".
func withPrefix(value float64) string {
	for _, prefix := range []string{"", "k", "M", "G"} {
		if value < 999.5 {
			return rounded(value) + prefix
		}
		value /= 1000
	}
	return rounded(value) + "T"
}

// rounded keeps one decimal below 100.
func rounded(value float64) string {
	if value >= 100 {
		return strconv.FormatFloat(value, 'f', 0, 64)
	}
	return strings.TrimSuffix(strconv.FormatFloat(value, 'f', 1, 64), ".0")
}
