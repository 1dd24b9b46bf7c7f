package announce

import (
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestArrivalsStopAfterQuietPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a arrivals
		expect := func(want v1alpha1.IncomingTraffic) {
			t.Helper()
			if got := a.traffic(); got != want {
				t.Errorf("got traffic %q, want %q", got, want)
			}
		}

		a.record(0)
		expect("")

		time.Sleep(neighborDelay + time.Second)
		a.record(1)
		expect(v1alpha1.TrafficArriving)

		time.Sleep(quietPeriod)
		a.record(1)
		expect(v1alpha1.TrafficStopped)

		a.reset()
		expect("")
	})
}
