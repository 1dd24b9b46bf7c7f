package connectorpod

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/connector"
	"fairlead.dev/fairlead/internal/tunnel/connectorstate"
)

type fakeConnector struct {
	Connector
	key     tunnel.Key
	proxies []connector.ProxyStatus
}

func (f *fakeConnector) Status() []connector.ProxyStatus { return f.proxies }

func (f *fakeConnector) Configure(config tunnel.ConnectorConfig) error {
	f.key = config.PrivateKey
	return nil
}

func secretWith(t *testing.T, keys connectorstate.Keys) map[string][]byte {
	t.Helper()
	keys.Next = tunnel.Key{9}
	state := connectorstate.State{Keys: [tunneladdr.Lanes]connectorstate.Keys{keys, keys}, Block: netip.MustParsePrefix("240.1.0.0/16")}
	data, err := state.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func configuredPod(t *testing.T, c Connector) *Pod {
	t.Helper()
	pod := &Pod{Connector: c}
	if pod.NotReady() == "" {
		t.Error("the Pod is ready without its Secret")
	}
	if err := pod.configure(secretWith(t, connectorstate.Keys{Current: tunnel.Key{1}, Accepted: true})); err != nil {
		t.Fatal(err)
	}
	return pod
}

func TestPodKeepsKeyUntilHubAcceptsAnother(t *testing.T) {
	c := &fakeConnector{}
	pod := configuredPod(t, c)
	for name, data := range map[string]map[string][]byte{
		"lost":     nil,
		"replaced": secretWith(t, connectorstate.Keys{Current: tunnel.Key{2}}),
	} {
		if err := pod.configure(data); err == nil || c.key[0] != 1 || pod.NotReady() != "" {
			t.Errorf("%s Secret: got error %v, want an error and a ready Pod with its old key", name, err)
		}
	}
}

func TestDeadProxyOnlyDelaysReadiness(t *testing.T) {
	up, down := connector.ProxyStatus{Connected: true}, connector.ProxyStatus{}
	for name, c := range map[string]struct {
		proxies       []connector.ProxyStatus
		atOnce, later bool
	}{
		"no proxies":     {atOnce: true, later: true},
		"all connected":  {proxies: []connector.ProxyStatus{up, up}, atOnce: true, later: true},
		"one dead":       {proxies: []connector.ProxyStatus{up, down}, later: true},
		"none connected": {proxies: []connector.ProxyStatus{down, down}},
	} {
		synctest.Test(t, func(t *testing.T) {
			pod := configuredPod(t, &fakeConnector{proxies: c.proxies})
			atOnce := pod.NotReady() == ""
			time.Sleep(connectTimeout)
			if later := pod.NotReady() == ""; atOnce != c.atOnce || later != c.later {
				t.Errorf("%s: got readiness %t and then %t, want %t and %t", name, atOnce, later, c.atOnce, c.later)
			}
		})
	}
}
