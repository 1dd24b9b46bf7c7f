//go:build long

package main

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
)

func TestTourNftables(t *testing.T) { runTour(t, Options{Dataplane: "nftables"}) }

// TestTourOnKine stores the hub and the tenants in SQLite, as k3s does.
func TestTourOnKine(t *testing.T) {
	dir := t.TempDir()
	runTour(t, Options{KubeBinary: "../../bin/kine/kube", Dir: dir})

	databases, err := filepath.Glob(filepath.Join(dir, "*", "etcd", "state.db"))
	if err != nil || len(databases) < 3 {
		t.Errorf("got the SQLite databases %q and error %v, want those of the hub and two tenants", databases, err)
	}
}

func runTour(t *testing.T, o Options) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	o.Binary, o.Out = kubetest.Build(t, "cmd/fairlead"), t.Output()
	if err := Tour(ctx, o); err != nil {
		t.Fatal(err)
	}
}
