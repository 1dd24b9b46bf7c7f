package builtin

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

func TestServesTranslatedAddresses(t *testing.T) {
	web, _, _ := tcpService(t)
	translation, err := ParseTranslation("127.80.0.0/24=127.81.0.0/24")
	if err != nil {
		t.Fatal(err)
	}
	p := start(t, Options{BindAs: []Translation{translation}})
	public, here := web, web
	public.address = addrPort("127.80.0.7", web.address.Port())
	here.name, here.address = "here", web.address
	p.apply(public, here)
	mustConnect(t, addrPort("127.81.0.7", web.address.Port()))
	mustConnect(t, web.address)
	if _, err := connect(public.address); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("untranslated address: got %v, want connection refused", err)
	}
}

func TestTranslationKeepsTheHostPart(t *testing.T) {
	for _, test := range []struct{ translation, from, to string }{
		{"203.0.113.0/24=10.0.0.0/24", "203.0.113.77", "10.0.0.77"},
		{"203.0.113.64/26=10.0.0.128/26", "203.0.113.77", "10.0.0.141"},
		{"203.0.113.9/32=10.0.0.1/32", "203.0.113.9", "10.0.0.1"},
		{"0.0.0.0/0=0.0.0.0/0", "1.2.3.4", "1.2.3.4"},
		{"203.0.112.0/23=10.2.0.0/23", "203.0.113.1", "10.2.1.1"},
		{"2001:db8::/64=fd00:1::/64", "2001:db8::7:8", "fd00:1::7:8"},
		{"2001:db8::/64=fd00:1::/64", "203.0.113.1", "203.0.113.1"},
	} {
		tr, err := ParseTranslation(test.translation)
		if err != nil {
			t.Fatal(err)
		}
		o := Options{BindAs: []Translation{tr}}
		if got := BindAddress(o.BindAs, netip.MustParseAddr(test.from)); got.String() != test.to {
			t.Errorf("%s: bindAddress(%s) = %s, want %s", test.translation, test.from, got, test.to)
		}
	}
	for _, wrong := range []string{"", "1.2.3.0/24", "1.2.3.0/24=1.2.3.4", "1.2.3.0/24=10.0.0.0/16", "fd00::/64=10.0.0.0/8", "::ffff:1.2.3.0/120=::ffff:1.2.4.0/120"} {
		if tr, err := ParseTranslation(wrong); err == nil {
			t.Errorf("ParseTranslation(%q) = %v, want an error", wrong, tr)
		}
	}
}

func TestFailedBindIsReportedAndRetried(t *testing.T) {
	web, _, _ := tcpService(t)
	taken, err := net.Listen("tcp4", "127.0.0.9:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	inUse, foreign := web, web
	inUse.name, inUse.address, inUse.tenant = "in-use", taken.Addr().(*net.TCPAddr).AddrPort(), "other"
	foreign.name, foreign.address = "foreign", addrPort("192.0.2.1", web.address.Port())

	p := start(t, Options{})
	want := "PortInUse in-use, AddressNotLocal foreign"
	if got := reasons(p.apply(web, foreign, inUse)); got != want {
		t.Fatalf("got rejections %s, want %s", got, want)
	}
	c := mustConnect(t, web.address) // Other frontends are unaffected.
	if got := reasons(p.apply(web, foreign, inUse)); got != want {
		t.Errorf("second Apply: got rejections %s, want %s", got, want)
	}
	taken.Close()
	out := p.apply(web, foreign, inUse)
	if got := reasons(out); got != "AddressNotLocal foreign" {
		t.Errorf("after freeing the port: got rejections %s, want only AddressNotLocal", got)
	}
	if out.Result != dataplane.Hot {
		t.Errorf("got result %s, want Hot", out.Result)
	}
	mustConnect(t, inUse.address)
	if out := p.apply(web, inUse); len(out.Rejected) != 0 {
		t.Errorf("got rejections %v after removing the frontend, want none", out.Rejected)
	}
	if err := c.checkEcho(); err != nil {
		t.Error(err)
	}
}

func reasons(o dataplane.Outcome) string {
	var out []string
	for _, p := range o.Rejected {
		out = append(out, p.Reason+" "+p.Object.Name)
	}
	return strings.Join(out, ", ")
}

func TestBindErrorsHaveReasons(t *testing.T) {
	id := lb.FrontendID{Tenant: "prod", LoadBalancer: "web", Address: netip.MustParseAddr("192.0.2.7"), Protocol: lb.TCP, Port: 80}
	o := &Options{}
	for _, test := range []struct {
		errno           syscall.Errno
		reason, message string
	}{
		{syscall.EACCES, "PortNotPermitted", "the proxy is not permitted to bind 192.0.2.7:80; use a port above 1023, or grant the proxy CAP_NET_BIND_SERVICE"},
		{syscall.EPERM, "PortNotPermitted", "the proxy is not permitted to bind 192.0.2.7:80; use a port above 1023, or grant the proxy CAP_NET_BIND_SERVICE"},
		{syscall.EADDRINUSE, "PortInUse", "another process on the proxy host is listening on 192.0.2.7:80; stop it, or use another port"},
		{syscall.EADDRNOTAVAIL, "AddressNotLocal", "address 192.0.2.7 is not configured on the proxy host; add it to a network interface"},
		{syscall.EMFILE, "Pending", "the proxy ran out of file descriptors or memory for this tenant while opening 192.0.2.7:80 and will retry; raise its open file limit"},
	} {
		err := &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", test.errno)}
		got := o.bindProblem(id, err)
		want := problem(id, got.Field, test.reason, test.message)
		if got != want {
			t.Errorf("%v:\ngot  %+v\nwant %+v", test.errno, got, want)
		}
	}
}

func TestAcceptSurvivesFileDescriptorExhaustion(t *testing.T) {
	web, _, _ := tcpService(t)
	p := start(t, Options{})
	p.apply(web)
	held := connectWithoutFiles(t, net.TCPAddrFromAddrPort(web.address))
	poll.True(t, testTimeout, "an accept fails", func() bool { return counter(t, p.metrics.acceptErrors) > 0 })
	held.release()
	mustConnect(t, web.address)
	if n := counter(t, p.metrics.acceptErrors); n > 50 {
		t.Errorf("got %v failed accepts, want at most 50; the accept loop is not backing off", n)
	}
}

func TestCheckReportsUnsupportedFields(t *testing.T) {
	v4, v6 := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("2001:db8::7")
	front := func(port uint16, a netip.Addr, proto lb.Protocol, change func(*lb.Frontend)) *lb.Frontend {
		f := &lb.Frontend{ID: lb.FrontendID{Tenant: "prod", LoadBalancer: "web", Address: a, Protocol: proto, Port: port}, Pool: "web"}
		if change != nil {
			change(f)
		}
		return f
	}
	s := &lb.Snapshot{
		Pools: map[lb.PoolID]*lb.Pool{"web": {ID: "web"}, "keep": {ID: "keep", PreserveSourceIP: true}, "odd": {ID: "odd", Check: lb.Check{Kind: "GRPC", Port: 1}}},
		Frontends: []*lb.Frontend{
			front(1, v4, lb.TCP, nil),
			front(2, v4, lb.UDP, nil),
			front(3, v4, lb.SCTP, nil),
			front(4, v6, lb.TCP, nil),
			front(5, v4, lb.TCP, func(f *lb.Frontend) { f.Sources = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")} }),
			front(6, v4, lb.TCP, func(f *lb.Frontend) { f.ProxyProtocol = 2 }),
			front(7, v4, lb.TCP, func(f *lb.Frontend) { f.Pool = "odd" }),
			front(9, v6, lb.UDP, func(f *lb.Frontend) { f.ProxyProtocol = 2 }),
			front(10, v4, lb.UDP, func(f *lb.Frontend) { f.Pool = "keep" }),
			front(11, v4, lb.TCP, func(f *lb.Frontend) { f.Forwarding = lb.ForwardProbeDirect }),
			front(12, v4, lb.UDP, func(f *lb.Frontend) { f.Forwarding = lb.ForwardDirect }),
			front(8, v4, lb.TCP, func(f *lb.Frontend) { f.IdleTimeout = 1 }),
		},
	}
	var got []string
	for _, p := range New(Options{}).Check(s) {
		got = append(got, fmt.Sprintf("%d %s %s %s", p.Object.Port, p.Effect, p.Reason, p.Field))
	}
	want := []string{
		"3 Rejected NotSupported spec.ports.protocol", "7 Rejected NotSupported spec.healthCheck.type",
		"9 Rejected NotSupported spec.proxyProtocol", "10 Degraded NotSupported spec.proxy.sourceIP",
		"11 Degraded DirectForwardingUnavailable spec.forwarding", "12 Degraded DirectForwardingUnavailable spec.forwarding",
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
