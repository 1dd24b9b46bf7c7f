package main

import (
	"context"
	"log/slog"
	"os"
	"time"

	"fairlead.dev/fairlead/internal/app"
	"github.com/spf13/cobra"
)

// newEnvoyCommand returns the commands of Envoy's DaemonSet and systemd unit.
func newEnvoyCommand(log *app.LogOptions) *cobra.Command {
	s := &app.EnvoySupervisor{}
	c := &cobra.Command{Use: "envoy", Short: "Supervise the Envoy of a proxy", Hidden: true}
	c.PersistentFlags().StringVar(&s.ID, "name", os.Getenv("ENVOY_ID"), "name of this Envoy, unique on its host (default: $ENVOY_ID)")
	runtimeDir := c.PersistentFlags().String("runtime-dir", app.DefaultRuntimeDir, "runtime directory of the proxy")

	c.AddCommand(newEnvoyRunCommand(s, runtimeDir, log), newEnvoyWaitCommand(s, runtimeDir))
	return c
}

// newEnvoyRunCommand returns "fairlead envoy run", which runs Envoy as a child process, drains it on SIGTERM, and
// exits if it hangs.
func newEnvoyRunCommand(s *app.EnvoySupervisor, runtimeDir *string, log *app.LogOptions) *cobra.Command {
	c := &cobra.Command{
		Use:    "run -- ENVOY [ARGUMENT...]",
		Short:  "Run Envoy, drain it on SIGTERM, and exit if it hangs",
		Args:   cobra.MinimumNArgs(1),
		PreRun: func(_ *cobra.Command, args []string) { s.Command = args },
		RunE: runWithLogger(log, func(ctx context.Context, logger *slog.Logger) error {
			s.Logger = logger
			s.SocketDir = app.EnvoySocketDir(*runtimeDir)
			return s.Run(ctx)
		}),
	}
	c.Flags().StringVar(&s.HealthAddress, "health-address", "", "listen address for liveness probes (default: disabled)")
	c.Flags().Int64Var(&s.MemoryLimit, "memory-limit", 0, "bytes of memory that Envoy can use; 0 means 2 GiB")
	c.Flags().IntVar(&s.Workers, "workers", 0, "number of Envoy's worker threads; 0 means one for each CPU, up to 4")
	c.Flags().DurationVar(&s.DrainTime, "shutdown-timeout", 2*time.Minute, "how long to keep open connections after SIGTERM")
	return c
}

// newEnvoyWaitCommand returns "fairlead envoy wait", the startup probe of Envoy's container. It keeps a new
// Envoy Pod unready until the proxy has sent it a configuration.
func newEnvoyWaitCommand(s *app.EnvoySupervisor, runtimeDir *string) *cobra.Command {
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "wait",
		Short: "Wait until the proxy has configured Envoy",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()

			s.SocketDir = app.EnvoySocketDir(*runtimeDir)
			return s.WaitUntilReady(ctx)
		},
	}
	c.Flags().DurationVar(&timeout, "timeout", time.Minute, "how long to wait")
	return c
}
