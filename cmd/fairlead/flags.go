package main

import (
	"context"
	"log/slog"
	"os"
	"time"

	"fairlead.dev/fairlead/internal/app"
	"github.com/spf13/cobra"
)

// runWithLogger returns a cobra RunE function that calls run with a logger that writes to stderr.
func runWithLogger(log *app.LogOptions, run func(context.Context, *slog.Logger) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		logger, err := app.NewLogger(os.Stderr, *log)
		if err != nil {
			return err
		}
		app.SetGlobalLoggers(logger)
		return run(cmd.Context(), logger)
	}
}

// hideTestFlags removes flags that only the tests and the demo need from the help and the reference.
func hideTestFlags(c *cobra.Command, names ...string) {
	for _, name := range names {
		c.Flags().Lookup(name).Hidden = true
	}
}

func addTokenLifetimeFlag(c *cobra.Command, lifetime *time.Duration, savedWhere string) {
	c.Flags().DurationVar(lifetime, "token-lifetime", 0, "keep replacing the hub kubeconfig's ServiceAccount token with tokens of this lifetime, which are saved "+savedWhere+" (default: disabled)")
}

func addMetricsFlags(c *cobra.Command, o *app.MetricsOptions) {
	f := c.Flags()
	f.StringVar(&o.Address, "metrics-address", "", "listen address for /metrics, /healthz and /readyz (default: disabled)")
	f.BoolVar(&o.Secure, "metrics-secure", false, "serve --metrics-address over TLS, and require an authorized bearer token for /metrics")
	f.StringVar(&o.CertDir, "metrics-cert-dir", "", "directory with tls.crt and tls.key for --metrics-secure, reloaded on change (default: a self-signed certificate)")
	if err := c.MarkFlagDirname("metrics-cert-dir"); err != nil {
		panic(err)
	}
}
