package builtin

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

func TestIdleListenerWakesForEachClient(t *testing.T) {
	web, _, _ := tcpService(t)
	p := start(t, Options{})
	p.apply(web)
	ln := p.listeners[p.config.Listeners[0].Socket].ln
	isIdle := func() bool {
		p.idle.mu.Lock()
		defer p.idle.mu.Unlock()
		return p.idle.byFD[ln.fd] == ln
	}

	for range 3 {
		mustConnect(t, web.address).Close()
		if err := ln.SetReadDeadline(time.Now()); err != nil { // End acceptPeriod early.
			t.Fatal(err)
		}
		poll.True(t, testTimeout, "the listener is idle", isIdle)
	}

	p.apply()
	if isIdle() {
		t.Error("the closed listener still waits for clients")
	}
}
