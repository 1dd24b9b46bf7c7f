package announce

import (
	"errors"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestStoppedProxyClosesEverythingAndReopensNothing(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		a.forwardsInKernel = true
		l.pool.BGP = peerWith(localRouter)
		l.start(viaLayer2(address4), viaBGP(remoteAddress))
		speaker := a.speaker

		a.stop(nil)
		a.serve(viaLayer2(otherAddress))
		l.pool.BGP = peerWith(localRouter)
		l.pool.BGP.LocalASN++
		l.settle()

		p := a.process
		if p.socket != nil || len(p.responders) > 0 || !p.stoppedWatching {
			t.Errorf("got socket %v, responders %v and stoppedWatching %t, want all closed", p.socket, p.responders, p.stoppedWatching)
		}
		if !a.speaker.stopped || a.speaker != speaker {
			t.Error("a speaker runs or was started")
		}
	})
}

func TestFailureToListLinksKeepsAddresses(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(viaLayer2(address4))

		a.faults[listLinks] = errors.New("interrupted")
		a.removeLink(subnet4)
		l.settle()
		l.expectAnswering("a", address4)

		clear(a.faults)
		l.settle()
		l.expectAnswering("", address4)
	})
}

func TestRecreatedInterfaceGetsNewResponder(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(viaLayer2(address4))

		a.links[0].index = 99
		a.notifyLinks()
		l.settle()
		l.expectOwner(address4, "a")
		if got := a.process.responders; len(got) != 1 || got[0].link.index != 99 {
			t.Errorf("got responders %v, want one on the new interface", got)
		}
	})
}

func TestSpeakerThatFailsToRestartGetsRoutesAndPeersLater(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.pool.BGP = peerWith(localRouter)
		l.start(viaBGP(remoteAddress))

		a.faults[startSpeaker] = errors.New("not permitted")
		l.pool.BGP = peerWith(localRouter)
		l.pool.BGP.LocalASN++
		l.settle()
		l.expectAdvertising("", remoteAddress)
		a.expectProblem(v1alpha1.ReasonAnnouncementFailed, "not permitted")

		clear(a.faults)
		l.settle()
		a.expectHealthy()
		if got := a.speaker; got.initialRoutes != 1 || len(got.peers) != 1 {
			t.Errorf("got %d initial routes and peers %v, want one of each", got.initialRoutes, got.peers)
		}
	})
}

func TestSocketErrorEndsWithLastSubnet(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		a.faults[openSocket] = errors.New("address in use")
		l.start(viaLayer2(address4))
		a.expectProblem(v1alpha1.ReasonAnnouncementFailed, "address in use")

		a.serve()
		a.removeLink(subnet4)
		l.settle()
		a.expectHealthy()
	})
}
