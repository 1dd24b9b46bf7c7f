// Command kubectl-fairlead is the kubectl plugin. It builds for Linux, macOS and Windows.
package main

import (
	"os"

	"fairlead.dev/fairlead/internal/cli/command"
)

func main() { os.Exit(command.Execute(command.NewRoot())) }
