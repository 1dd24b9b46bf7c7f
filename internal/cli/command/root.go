// Package command defines the commands that fairlead and kubectl-fairlead share. It parses flags
// and leaves the work to packages such as explain and drain.
//
// Start with NewRoot, which lists the commands.
package command

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/util/version"
	"github.com/spf13/cobra"
)

// NewRoot returns the root command with the subcommands that the fairlead binary and the kubectl plugin share.
// Each binary adds its own.
func NewRoot() *cobra.Command {
	root := &cobra.Command{
		Use:           "fairlead",
		Short:         "Load balancing for fleets of Kubernetes clusters",
		Version:       version.String(),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.AddCommand(
		newCheckCommand(),
		newDrainCommand(),
		newEndpointCommand(),
		newExplainCommand(),
		newFenceCommand(),
		newJoinCommand(),
		newLeaveCommand(),
		newLogsCommand(),
		newMigrateCommand(),
		newReplaceCommand(),
		newStatusCommand(),
		newTokenCommand(),
		newTopCommand(),
		newVersionCommand(),
	)
	return root
}

// Execute runs root with the arguments of the process and returns the exit code. SIGINT and SIGTERM
// cancel the command's context.
func Execute(root *cobra.Command) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	switch name := filepath.Base(os.Args[0]); {
	case strings.HasPrefix(name, "kubectl_complete-"): // kubectl's name for a plugin's completion helper
		root.SetArgs(append([]string{cobra.ShellCompRequestCmd}, os.Args[1:]...))
	case strings.HasPrefix(name, "kubectl-"):
		root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl fairlead"}
	}
	err := root.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	exit := ExitError{Code: 1, Err: err}
	errors.As(err, &exit)
	if exit.Err != nil {
		printError(os.Stderr, exit.Err)
	}
	return exit.Code
}

// printError escapes err, because it can quote the objects or the API server of a tenant cluster.
func printError(w io.Writer, err error) { output.NewPrinter(w).Lines("fairlead: " + err.Error()) }

// progressTo returns a function that prints a message, and escapes it for the same reason as printError.
func progressTo(w io.Writer) func(string) {
	return func(message string) { output.NewPrinter(w).Lines(message) }
}
