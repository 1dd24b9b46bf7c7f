package builtin

import "time"

var processStart = time.Now()

// monotonicNow returns the nanoseconds since process start. It uses the monotonic clock, so wall
// clock changes do not affect idle timeouts.
func monotonicNow() int64 { return int64(time.Since(processStart)) }
