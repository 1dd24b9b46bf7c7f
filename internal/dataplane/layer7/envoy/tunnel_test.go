package envoy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestTunnelLimitsAgeOfConnectionsButNotOfStreams(t *testing.T) {
	options := protocolOptions(&layer7.Backend{Tunneled: true}).GetCommonHttpProtocolOptions()
	if options.GetMaxConnectionDuration().AsDuration() != 30*time.Second || options.GetMaxStreamDuration() != nil {
		t.Errorf("got %v", options)
	}
}

func TestTunneledRoutesReportEnvoyWithAnotherGroup(t *testing.T) {
	for group, wantProblem := range map[int]bool{UserID: false, os.Getegid(): false, 65001: true} {
		s := newSession(nil, nil, reporting{})
		s.tunnelRefusal = tunnelRefusal(group)
		s.backends = map[backendUse]*backend{
			{id: lb.BackendID{Tenant: "edge"}}: {source: &layer7.Backend{Route: "shop", Tunneled: true}},
			{id: lb.BackendID{Tenant: "near"}}: {source: &layer7.Backend{Route: "wiki"}},
		}

		problems := s.collectProblems(&layer7.Config{})
		isReported := len(problems) == 1 && problems[0].Object.Name == "shop" && strings.Contains(problems[0].Message, "group 65001")
		if wantProblem && !isReported || !wantProblem && len(problems) > 0 {
			t.Errorf("group %d: got %v, want a problem for the tunneled Route: %t", group, problems, wantProblem)
		}
	}
}

func TestListenerGroupIsThatOfItsProcess(t *testing.T) {
	path := filepath.Join(t.TempDir(), adminSocket)
	socket, err := replaceSocket(path)
	must(t, err)
	defer socket.Close()

	if got, err := listenerGroup(t.Context(), path); err != nil || got != os.Getegid() {
		t.Errorf("got %d and the error %v, want %d", got, err, os.Getegid())
	}
}
