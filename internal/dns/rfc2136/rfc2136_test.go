package rfc2136

import (
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dns"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	wire "github.com/miekg/dns"
)

const (
	testName   = "shop.example.com"
	testSecret = "c2VjcmV0"

	address     = "shop.example.com. 60 IN A 192.0.2.1"
	mail        = "shop.example.com. 60 IN MX 10 mail.example.com."
	ourMark     = `_fairlead.shop.example.com. 60 IN TXT "fairlead-owner=hub-1"`
	anotherMark = `_fairlead.shop.example.com. 60 IN TXT "fairlead-owner=hub-2"`
)

// fakeServer is the primary server of example.com. It requires TSIG, and implements the prerequisites
// and updates of RFC 2136 that a Publisher uses.
type fakeServer struct {
	// updateRcode, if set, is the answer to every update, which is then not applied.
	updateRcode *int

	mu      sync.Mutex
	records []wire.RR
}

// start serves the given records on a loopback address, and returns a Publisher for them.
func (s *fakeServer) start(t *testing.T, records ...string) *Publisher {
	t.Helper()
	for _, text := range records {
		rr, err := wire.NewRR(text)
		if err != nil {
			t.Fatal(err)
		}
		s.records = append(s.records, rr)
	}

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	started := make(chan struct{})
	server := &wire.Server{
		Listener:          listener,
		Handler:           s,
		TsigSecret:        map[string]string{"fairlead.": testSecret},
		MsgAcceptFunc:     func(wire.Header) wire.MsgAcceptAction { return wire.MsgAccept },
		NotifyStartedFunc: func() { close(started) },
	}
	go func() { _ = server.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { _ = server.Shutdown() })

	return &Publisher{Zone: "example.com", Server: listener.Addr().String(), Name: "fairlead", Secret: testSecret}
}

func (s *fakeServer) ServeDNS(w wire.ResponseWriter, request *wire.Msg) {
	s.mu.Lock()
	defer s.mu.Unlock()

	reply := new(wire.Msg).SetReply(request)
	reply.SetTsig("fairlead.", wire.HmacSHA256, fudge, time.Now().Unix())
	question := request.Question[0]
	switch {
	case request.IsTsig() == nil || w.TsigStatus() != nil:
		reply.Rcode = wire.RcodeNotAuth
		reply.IsTsig().Error = wire.RcodeBadSig
	case !wire.IsSubDomain("example.com.", question.Name):
		reply.Rcode = wire.RcodeRefused
	case request.Opcode == wire.OpcodeUpdate:
		reply.Rcode = s.update(request)
	default:
		reply.Authoritative = true
		reply.Answer = s.lookup(question.Name, question.Qtype)
	}
	_ = w.WriteMsg(reply)
}

func (s *fakeServer) lookup(name string, kind uint16) []wire.RR {
	var found []wire.RR
	for _, rr := range s.records {
		if rr.Header().Name == name && rr.Header().Rrtype == kind {
			found = append(found, rr)
		}
	}
	return found
}

// update returns the response code. An update has its prerequisites in Answer and its changes in Ns.
func (s *fakeServer) update(request *wire.Msg) int {
	if s.updateRcode != nil {
		return *s.updateRcode
	}

	for _, prerequisite := range request.Answer {
		h := prerequisite.Header()
		existing := s.lookup(h.Name, h.Rrtype)
		if h.Class == wire.ClassNONE && len(existing) > 0 {
			return wire.RcodeYXRrset
		}
		if h.Class == wire.ClassINET && (len(existing) != 1 || !wire.IsDuplicate(existing[0], prerequisite)) {
			return wire.RcodeNXRrset
		}
	}

	for _, change := range request.Ns {
		h := change.Header()
		if h.Class == wire.ClassANY {
			s.records = slices.DeleteFunc(s.records, func(rr wire.RR) bool {
				return rr.Header().Name == h.Name && rr.Header().Rrtype == h.Rrtype
			})
		} else {
			s.records = append(s.records, change)
		}
	}
	return wire.RcodeSuccess
}

// expect fails the test unless the server has exactly these records.
func (s *fakeServer) expect(t *testing.T, want ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()

	var got []string
	for _, rr := range s.records {
		got = append(got, strings.ReplaceAll(rr.String(), "\t", " "))
	}
	anyOrder := cmpopts.SortSlices(func(a, b string) bool { return a < b })
	if diff := cmp.Diff(want, got, anyOrder); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
}

func ours(targets ...string) dns.Record {
	return dns.Record{Name: testName, Targets: targets, TTL: 60, Owner: "hub-1"}
}

func TestPublishUpdatesOnlyOwnedAndUnusedNames(t *testing.T) {
	for name, c := range map[string]struct {
		existing []string
		desired  dns.Record
		want     []string
		wantErr  error
	}{
		"a new name": {
			existing: []string{mail},
			desired:  ours("192.0.2.1", "2001:db8::1"),
			want:     []string{mail, address, "shop.example.com. 60 IN AAAA 2001:db8::1", ourMark},
		},
		"a hostname replaces an address": {
			existing: []string{address, ourMark},
			desired:  ours("lb.example.net"),
			want:     []string{"shop.example.com. 60 IN CNAME lb.example.net.", ourMark},
		},
		"a removal": {
			existing: []string{address, ourMark, mail},
			desired:  ours(),
			want:     []string{mail},
		},
		"an address without an owner": {
			existing: []string{address},
			desired:  ours("2001:db8::1"),
			want:     []string{address},
			wantErr:  dns.ErrNotOwned,
		},
		"another owner": {
			existing: []string{address, anotherMark},
			desired:  ours("192.0.2.2"),
			want:     []string{address, anotherMark},
			wantErr:  dns.ErrNotOwned,
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := &fakeServer{}
			p := server.start(t, c.existing...)

			if err := dns.Publish(t.Context(), dns.DryRun(p), c.desired); !errors.Is(err, c.wantErr) {
				t.Errorf("got error %v in a dry run, want %v", err, c.wantErr)
			}
			server.expect(t, c.existing...)

			if err := dns.Publish(t.Context(), p, c.desired); !errors.Is(err, c.wantErr) {
				t.Errorf("got error %v, want %v", err, c.wantErr)
			}
			server.expect(t, c.want...)
		})
	}
}

func TestSetFailsIfOwnerChangedSinceGet(t *testing.T) {
	for name, current := range map[string]dns.Record{
		"the name was unused": {Name: testName},
		"the name was ours":   ours("192.0.2.1"),
	} {
		t.Run(name, func(t *testing.T) {
			server := &fakeServer{}
			p := server.start(t, anotherMark)

			if err := p.Set(t.Context(), current, ours("192.0.2.2")); !errors.Is(err, dns.ErrNotOwned) {
				t.Errorf("got error %v, want ErrNotOwned", err)
			}
			server.expect(t, anotherMark)
		})
	}
}

func TestErrorsNameTheirCause(t *testing.T) {
	for want, c := range map[string]struct {
		updateRcode *int
		secret      string
		name        string
	}{
		"refused the update; allow fairlead to update": {updateRcode: new(wire.RcodeRefused)},
		"answered the update with SERVFAIL":            {updateRcode: new(wire.RcodeServerFailure)},
		"did not apply the update":                     {updateRcode: new(wire.RcodeSuccess)},
		"did not accept the signature of fairlead":     {secret: "d3Jvbmc="},
		"is not in base64":                             {secret: "not base64"},
		"is not authoritative":                         {name: "shop.example.net"},
	} {
		t.Run(want, func(t *testing.T) {
			server := &fakeServer{updateRcode: c.updateRcode}
			p := server.start(t)
			if c.secret != "" {
				p.Secret = c.secret
			}
			desired := ours("192.0.2.1")
			if c.name != "" {
				desired.Name = c.name
			}

			if err := dns.Publish(t.Context(), p, desired); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got error %v, want %q", err, want)
			}
			server.expect(t)
		})
	}
}
