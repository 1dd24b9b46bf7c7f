package builtin

import (
	"context"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func canceledContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx, cancel
}

func TestServesTranslatedIPv6Address(t *testing.T) {
	targetPort := freePort(t, "::1")
	listen(t, "m1", addrPort("::1", targetPort))
	as, err := ParseTranslation("2001:db8:1::1/128=::1/128")
	if err != nil {
		t.Fatal(err)
	}
	port := freePort(t, "::1")
	p := start(t, Options{BindAs: []Translation{as}})
	p.apply(service{name: "web", address: addrPort("2001:db8:1::1", port), port: targetPort, targets: []lb.Target{targetAt("m1", "::1")}})
	mustConnect(t, addrPort("::1", port))
}
