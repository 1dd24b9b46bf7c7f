package builtin

import (
	"context"
	"testing"

	"fairlead.dev/fairlead/internal/lb"
)

func contextDone() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx, cancel
}

func TestIPv6IsServedWhereItArrives(t *testing.T) {
	member := freePort(t, "::1")
	listen(t, "m1", at("::1", member))
	as, err := ParseTranslation("2001:db8:1::1/128=::1/128")
	if err != nil {
		t.Fatal(err)
	}
	port := freePort(t, "::1")
	p := start(t, Options{BindAs: []Translation{as}})
	p.apply(service{name: "web", at: at("2001:db8:1::1", port), port: member, members: []lb.Member{memberAt("m1", "::1")}})
	mustConnect(t, at("::1", port))
}
