package envoy

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestCompressorsTakeOnlyMeasuredMemory(t *testing.T) {
	for name, c := range map[string]struct {
		keptBytes int64
		err       error
		want      int64
	}{
		"freed at once":  {want: 100},
		"never freed":    {keptBytes: 10, want: 40},
		"no measurement": {err: errors.New("timeout"), want: 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			var granted int64
			a := &heapAllowance{memoryLimit: 800}
			for range 100 {
				heap := granted * c.keptBytes
				a.measure = func(context.Context) (int64, error) { return heap, c.err }
				if a.take(t.Context(), 10) {
					granted++
				}
				<-time.After(2 * heapPause)
				synctest.Wait()
			}
			expectEqual(t, name, granted, c.want)
		})
	}
}
