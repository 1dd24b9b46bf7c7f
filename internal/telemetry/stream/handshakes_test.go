package stream

import (
	"fmt"
	"testing"
)

func TestSilentClientsCannotKeepOthersOut(t *testing.T) {
	var h handshakes
	canceled := 0
	begin := func(client string) bool {
		_, admitted := h.begin("api-server", client, func() { canceled++ })
		return admitted
	}
	for i := range maxHandshakesPerPeer {
		begin(fmt.Sprint("hostile-", i/maxHandshakesPerClient))
	}

	if !begin("agent") || canceled != 1 {
		t.Errorf("an agent was refused, or canceled %d handshakes instead of 1", canceled)
	}
	if begin("hostile-0") || begin("hostile-1") {
		t.Error("a hostile client got another handshake")
	}
}

func TestReconnectingFleetCancelsNoHandshake(t *testing.T) {
	var h handshakes
	var ends []func()
	for i := range 2 * maxHandshakesPerPeer {
		end, admitted := h.begin("api-server", fmt.Sprint("agent-", i), func() { t.Error("a handshake was canceled") })
		if admitted {
			ends = append(ends, end)
		}
	}
	for _, end := range ends {
		end()
	}

	if len(ends) != maxHandshakesPerPeer || len(h.byPeer) != 0 {
		t.Errorf("admitted %d handshakes and kept %d peers, want %d and 0", len(ends), len(h.byPeer), maxHandshakesPerPeer)
	}
}
