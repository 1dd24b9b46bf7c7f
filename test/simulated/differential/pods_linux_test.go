//go:build long

package differential_test

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// realPod is a test server behind the real kube-proxy. It responds in the same format as a
// simulated Pod.
type realPod struct {
	identity testkit.Response
}

// servePod runs a realPod on the given addresses and ports until the test ends.
func servePod(t testing.TB, ns *netns.Namespace, response testkit.Response, ips []netip.Addr, tcp, udp []int) {
	t.Helper()
	p := &realPod{response}
	mux := http.NewServeMux()
	mux.HandleFunc("/", p.respond)
	mux.HandleFunc("/hold", p.hold)
	for _, ip := range ips {
		for _, port := range tcp {
			l, err := ns.Listen("tcp", addrPort(ip.String(), port).String())
			if err != nil {
				t.Fatal(err)
			}
			s := &http.Server{Handler: mux}
			t.Cleanup(func() {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			})
			go func() {
				if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
					t.Error(err)
				}
			}()
		}
		for _, port := range udp {
			c, err := ns.ListenPacket("udp", addrPort(ip.String(), port).String())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			go p.serveUDP(c)
		}
	}
}

func (p *realPod) response(local net.Addr, client string) testkit.Response {
	a := p.identity
	a.Client = client
	if l, err := netip.ParseAddrPort(local.String()); err == nil {
		a.Port = int(l.Port())
	}
	return a
}

func (p *realPod) httpResponse(r *http.Request) testkit.Response {
	return p.response(r.Context().Value(http.LocalAddrContextKey).(net.Addr), r.RemoteAddr)
}

func (p *realPod) respond(w http.ResponseWriter, r *http.Request) {
	_ = json.NewEncoder(w).Encode(p.httpResponse(r)) // This fails only if the client has disconnected.
}

// hold upgrades the connection and echoes everything it receives.
func (p *realPod) hold(w http.ResponseWriter, r *http.Request) {
	a := p.httpResponse(r)
	w.Header().Set("Connection", "Upgrade")
	w.Header().Set("Upgrade", "echo")
	w.WriteHeader(http.StatusSwitchingProtocols)
	c, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer c.Close()
	if json.NewEncoder(rw).Encode(a) == nil && rw.Flush() == nil {
		_, _ = io.Copy(c, rw) // This returns when the client disconnects.
	}
}

func (p *realPod) serveUDP(c net.PacketConn) {
	in := make([]byte, 2048)
	for {
		n, from, err := c.ReadFrom(in)
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			continue // An earlier response could not be delivered.
		}
		a := p.response(c.LocalAddr(), from.String())
		a.Method, a.Path = "UDP", string(in[:n])
		if b, err := json.Marshal(a); err == nil {
			_, _ = c.WriteTo(b, from) // This fails only if the client is gone.
		}
	}
}
