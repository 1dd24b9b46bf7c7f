package host

import (
	"errors"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/sdk/provider"
)

const (
	testID      = "0123456789abcdef"
	testBackend = "fairlead-" + testID + "-80"
)

func testBalancer(targets ...target) *balancer {
	return &balancer{
		ID:           testID,
		EndpointPort: 80,
		Targets:      targets,
		Settings: settings{
			Address: netip.MustParseAddr("192.0.2.1"),
			Ports:   []port{{Listen: 80, Target: 8080}},
			Check:   checkOf(nil),
		},
	}
}

func server(name, status string, weight int, connections int64) row {
	return row{section: testBackend, server: name, status: status, weight: weight, connections: connections}
}

func TestRenderedFileRestoresBalancerAndContainsHostileInput(t *testing.T) {
	b := testBalancer(target{Address: "2001:db8::1", Weight: 3})
	b.Name = "shop/web\nglobal"
	b.Settings.SourceRanges = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	b.Settings.ProxyProtocol = "V2"
	b.Settings.Check = checkOf(&clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTPS, Path: "/'$HOME\nglobal", AdditionalStatusCodes: []int32{401}})

	file, err := b.render()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"  bind 192.0.2.1:80\n  acl allowed src 10.0.0.0/8\n  tcp-request connection reject if !allowed\n",
		" uri '/%27$HOME%0Aglobal' ",
		" status 200-399,401\n",
		"  server 2001:db8::1 [2001:db8::1]:8080 weight 3 send-proxy-v2 check inter 2000ms rise 2 fall 2 check-ssl verify none\n",
	} {
		if !strings.Contains(string(file), want) {
			t.Errorf("the file lacks %q:\n%s", want, file)
		}
	}
	if strings.Contains(string(file), "\nglobal") {
		t.Errorf("input started a section:\n%s", file)
	}

	got, err := parseConfig(file)
	if err != nil || !reflect.DeepEqual(got, b) {
		t.Errorf("parseConfig() = %+v, %v, want %+v", got, err, b)
	}
}

func TestInvalidInputIsRejected(t *testing.T) {
	for _, address := range []string{"example.com", "fe80::1%x; shutdown frontend other", "10.0.0.1\nglobal"} {
		if _, err := targetsOf([]provider.Target{{Address: address}}); !provider.IsTerminal(err) {
			t.Errorf("target %q: got %v, want a terminal error", address, err)
		}
	}

	desired := provider.Desired{Ports: []clusterv1.Port{{Port: 80}}, SourceRanges: []string{"10.0.0.0/8 -f /etc/shadow"}}
	if _, err := settingsOf(desired); !provider.IsTerminal(err) {
		t.Errorf("source range: got %v, want a terminal error", err)
	}

	err := New(Options{Dir: t.TempDir()}).Delete(t.Context(), provider.Ref{ID: "/../../haproxy"})
	if !errors.Is(err, provider.ErrNotFound) {
		t.Errorf("Delete() with a path as ID = %v, want ErrNotFound", err)
	}
}

func TestDeleteIsNotConfirmedWhileHAProxyIsUnreachable(t *testing.T) {
	h := New(Options{Dir: t.TempDir(), MasterSocket: "/nonexistent"})
	if err := h.Delete(t.Context(), provider.Ref{ID: testID}); err == nil || errors.Is(err, provider.ErrNotFound) {
		t.Errorf("Delete() = %v, want a failure", err)
	}
}

func TestChooseAddress(t *testing.T) {
	h := New(Options{Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}})
	for _, test := range []struct{ allocated, endpoint, want string }{
		{"192.0.2.1", "", "192.0.2.1"},
		{"192.0.2.1", "api.example.com", "192.0.2.1"},
		{"", "192.0.2.2", "192.0.2.2"},
		{"192.0.2.1", "192.0.2.2", "the allocated address is 192.0.2.1"},
		{"", "0.0.0.0", "--addresses"},
		{"", "api.example.com", "add addressPools"},
	} {
		desired := provider.Desired{Address: test.allocated, Endpoint: clusterv1.Endpoint{Host: test.endpoint}}
		address, err := h.chooseAddress(desired, nil, nil)
		got := address.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%+v: got %s", test, got)
		}
	}
}

func TestPortOfAnotherListenerIsRejected(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	at := netip.MustParseAddrPort(listener.Addr().String())
	next := settings{Address: at.Addr(), Ports: []port{{Listen: at.Port()}}}
	if err := checkPorts(next, nil); !provider.IsTerminal(err) {
		t.Errorf("for a new port: got %v, want a terminal error", err)
	}
	if err := checkPorts(next, &balancer{Settings: next}); err != nil {
		t.Errorf("for the load balancer's own port: %v", err)
	}
}

func TestNewServerGetsNoWeightBeforeItIsMarkedDown(t *testing.T) {
	b := testBalancer(target{Address: "10.0.0.1", Weight: 1}, target{Address: "10.0.0.2", Weight: 5})
	path := testBackend + "/10.0.0.2"
	want := []string{
		"add server " + path + " 10.0.0.2:8080 weight 0 check inter 1000ms rise 1 fall 2",
		"enable health " + path,
		"set server " + path + " state ready",
		"set server " + path + " health down",
		"set server " + path + " weight 5",
	}
	if got := b.serverCommands([]row{server("10.0.0.1", "UP", 1, 0)}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReloadKeepsCheckedServersDown(t *testing.T) {
	before := []row{server("a", "DOWN", 1, 0), server("b", "UP", 1, 0), server("c", "DOWN", 1, 0)}
	after := []row{server("a", "UP 1/2", 1, 0), server("b", "UP", 1, 0), server("c", "no check", 1, 0)}
	want := []string{"set server " + testBackend + "/a health down"}
	if got := restoreHealth(before, after); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStateReportsWhatHAProxyRuns(t *testing.T) {
	b := testBalancer(
		target{Address: "10.0.0.1", Draining: true},
		target{Address: "10.0.0.2", Draining: true},
		target{Address: "10.0.0.3", Weight: 1},
		target{Address: "10.0.0.4", Weight: 1},
	)
	current := []row{
		{section: b.frontend(b.Settings.Ports[0]), server: "FRONTEND"},
		server("10.0.0.1", "UP", 0, 1),
		server("10.0.0.2", "UP", 1, 0),
		server("10.0.0.3", "DOWN", 1, 0),
		{section: testBackend, server: "by-hand", address: "10.0.0.5:80", status: "no check"},
	}
	want := []provider.TargetState{
		{Address: "10.0.0.1", Health: provider.TargetDraining, Connections: new(int64(3))},
		{Address: "10.0.0.2", Health: provider.TargetActive, Partial: true},
		{Address: "10.0.0.3", Health: provider.TargetUnhealthy},
		{Address: "10.0.0.4", Health: provider.TargetAdding, Partial: true},
		{Address: "10.0.0.5", Health: provider.TargetActive, Partial: true},
	}
	got := b.state(current, []row{server("10.0.0.1", "UP", 1, 2)})
	if !reflect.DeepEqual(got.Targets, want) || len(got.Drift) > 0 {
		t.Errorf("got %+v, want the targets %+v and no drift", got, want)
	}

	b.Settings.ClientAffinity = true
	if got := b.state(current, nil); len(got.Drift) == 0 {
		t.Error("settings that HAProxy has not loaded are not reported")
	}
}

func TestAnswersOfMasterAreParsed(t *testing.T) {
	workers, err := parseProcesses("#<PID> <type> <reloads>\n7 master 2 [failed: 0] 0d\n# workers\n9 worker 0 0d\n# old workers\n8 worker 1 0d\n# programs")
	if want := (processes{reloads: 2, current: "9", old: []string{"8"}}); err != nil || !reflect.DeepEqual(workers, want) {
		t.Errorf("parseProcesses() = %+v, %v, want %+v", workers, err, want)
	}

	rows, err := parseRows("# pxname,svname,scur,status,check_status,addr,uweight,\nother,\"\nown,a,2,UP,* L4OK,[::1]:80,3,\nown,BACKEND,2,UP,,,3,", "own")
	want := []row{{section: "own", server: "a", address: "[::1]:80", status: "UP", checkStatus: "L4OK", weight: 3, connections: 2}}
	if err != nil || !slices.Equal(rows, want) {
		t.Errorf("parseRows() = %+v, %v, want %+v", rows, err, want)
	}

	sessions := sessionsOf("0x1: fe=f be=own srv=a ts=00\n0x2: fe=f be=other srv=a ts=00\n0x3: fe=f be=own srv=ab ts=00", want, nil)
	if !slices.Equal(sessions, []string{"0x1"}) {
		t.Errorf("sessionsOf() = %q, want only 0x1", sessions)
	}
}

func TestOnlyAReplicaIsCreatedWithAGivenID(t *testing.T) {
	h := New(Options{Dir: t.TempDir(), MasterSocket: "/nonexistent"})
	for _, test := range []struct {
		id                 string
		replicate, creates bool
	}{
		{id: testID},
		{id: testID, replicate: true, creates: true},
		{id: "/../../haproxy", replicate: true},
	} {
		_, err := h.Ensure(t.Context(), provider.Desired{Ref: provider.Ref{ID: test.id}, Replicate: test.replicate})
		if errors.Is(err, provider.ErrNotFound) == test.creates {
			t.Errorf("%+v: Ensure() = %v", test, err)
		}
	}
}
