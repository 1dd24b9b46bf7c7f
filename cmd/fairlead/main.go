// Command fairlead runs the manager, the agent, a connector or the proxy. It also includes most commands of the
// kubectl plugin, for use on proxy hosts. It parses flags and leaves the work to package app.
package main

import (
	"os"

	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/cli/command"
	"github.com/spf13/cobra"
)

func main() { os.Exit(command.Execute(newRootCommand())) }

func newRootCommand() *cobra.Command {
	log := &app.LogOptions{}
	root := command.NewRoot()
	root.PersistentFlags().StringVar(&log.Format, "log-format", "text", "log format: text or json")
	debug := ""
	root.PersistentFlags().StringVar(&debug, "debug-address", "", "listen address for /debug/pprof/ (default: disabled)")
	root.PersistentPreRunE = func(*cobra.Command, []string) error {
		if debug == "" {
			return nil
		}
		logger, err := app.NewLogger(os.Stderr, *log)
		if err == nil {
			app.ServeDebug(debug, logger)
		}
		return err
	}
	root.PersistentFlags().StringVar(&log.Level, "log-level", "info", "log level: debug, info, warn or error")
	root.AddCommand(newAgentCommand(log), newAPIProxyCommand(log), newHookCommand(), newManagerCommand(log), newProxyCommand(log))
	root.AddCommand(newConnectorCommand(log), newEnvoyCommand(log), newServeNonceCommand(), newRequestNonceCommand())
	return root
}
