//go:build e2e

package layer7test

import (
	"net/http"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestDrainingEnvoyAsksClientsToReconnect(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 232)
	host := e.host("a.test", e.all("a"))
	e.apply(host)
	ping := e.webSocket("http://a.test/")
	asksToClose := func() bool { return e.expect("a", "http://a.test/").Close }
	e.equal("Connection: close before the drain", asksToClose(), false)

	e.Server.(*envoy.Server).SetDraining(true)
	e.eventually("responses to close their connections", asksToClose)
	overTLS := send(e.client(false), e.request(http.MethodGet, "https://a.test/", nil))
	check(t, overTLS.err)
	e.equal("Connection: close with TLS", overTLS.Close, true)
	ping()

	e.restart()
	e.apply(host)
	e.eventually("the next process to end the drain", func() bool { return !asksToClose() })
	ping()
}

func TestEnvoyAsksClientsOfMovedHostToReconnect(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 233)
	e.plain.Shared = true
	staying := e.host("staying.test", e.rule(lb.PathPrefix, "/app", "staying"))
	e.apply(staying, e.host("moving.test", e.all("moving")))
	client := e.client(false)
	get := func(url string) result { return send(client, e.request(http.MethodGet, url, nil)) }
	e.equal("the response before the move", get("http://moving.test/").String(), "moving")

	e.apply(staying)
	moved := get("http://moving.test/")
	e.equal("the response after the move", moved.String(), "404")
	e.equal("Connection: close for the moved host", moved.Close, true)
	e.equal("Connection: close for a missing path", get("http://staying.test/missing").Close, false)
}
