//go:build long

package demo

import (
	"context"
	"testing"
	"time"

	"fairlead.dev/fairlead/cmd/fairlead-demo/demo"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

func TestTourNftables(t *testing.T) { runTour(t, "nftables") }

func runTour(t *testing.T, dataplane string) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if err := demo.Tour(ctx, demo.Options{Binary: kubetest.Build(t, "cmd/fairlead"), Dataplane: dataplane, Out: t.Output()}); err != nil {
		t.Fatal(err)
	}
}
