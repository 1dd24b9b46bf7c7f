//go:build e2e

package app

import (
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
	"github.com/prometheus/client_golang/prometheus"
)

func TestNftablesAcceptsProxyProtocol(t *testing.T) {
	network := netns.New()
	defer network.Close()
	host := network.Namespace("proxy")
	if err := network.Err(); err != nil {
		t.Fatal(err)
	}

	registry := prometheus.NewRegistry()
	var dp dataplane.Dataplane
	err := host.Do(func() (err error) {
		dp, err = newDataplane("nftables", DataplaneOptions{Registerer: registry})
		return err
	})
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
