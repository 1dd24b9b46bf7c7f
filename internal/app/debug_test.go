package app

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

// During a proxy upgrade, the old process holds the pprof address until it exits.
func TestProfilesAreServedOnceTheAddressIsFree(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ServeDebug(taken.Addr().String(), slog.New(slog.DiscardHandler))
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, time.Minute, "profiles", func(context.Context) error {
		res, err := http.Get("http://" + taken.Addr().String() + "/debug/pprof/")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("got status %s, want 200", res.Status)
		}
		return nil
	})
}
