package controller

import (
	"testing"

	"fairlead.dev/fairlead/internal/announce"
)

func TestRemovedProxyDrainsWithoutHub(t *testing.T) {
	for _, removed := range []bool{false, true} {
		c := &Controller{o: Options{Removed: func() bool { return removed }}, coordinator: &announce.Coordinator{}}
		f := &follower{Controller: c, state: saved{Config: &announce.Config{}}}

		f.drainIfRemoved()

		if got := f.state.Config.Draining; got != removed {
			t.Errorf("got draining %t, want %t", got, removed)
		}
	}
}
