package announce

import (
	"net/netip"
	"reflect"
	"testing"
	"time"
)

// idleSocket is a socket that sends nothing.
type idleSocket struct {
	port   int
	closed bool
}

func (s *idleSocket) Port() int                                { return s.port }
func (*idleSocket) Send([]byte, netip.AddrPort, time.Duration) {}
func (s *idleSocket) Close()                                   { s.closed = true }

func TestHeartbeatSocketOpensOnDemandAndFollowsPort(t *testing.T) {
	var opened []*idleSocket
	open := func(port int, _ func([]byte)) (socket, error) {
		s := &idleSocket{port: port}
		opened = append(opened, s)
		return s, nil
	}
	h := heartbeatSocket{open: open}

	h.ensure(7000, false, nil)
	h.ensure(8000, true, nil)
	h.ensure(8000, true, nil)
	h.ensure(9000, true, nil)

	want := []*idleSocket{{port: 8000, closed: true}, {port: 9000}}
	if !reflect.DeepEqual(opened, want) {
		t.Errorf("opened %d sockets, want a closed one on port 8000 and an open one on port 9000", len(opened))
	}
}
