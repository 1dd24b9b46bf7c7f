package app

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/lb"
	"github.com/prometheus/client_golang/prometheus"
)

func TestNftablesRejectsSocketOptions(t *testing.T) {
	for flag, o := range map[string]DataplaneOptions{
		"--bind-as":          {BindAs: []string{"192.0.2.0/24=127.0.0.0/24"}},
		"--connect-attempts": {ConnectAttempts: 3},
	} {
		_, err := newDataplane("nftables", o)
		if err == nil || !strings.Contains(err.Error(), flag) || !strings.Contains(err.Error(), "--dataplane builtin") {
			t.Errorf("%s: got %v, want an error that names the flag and the fix", flag, err)
		}
	}
}

func TestNftablesAcceptsProxyProtocol(t *testing.T) {
	registry := prometheus.NewRegistry()
	dp, err := newDataplane("nftables", DataplaneOptions{Registerer: registry})
	if err != nil {
		t.Fatal(err)
	}
	defer dp.Close(t.Context())

	port := &lb.Frontend{ID: lb.FrontendID{Protocol: lb.TCP, Port: 80}, ProxyProtocol: 2}
	if problems := dp.Check(&lb.Snapshot{Frontends: []*lb.Frontend{port}}); len(problems) > 0 {
		t.Errorf("got %v, want no problems", problems)
	}
	if families, err := registry.Gather(); err != nil || len(families) == 0 {
		t.Errorf("got %d metrics and the error %v, want those of both data planes", len(families), err)
	}
}
