// Command kubectl-fairlead is the kubectl plugin. It builds for Linux, macOS and Windows.
package main

import (
	"os"

	"fairlead.dev/fairlead/internal/cli/command"
)

func main() {
	root := command.NewRoot()
	root.AddCommand(command.NewDashboardCommand())
	os.Exit(command.Execute(root))
}
