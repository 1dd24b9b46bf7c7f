package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
)

// Options configures Run and Tour.
type Options struct {
	// Binary is the path of the fairlead binary.
	Binary string
	// KubeBinary is the path of the Kubernetes control plane binary built from test/framework/kube. It defaults
	// to $FAIRLEAD_KUBE or bin/kube.
	KubeBinary string
	// Dataplane names the data plane that the proxies use. It defaults to builtin. Other data planes
	// run in network namespaces and need root.
	Dataplane string
	// Dir is an empty directory for data, logs and kubeconfigs. It defaults to a temporary directory,
	// which remains only after a failure.
	Dir string
	// Out receives all output.
	Out io.Writer
	// Terminal is true if Out supports ANSI escape sequences.
	Terminal bool
	// Keys, if set, supplies key presses to Run.
	Keys io.Reader
}

// withFleet starts the clusters and proxies, calls run and cleans up. onCrash, if set, is called
// when a process exits unexpectedly.
func withFleet(ctx context.Context, o Options, out *screen, onCrash func(string), run func(*fleet.Fleet) error) error {
	start := time.Now()
	f, err := fleet.Start(ctx, fleet.Options{
		Binary: o.Binary, KubeBinary: o.KubeBinary, Dir: o.Dir, Tenants: 2, Fairness: true, Ingress: true, Traffic: true,
		Dataplane: o.Dataplane, Namespaces: o.Dataplane != "" && o.Dataplane != "builtin",
		Logf: out.printf, OnCrash: onCrash,
	})
	if err == nil {
		out.printf("Ready after %s. Logs are in %s.\n", time.Since(start).Round(time.Second), f.Dir)
		if err = run(f); err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
			defer cancel()
			err = errors.Join(err, f.Dump(ctx))
		}
	}
	if err = errors.Join(err, f.Stop()); err != nil {
		return fmt.Errorf("%w\nlogs are in %s", err, f.Dir)
	}
	return f.Remove()
}

// waitFor polls until check succeeds, for at most a minute.
func waitFor(ctx context.Context, description string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return poll.Until(ctx, 20*time.Millisecond, description, check)
}
